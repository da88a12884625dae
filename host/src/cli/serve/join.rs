//! The options with which a host joins a cluster.

use verbatim::broker::Join;

use super::super::Usage;
use super::super::client::ClientProperties;
use super::super::connect::host_port;

/// Returns the cluster to join, if one is configured.
pub(super) fn joined(
    brokers: Vec<String>,
    controllers: Vec<String>,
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
    let named = |name: &'static str| move |address| (name, address);
    for (name, address) in
        brokers.iter().map(named("join")).chain(controllers.iter().map(named("controllers")))
    {
        if host_port(address).is_none() {
            return Err(Usage(format!("--{name} must be HOST:PORT[,...], {name}=`{address}`")));
        }
    }
    let security = ClientProperties::security(config, "join-config")?;
    let controller_security = match controllers_config {
        None => security.clone(),
        given => ClientProperties::security(given, "controllers-config")?,
    };
    Ok(Some(Join { brokers, controllers, security, controller_security }))
}
