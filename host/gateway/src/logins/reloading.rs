//! Follows the files with logins, passwords and certificates, and reports those that lock clients out.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::sleep;
use verbatim_protocol::clock::now_ms;

use super::Authentication;
use crate::reports::Problems;

const INTERVAL: Duration = Duration::from_secs(1);
const CORRECT: &str = "Correct it. The gateway reads it again by itself.";

pub(crate) async fn keep_reading(authentication: &Arc<Authentication>, problems: &Arc<Problems>) {
    let mut last = None;
    loop {
        let authentication = Arc::clone(authentication);
        let problems = Arc::clone(problems);
        let Ok(invalid) = spawn_blocking(move || read(&authentication, &problems)).await else { return };
        if last.is_some() && invalid.is_some() && last != invalid {
            tracing::warn!(problem = invalid, "the invalid logins have changed");
        }
        last = invalid;
        sleep(INTERVAL).await;
    }
}

/// Returns the errors in the folders of logins.
fn read(authentication: &Authentication, problems: &Problems) -> Option<String> {
    let listener = &authentication.listener;
    let invalid =
        authentication.of_all_clusters().filter_map(|logins| Some(format!("{:#}", logins.refresh().err()?)));
    let invalid = invalid.reduce(|one, other| format!("{one}; {other}"));
    problems.set("logins", invalid.as_ref(), CORRECT);
    let of_listener =
        listener.refresh().err().map(|error| format!("the previous secrets remain valid: {error}"));
    problems.set("listener-config", of_listener, CORRECT);
    problems.set(
        "token issuer",
        listener
            .issuer_failure()
            .map(|why| format!("its keys cannot be read, so only those read earlier are valid: {why}")),
        "Restore the issuer. The gateway keeps trying.",
    );
    for one in authentication.certificates() {
        problems.set(&one.name(), one.problem(now_ms()), "Renew it. The gateway reads it again by itself.");
    }
    invalid
}
