//! Follows `docs/operate/secrets.md` at clusters with SCRAM.

use super::list;
use crate::live::tls::Authority;
use anyhow::{Context as _, ensure};
use std::fs;
use std::path::Path;
use verbatim_net::client::Security;
use verbatim_tests::client::Client;
use verbatim_tests::kafka::target::{Target, User};
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::migration::live::{Fleet, Site};
use verbatim_tests::{tools, wait_for};

pub(super) const SETTINGS: [&str; 2] = [
    "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
    "listener.name.users.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
];
/// The users that the applications have one after the other. They log in with the password `secret`.
pub(super) const USERS: [&str; 3] = ["limited", "second", "third"];
/// A user whose password changes in place.
const TOOL: &str = "tool";

fn sides(site: &Site) -> [(&str, &Target); 2] {
    [("old", &site.clusters.old), ("new", &site.clusters.new)]
}

/// Creates the first users, with other passwords at the new cluster.
pub(super) fn create(site: &Site) -> anyhow::Result<()> {
    for (side, cluster) in sides(site) {
        set(cluster, "admin", side, &cluster.properties(User::Admin))?;
        set_user(site, (side, cluster), TOOL, side)?;
        set_user(site, (side, cluster), USERS[0], if side == "old" { "secret" } else { side })?;
    }
    for (user, kind) in
        USERS.iter().flat_map(|user| ["TOPIC", "GROUP", "TRANSACTIONAL_ID"].map(|kind| (user, kind)))
    {
        site.clusters.old.run(&format!("acl ALLOW {user} ALL {kind} limited+"))?;
    }
    Ok(fs::write(site.clusters.folder().join("user"), USERS[0])?)
}

pub(super) fn change_before_switch(
    site: &Site,
    fleet: &mut Fleet,
    authority: &Authority,
) -> anyhow::Result<()> {
    let [old, new] = sides(site);
    change_own(site, "second")?;
    set_user(site, old, TOOL, "changed")?;
    has_passwords(site, authority, TOOL, &["changed"], &["old", "new"])?;
    set_user(site, old, USERS[1], "secret")?;
    set_user(site, new, USERS[1], "new")?;
    replace_user(site, fleet, authority, [USERS[0], USERS[1]])
}

/// Changes nothing for users at the old cluster, which may have gone by now.
pub(super) fn change_after_switch(
    site: &Site,
    fleet: &mut Fleet,
    authority: &Authority,
) -> anyhow::Result<()> {
    let [_, new] = sides(site);
    let file = site.clusters.folder().join(format!("new/{TOOL}.properties"));
    let right = fs::read_to_string(&file)?;
    fs::write(&file, right.replace("password=new", "password=mistaken"))?;
    has_passwords(site, authority, TOOL, &[], &["changed", "new"])?;
    fs::write(&file, right)?;
    has_passwords(site, authority, TOOL, &["changed", "new"], &[])?;
    change_own(site, "third")?;
    set_user(site, new, TOOL, "last")?;
    keeps_its_last_password(site, authority)?;
    set_user(site, new, USERS[2], "secret")?;
    replace_user(site, fleet, authority, [USERS[1], USERS[2]])
}

pub(super) fn keeps_its_last_password(site: &Site, authority: &Authority) -> anyhow::Result<()> {
    has_passwords(site, authority, TOOL, &["last"], &["changed", "new"])
}

fn change_own(site: &Site, password: &str) -> anyhow::Result<()> {
    sides(site)
        .iter()
        .try_for_each(|(_, cluster)| set(cluster, "admin", password, &cluster.properties(User::Admin)))
}

/// Restarts the applications with their next user, and retires the former one.
fn replace_user(
    site: &Site,
    fleet: &mut Fleet,
    authority: &Authority,
    [former, next]: [&str; 2],
) -> anyhow::Result<()> {
    has_passwords(site, authority, next, &["secret"], &[])?;
    fleet.wait_for_progress().context("after the changes")?;
    fs::write(site.clusters.folder().join("user"), next)?;
    for are_producers in [true, false] {
        let instances = fleet.instances(|one| one.is_producer() == are_producers);
        fleet.stop(&instances)?;
        instances
            .iter()
            .filter_map(|one| one.split('.').next())
            .try_for_each(|name| fleet.add(name).map(drop))?;
    }
    fleet.wait_for_instances()?;
    for (side, _) in sides(site) {
        fs::remove_file(site.clusters.folder().join(format!("{side}/{former}.properties")))?;
    }
    has_passwords(site, authority, former, &[], &["secret"])?;
    fleet.wait_for_progress()
}

fn has_passwords(
    site: &Site,
    authority: &Authority,
    user: &str,
    valid: &[&str],
    retired: &[&str],
) -> anyhow::Result<()> {
    let expected = valid
        .iter()
        .map(|one| (one, " brokers:"))
        .chain(retired.iter().map(|one| (one, "check the user, the password")));
    for (password, text) in expected {
        wait_for(&format!("`{text}` for {user} with {password}"), PATIENCE / 3, || {
            Ok(list(site, authority, "bootstrap", (user, password), "-m 2")?
                .to_string()
                .contains(text)
                .then_some(()))
        })?;
    }
    Ok(())
}

fn set_user(site: &Site, (side, cluster): (&str, &Target), user: &str, password: &str) -> anyhow::Result<()> {
    set(cluster, user, password, &site.clusters.folder().join(format!("{side}/{user}.properties")))
}

/// Sets a password at a cluster and in a file, and waits until all of its first brokers accept it.
fn set(cluster: &Target, user: &str, password: &str, file: &Path) -> anyhow::Result<()> {
    let line = format!(
        "--bootstrap-server {} --alter --user {user} --add-config SCRAM-SHA-512=[password={password}]",
        cluster.kafka.bootstrap()
    );
    let printed = tools::find("kafka-configs")?
        .context("no kafka-configs")?
        .succeed(&Vec::from_iter(line.split(' ')))?;
    ensure!(printed.contains(user), printed);
    let next = file.with_extension("next");
    fs::write(
        &next,
        format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.username={user}\nsasl.password={password}\n"
        ),
    )?;
    fs::rename(next, file)?;
    cluster.bootstrap().split(',').try_for_each(|broker| {
        wait_for("login", PATIENCE, || {
            Ok(Client::connect_with(broker.parse()?, Security::read(file)?).ok().map(drop))
        })
    })
}
