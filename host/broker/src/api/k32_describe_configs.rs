//! DescribeConfigs, v1 to v4.
//!
//! - Topics (resource type 2): returns all configs in the table and the topic's module keys, or only the
//!   requested ones. Unknown keys are ignored, as in Kafka. The source is the topic (1) or the default (5).
//!   The last synonym is the corresponding broker config.
//! - Brokers (resource type 4): the name is this node's id, or empty for cluster-wide defaults, of which
//!   there are none. All values are read-only. A member of a cluster reports [the cluster's defaults](broker_defaults).
//! - Needs DescribeConfigs for the topic (otherwise 29) or for the cluster (otherwise 31).
//! - If a request names a resource twice, the second entry is 42.
//! - In a cluster, v4 includes the [record](RecordedCopy) of a topic that is or was a copy.
//!   A copy that this host does not have is described from its record. While that is missing, the error is 5.
//! - Types are included since v3, and documentation since v3 on request.
//!
//! Not supported: other resource types, which are refused with 42.

use std::collections::HashSet;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use kafka_protocol::protocol::StrBytes;
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::in_cluster::RecordedCopy;

use super::broker_defaults::{self, Asked};
use super::configs::{self, Row};
use super::size::{Size, TooLarge};
use crate::access::Access;
use crate::acls::Operation;
use crate::catalogue::properties::SOURCE_TOPIC_ID;
use crate::catalogue::values::text;
use crate::errors::{self, ApiError};
use crate::host::Host;
use crate::topic_id;

pub(super) async fn handle(
    host: &Host,
    access: &Access,
    request: DescribeConfigsRequest,
) -> Result<DescribeConfigsResponse, TooLarge> {
    let node = host.config.node_id.to_string();
    let is_this_host = |kind: i8, name: &str| kind == configs::BROKER && name == node;
    let resource = request.resources.iter().find(|one| is_this_host(one.resource_type, &one.resource_name));
    let asked = resource.map(|resource| Asked {
        keys: resource.configuration_keys.clone(),
        synonyms: request.include_synonyms,
        docs: request.include_documentation,
    });
    let mut response = own_response(host, access, request)?;
    let result = response.results.iter_mut().find(|one| is_this_host(one.resource_type, &one.resource_name));
    if let (Some(cluster), Some(asked), Some(result)) = (&host.cluster, asked, result)
        && result.error_code == 0
    {
        broker_defaults::adopt(cluster, asked, result).await;
    }
    Ok(response)
}

/// Answers from this host's own configs.
fn own_response(
    host: &Host,
    access: &Access,
    request: DescribeConfigsRequest,
) -> Result<DescribeConfigsResponse, TooLarge> {
    let mut size = Size::new(host);
    let show = Show { synonyms: request.include_synonyms, docs: request.include_documentation };
    let mut seen = HashSet::new();
    let results = request.resources.into_iter().map(|resource| {
        let again = !seen.insert((resource.resource_type, resource.resource_name.clone()));
        let name = resource.resource_name.as_str();
        let allowed = configs::check_access(access, Operation::DescribeConfigs, resource.resource_type, name);
        let rows = match allowed {
            Ok(()) if again => Err(named_repeatedly(&resource)),
            Ok(()) => rows(host, &resource),
            Err(error) => Err(error),
        };
        described(resource, rows, show, &mut size)
    });
    let mut response = DescribeConfigsResponse::default().with_results(results.collect::<Result<_, _>>()?);
    add_records(host, &mut response);
    Ok(response)
}

/// Adds the record of each topic that is or was a copy in a cluster.
pub(super) fn add_records(host: &Host, response: &mut DescribeConfigsResponse) {
    let Some(cluster) = &host.cluster else { return };
    let image = cluster.member.image();
    for result in
        response.results.iter_mut().filter(|one| one.resource_type == configs::TOPIC && one.error_code == 0)
    {
        let Some(copy) = image.topic(&result.resource_name).and_then(|topic| cluster.last_record(topic.id))
        else {
            continue;
        };
        let source = topic_id::parse(text(&copy.properties, SOURCE_TOPIC_ID)).unwrap_or_default();
        let replicas = i16::try_from(copy.replicas).unwrap_or(i16::MAX);
        RecordedCopy::new(source, replicas, copy.promotion.is_some()).add_to(result);
    }
}

#[derive(Clone, Copy)]
struct Show {
    synonyms: bool,
    docs: bool,
}

fn named_repeatedly(asked: &DescribeConfigsResource) -> ApiError {
    let text = format!(
        "a request must not name a resource more than once, resource_name=`{}`",
        asked.resource_name.as_str()
    );
    ApiError::new(ErrorCode::InvalidRequest, text)
}

fn described(
    asked: DescribeConfigsResource,
    rows: Result<Vec<Row>, ApiError>,
    show: Show,
    size: &mut Size,
) -> Result<DescribeConfigsResult, TooLarge> {
    let (code, text) = errors::fields(&rows);
    let wanted = |row: &Row| asked.configuration_keys.as_ref().is_none_or(|keys| keys.contains(&row.name));
    let shown = rows.unwrap_or_default().into_iter().filter(wanted).map(|row| {
        size.add(1, row.text_bytes())?;
        Ok(result(row, show))
    });
    let shown = shown.collect::<Result<_, TooLarge>>()?;
    Ok(DescribeConfigsResult::default()
        .with_error_code(code)
        .with_error_message(text)
        .with_resource_type(asked.resource_type)
        .with_resource_name(asked.resource_name)
        .with_configs(shown))
}

fn rows(host: &Host, asked: &DescribeConfigsResource) -> Result<Vec<Row>, ApiError> {
    let name = asked.resource_name.as_str();
    match asked.resource_type {
        configs::TOPIC => {
            let snapshot = host.catalogue.snapshot();
            match snapshot.topic(name) {
                Some(topic) => Ok(configs::topic_rows(&topic.values).collect()),
                None => Ok(configs::topic_rows(&super::copies::recorded(host, name)?).collect()),
            }
        }
        configs::BROKER if name.is_empty() => Ok(Vec::new()),
        configs::BROKER if name == host.config.node_id.to_string() => Ok(configs::broker_rows(host)),
        configs::BROKER => {
            let text = format!(
                "resource_name must be this node's id, {}, resource_name=`{name}`",
                host.config.node_id
            );
            Err(ApiError::new(ErrorCode::InvalidRequest, text))
        }
        other => {
            let text = format!("resource_type must be 2 (topic) or 4 (broker), resource_type=`{other}`");
            Err(ApiError::new(ErrorCode::InvalidRequest, text))
        }
    }
}

fn result(row: Row, show: Show) -> DescribeConfigsResourceResult {
    let synonym = |(name, value, source): (StrBytes, String, i8)| {
        DescribeConfigsSynonym::default()
            .with_name(name)
            .with_value(Some(StrBytes::from_string(value)))
            .with_source(source)
    };
    let synonyms = if show.synonyms { row.synonyms.into_iter().map(synonym).collect() } else { Vec::new() };
    DescribeConfigsResourceResult::default()
        .with_name(row.name)
        .with_value(row.value)
        .with_read_only(row.read_only)
        .with_config_source(row.source)
        .with_is_sensitive(false)
        .with_synonyms(synonyms)
        .with_config_type(row.kind)
        .with_documentation(show.docs.then(|| StrBytes::from_static_str(row.doc)))
}
