//! The options with which a host joins a cluster.

use verbatim_admin::connect::Side;
use verbatim_broker::Join;

use super::super::Usage;
use super::super::client::{Client, ClientProperties};

/// Returns the cluster to join, if one is configured.
pub(super) fn joined(
    brokers: &[String],
    controllers: &[String],
    config: Option<&ClientProperties>,
    controllers_config: Option<&ClientProperties>,
) -> Result<Option<Join>, Usage> {
    if brokers.is_empty() {
        let given = [
            ("controllers", !controllers.is_empty()),
            ("join-config", config.is_some()),
            ("controllers-config", controllers_config.is_some()),
        ];
        return match given.into_iter().find(|(_, is_given)| *is_given) {
            None => Ok(None),
            Some((name, _)) => Err(Usage(format!("--{name} requires --join"))),
        };
    }
    let addresses = |client: &Client, side, given: &[String]| -> Result<Vec<String>, Usage> {
        let found = client.bootstrap("serve", side, Some(&given.join(",")))?;
        Ok(found.map(|found| found.addresses()).unwrap_or_default())
    };
    let client = Client::read(config, "join-config")?;
    let of_controllers = match controllers_config {
        None => Client::secured(client.security.clone()),
        given => Client::read(given, "controllers-config")?,
    };
    Ok(Some(Join {
        brokers: addresses(&client, Side::JOINED, brokers)?,
        controllers: if controllers.is_empty() {
            Vec::new()
        } else {
            addresses(&of_controllers, Side::CONTROLLERS, controllers)?
        },
        security: client.security,
        controller_security: of_controllers.security,
    }))
}
