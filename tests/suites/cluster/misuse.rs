//! Requests that would harm a copy or its host.

use super::{PATIENCE, Trial};
use anyhow::ensure;
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::messages::IncrementalAlterConfigsRequest;
use verbatim_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use verbatim_protocol::protocol::StrBytes;
use verbatim_tests::client::Client;
use verbatim_tests::exact::{batch, order};
use verbatim_tests::wait_for;

/// Resources of IncrementalAlterConfigs, by type and name.
const COPY: (i8, &str) = (2, "moved");
const HOST: (i8, &str) = (4, "100");

impl Trial {
    pub(super) fn misuse_is_refused_or_reported(&mut self) -> anyhow::Result<()> {
        let host = Client::connect(self.host.address())?;
        let broker = self.stock_broker()?;
        let epoch = 2_000_000_000;
        let code = wait_for("refusal", PATIENCE, || {
            let response =
                host.produce((COPY.1, 0), Some(&order((0, -1), (0, 1), epoch)), &batch(0, epoch, &["a"])?)?;
            Ok(Some(response.error_code).filter(|code| *code != super::NOT_LEADER))
        })?;
        ensure!(code == ErrorCode::InvalidRecord.number(), "error {code}");

        let throttle = "leader.replication.throttled.rate";
        ensure!(!alter(&host, HOST, throttle, Some("1"))? && alter(&host, HOST, throttle, None)?);

        let is_reported = || self.home.log().contains("the settings of a copy were changed");
        ensure!(!is_reported() && alter(&broker, COPY, "retention.ms", Some("1000"))?);
        wait_for("report", PATIENCE, || Ok(is_reported().then_some(())))?;
        ensure!(alter(&broker, COPY, "retention.ms", Some("-1"))?);
        Ok(())
    }
}

/// Sets or removes a setting. Returns false if the broker refuses this.
fn alter(
    broker: &Client,
    (kind, resource): (i8, &'static str),
    name: &'static str,
    value: Option<&'static str>,
) -> anyhow::Result<bool> {
    let config = AlterableConfig::default()
        .with_name(StrBytes::from_static_str(name))
        .with_config_operation(value.is_none().into())
        .with_value(value.map(StrBytes::from_static_str));
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(StrBytes::from_static_str(resource))
        .with_configs(vec![config]);
    let response = broker.call(&IncrementalAlterConfigsRequest::default().with_resources(vec![resource]))?;
    Ok(response.responses.iter().all(|one| one.error_code == 0))
}
