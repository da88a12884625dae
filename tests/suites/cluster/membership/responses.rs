//! A host answers questions to any broker like a stock broker.

use super::{BROKER, NODE, PATIENCE, Trial, alter, text};
use anyhow::{Context, ensure};
use std::collections::{BTreeMap, BTreeSet};
use verbatim_protocol::messages::describe_configs_request::DescribeConfigsResource;
use verbatim_protocol::messages::{ApiVersionsRequest, DescribeConfigsRequest};
use verbatim_tests::client::Client;
use verbatim_tests::wait_for;

/// The value and the source of each setting.
type Settings = BTreeMap<String, (Option<String>, i8)>;

impl Trial {
    pub(in super::super) fn features_are_those_of_stock_brokers(&mut self) -> anyhow::Result<()> {
        let broker = self.stock_broker()?;
        let host = Client::connect(self.host.address())?;
        let (epoch, _) = features(&broker)?;
        let mut state = String::new();
        let same = wait_for("same features", PATIENCE, || {
            let (_, expected) = features(&broker)?;
            let (found_epoch, found) = features(&host)?;
            state = format!("{found:?} at {found_epoch}, not {expected:?} at {epoch}");
            Ok((found == expected && !found.is_empty() && found_epoch >= epoch).then_some(()))
        });
        same.context(state)
    }

    pub(super) fn defaults_are_those_of_stock_brokers(&mut self) -> anyhow::Result<()> {
        let broker = self.stock_broker()?;
        let host = Client::connect(self.host.address())?;
        let before = settings(&broker, "1")?;
        for node in ["1", "2"] {
            let address = self.kafka.listener(node.parse()?, "PLAINTEXT")?;
            alter(&Client::connect(address)?, (BROKER, node), "log.cleaner.backoff.ms", "123")?;
        }
        alter(&broker, (BROKER, ""), "message.max.bytes", "2000000")?;
        let own = wait_for("changed default", PATIENCE, || {
            let own = settings(&host, &NODE.to_string())?;
            Ok((value(&own, "message.max.bytes") == Some("2000000")).then_some(own))
        })?;
        let differs = |(name, value): (&String, _)| (before.get(name) != Some(value)).then(|| name.clone());
        let different: Vec<String> = own.iter().filter_map(differs).collect();
        let expected = "advertised.listeners broker.id broker.rack listeners log.dirs message.max.bytes node.id verbatim.flush";
        ensure!(different.join(" ") == expected, "{different:?}");
        for (name, expected) in
            [("default.replication.factor", "2"), ("log.retention.hours", "5"), ("node.id", "100")]
        {
            ensure!(value(&own, name) == Some(expected), "{name}: {own:?}");
        }
        wait_for("same defaults", PATIENCE, || {
            let defaults = settings(&host, "")?;
            Ok((defaults.contains_key("message.max.bytes") && defaults == settings(&broker, "")?)
                .then_some(()))
        })
    }

    /// Sends requests that the cluster refuses: tokens are not for anonymous clients, and there is no such controller.
    pub(super) fn requests_for_any_broker_are_passed_on(&mut self) -> anyhow::Result<()> {
        let broker = self.stock_broker()?;
        let host = Client::connect(self.host.address())?;
        let advertised = host.call(&versions())?.api_keys;
        let create = [&[0, 0, 1][..], &[0; 9]].concat();
        let change = [&[2, 7][..], &[0; 9]].concat();
        // Each has the position of the error code in its response.
        for (api, body, place) in [
            ((38, 3), &create[..], 5),
            ((39, 2), &change, 5),
            ((40, 2), &change, 5),
            ((94, 0), &[0, 0, 0, 77, 0], 9),
        ] {
            ensure!(advertised.iter().any(|one| one.api_key == api.0), "{api:?} is not advertised");
            let code = |client: &Client| {
                anyhow::Ok(client.call_raw(api, body)?.get(place..place + 2).map(<[u8]>::to_vec))
            };
            let expected = code(&broker)?;
            let found = code(&host)?;
            ensure!(
                found == expected && found.as_ref().is_some_and(|code| code != &[0, 0]),
                "{api:?}: {found:?}, not {expected:?}"
            );
        }
        Ok(())
    }
}

fn versions() -> ApiVersionsRequest {
    ApiVersionsRequest::default()
        .with_client_software_name(text("tests"))
        .with_client_software_version(text("1"))
}

/// Returns the epoch of a broker's features, and descriptions of the supported and the finalized ones.
fn features(broker: &Client) -> anyhow::Result<(i64, BTreeSet<String>)> {
    let response = broker.call(&versions())?;
    let supported = response.supported_features.iter().map(|one| format!("{one:?}"));
    let finalized = response.finalized_features.iter().map(|one| format!("{one:?}"));
    Ok((response.finalized_features_epoch, supported.chain(finalized).collect()))
}

pub(super) fn finalized(broker: &Client, name: &str) -> anyhow::Result<Option<i16>> {
    let features = broker.call(&versions())?.finalized_features;
    Ok(features.iter().find(|one| one.name.as_str() == name).map(|one| one.max_version_level))
}

fn settings(broker: &Client, name: &str) -> anyhow::Result<Settings> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(BROKER)
        .with_resource_name(text(name))
        .with_configuration_keys(None);
    let response = broker.call(&DescribeConfigsRequest::default().with_resources(vec![resource]))?;
    let result = response.results.into_iter().next().context("no result")?;
    ensure!(result.error_code == 0, "{result:?}");
    let rows = result.configs.into_iter();
    Ok(rows
        .map(|row| (row.name.to_string(), (row.value.map(|value| value.to_string()), row.config_source)))
        .collect())
}

fn value<'a>(settings: &'a Settings, name: &str) -> Option<&'a str> {
    settings.get(name)?.0.as_deref()
}
