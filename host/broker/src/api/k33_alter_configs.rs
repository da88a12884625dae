//! AlterConfigs, v0 to v2. Replaces the configs of a topic with those in the request.
//!
//! - Changes are checked as for IncrementalAlterConfigs.
//! - Configs that Apache Kafka does not have are kept if the request omits them: `produce.*` and module
//!   keys (see [`crate::catalogue::module_keys`]). Many tools send only the configs that they change, and these
//!   protect the topic: they determine who may write and which data is masked. IncrementalAlterConfigs can
//!   delete them. This API can only give `produce.*` another value.
//! - A resource that is named several times is 42 each time and is not changed.
//! - Needs AlterConfigs for the topic (otherwise 29), and for changes of `produce.*` an additional permission for the
//!   cluster (otherwise 31). See [`crate::access`].
//! - In a cluster, a copy that this host does not have is 41, NOT_CONTROLLER.
//! - This API has no mirror tag. On an exact topic, a change of a config that affects the data is 44.
//!
//! Not supported: resources other than topics, which are refused with 42.

use kafka_protocol::messages::alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};

use super::configs;
use super::names::Repeated;
use crate::access::Access;
use crate::acls::Operation;
use crate::catalogue::properties;
use crate::catalogue::values::{ConfigChange, Values};
use crate::errors::{self, ApiError};
use crate::host::Host;
use crate::topics::Change;

pub(super) async fn handle(
    host: &Host,
    access: &Access,
    request: AlterConfigsRequest,
) -> AlterConfigsResponse {
    let key = |resource: &AlterConfigsResource| (resource.resource_type, resource.resource_name.clone());
    let repeated = Repeated::count(request.resources.iter().map(key));
    let mut responses = Vec::with_capacity(request.resources.len());
    for resource in request.resources {
        let altered = match repeated.check(&key(&resource), "resource") {
            Ok(()) => alter(host, access, &resource, request.validate_only).await,
            Err(error) => Err(error),
        };
        let (code, text) = errors::fields(&altered);
        responses.push(
            AlterConfigsResourceResponse::default()
                .with_error_code(code)
                .with_error_message(text)
                .with_resource_type(resource.resource_type)
                .with_resource_name(resource.resource_name),
        );
    }
    AlterConfigsResponse::default().with_responses(responses)
}

async fn alter(
    host: &Host,
    access: &Access,
    resource: &AlterConfigsResource,
    validate_only: bool,
) -> Result<(), ApiError> {
    configs::check_access(access, Operation::AlterConfigs, resource.resource_type, &resource.resource_name)?;
    super::only_topics(resource.resource_type, resource.configs.iter().map(|config| config.name.as_str()))?;
    super::copies::check_held(host, &resource.resource_name)?;
    let change = Change { topic: resource.resource_name.as_str(), by_mirror: false, validate_only };
    host.topics
        .alter(change, |values| {
            let mut replaced = Values::new();
            for config in &resource.configs {
                let Some(value) = &config.value else {
                    return Err(ApiError::config(format!(
                        "topic config {} must have a value",
                        config.name.as_str()
                    )));
                };
                replaced.insert(config.name.to_string(), value.trim().to_owned());
            }
            for (name, value) in values.iter().filter(|(name, _)| properties::is_own(name)) {
                replaced.entry(name.clone()).or_insert_with(|| value.clone());
            }
            configs::check_own(access, ConfigChange { before: values, after: &replaced }, false)?;
            *values = replaced;
            Ok(())
        })
        .await
}
