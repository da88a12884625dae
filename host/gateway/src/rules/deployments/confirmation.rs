//! Waits until no gateway judges new requests by the rules before a change.

use std::time::Duration;

use anyhow::{bail, ensure};
use tokio::time::{Instant, sleep};
use verbatim_modules::Requester;
use verbatim_switch::timings;

use crate::clusters::Side;
use crate::clusters::table::{Missing, Registration};

const INTERVAL: Duration = Duration::from_millis(100);
/// The time after which the operator learns whom the command waits for.
const SLOW: Duration = Duration::from_secs(5);
/// The time limit for all gateways to compile a module.
const LOAD_MAX: Duration = Duration::from_secs(10 * 60);

/// Waits for all changes that were written before this call. Fails if a gateway cannot load the `module`.
pub(super) async fn wait(side: &Side, module: Option<&str>, requester: &dyn Requester) -> anyhow::Result<()> {
    let revision = side.read_table().await?.revision;
    let begun = Instant::now();
    let mut is_explained = false;
    loop {
        let has_expired = begun.elapsed() > timings().lease_expiry();
        let (behind, current): (Vec<_>, Vec<_>) =
            side.read_table().await?.registrations().partition(|one| one.revision < revision);
        let missing = |one: &Registration| one.report.missing.get(module?).cloned();
        // Its earlier process is probably dead, but another gateway may have the same name.
        let is_restarted =
            |old: &Registration| current.iter().any(|new| new.report.address == old.report.address);
        let loading = current.iter().filter(|one| missing(one) == Some(Missing::Loading));
        let awaited = Vec::from_iter(
            behind.iter().filter(|_| !has_expired).chain(loading).map(|one| one.report.address.as_str()),
        );
        if awaited.is_empty() {
            for silent in behind.iter().filter(|one| !is_restarted(one)) {
                requester.report(format!(
                    "gateway {} does not respond, and forwards no write until it has followed",
                    silent.report.address
                ));
            }
            side.link.write(&Vec::from_iter(behind.iter().map(Registration::deleted))).await?;
            return current.iter().try_for_each(|one| match missing(one) {
                Some(Missing::Failed(error)) => bail!(
                    "gateway {} refuses the writes that the module judges, until it can load this version or you deploy another one: {error}",
                    one.report.address
                ),
                _ => Ok(()),
            });
        }
        let awaited = awaited.join(", ");
        ensure!(
            !requester.is_disconnected() && begun.elapsed() < LOAD_MAX,
            "these gateways have not followed yet: {awaited}"
        );
        if begun.elapsed() > SLOW && !behind.is_empty() && !std::mem::replace(&mut is_explained, true) {
            let lease = timings().lease.as_secs();
            requester.report(match behind.iter().all(is_restarted) {
                true => format!("waiting up to {lease} s for the lease of an earlier process of {awaited}, which was not stopped cleanly"),
                false => format!("waiting for {awaited} to compile the module, or up to {lease} s if it was killed"),
            });
        }
        sleep(INTERVAL).await;
    }
}
