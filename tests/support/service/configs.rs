//! Imitates the differences in the configs of topics.

use super::protected::{PROTECTED, REASON};
use super::requests::Answer;
use super::{Configs, Link, Verdict};
use std::time::{Duration, Instant};
use verbatim_protocol::messages::create_topics_response::CreatableTopicResult;
use verbatim_protocol::messages::describe_configs_request::DescribeConfigsResource;
use verbatim_protocol::messages::describe_configs_response::DescribeConfigsSynonym;
use verbatim_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use verbatim_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use verbatim_protocol::messages::{
    CreateTopicsRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest,
};
use verbatim_protocol::protocol::StrBytes;
use verbatim_protocol::{ApiKey, ErrorCode};

/// The resource type of topics.
const TOPIC: i8 = 2;
/// The sources of a value.
const OVERRIDE: i8 = 1;
const DEFAULT: i8 = 5;
const RESET_INTERVAL: Duration = Duration::from_secs(2);

/// An error code with its message.
type Refusal = Option<(i16, Option<StrBytes>)>;

impl Link {
    pub(super) fn create_topics(&mut self, mut request: CreateTopicsRequest) -> Answer<CreateTopicsRequest> {
        let mut refused = Vec::new();
        request.topics.retain_mut(|topic| {
            let mut refusal = None;
            topic.configs.retain_mut(|one| self.judge((&one.name, &mut one.value), None, &mut refusal));
            let Some((code, message)) = refusal else { return true };
            let result = CreatableTopicResult::default().with_name(topic.name.clone());
            refused.push(result.with_error_code(code).with_error_message(message));
            false
        });
        let mut response = self.broker.forward(&request)?;
        for topic in &mut response.topics {
            if let Some(configs) = &mut topic.configs {
                configs.retain_mut(|one| self.show(&one.name, &mut one.value, one.config_source));
            }
            if topic.error_code == ErrorCode::ThrottlingQuotaExceeded.number() {
                self.shared.refuse(ErrorCode::ThrottlingQuotaExceeded.name());
            } else if topic.error_code == 0 && !request.validate_only {
                let given =
                    request.topics.iter().filter(|one| one.name == topic.name).flat_map(|one| &one.configs);
                let configs = given.map(|one| entry(&one.name, one.value.as_deref())).collect();
                self.shared.state().histories.insert(topic.name.to_string(), vec![configs]);
            }
        }
        response.topics.append(&mut refused);
        Ok(response)
    }

    pub(super) fn alter_configs(
        &mut self,
        mut request: IncrementalAlterConfigsRequest,
    ) -> Answer<IncrementalAlterConfigsRequest> {
        let mut refused = Vec::new();
        for mut resource in std::mem::take(&mut request.resources) {
            let present = self.present(&resource.resource_name)?;
            let mut refusal =
                self.protects(&resource.resource_name).then(|| (PROTECTED, Some(REASON.into())));
            // The broker reports unknown topics and configs.
            resource.configs.retain_mut(|one| {
                present.get(one.name.as_str()).is_none_or(|old| {
                    self.judge(
                        (&one.name, &mut one.value),
                        Some(old.as_deref().unwrap_or_default()),
                        &mut refusal,
                    )
                })
            });
            let Some((code, message)) = refusal else {
                request.resources.push(resource);
                continue;
            };
            let result =
                AlterConfigsResourceResponse::default().with_error_code(code).with_error_message(message);
            refused.push(result.with_resource_type(TOPIC).with_resource_name(resource.resource_name));
        }
        let mut response = self.broker.forward(&request)?;
        for resource in request.resources.iter().filter(|_| !request.validate_only) {
            if let Some(history) = self.shared.state().histories.get_mut(resource.resource_name.as_str()) {
                let mut configs = history.last().cloned().unwrap_or_default();
                configs.extend(resource.configs.iter().map(|one| entry(&one.name, one.value.as_deref())));
                history.push(configs);
            }
        }
        response.responses.append(&mut refused);
        Ok(response)
    }

    pub(super) fn describe_configs(
        &mut self,
        request: DescribeConfigsRequest,
    ) -> Answer<DescribeConfigsRequest> {
        let mut response = self.broker.forward(&request)?;
        for result in &mut response.results {
            if result.resource_type == TOPIC {
                result.configs.retain_mut(|one| {
                    if let Some(default) = self.default(&one.name).filter(|_| request.include_synonyms) {
                        one.synonyms.retain(|synonym| synonym.source == OVERRIDE);
                        let synonym = DescribeConfigsSynonym::default().with_name(one.name.clone());
                        one.synonyms.push(synonym.with_value(Some(default)).with_source(DEFAULT));
                    }
                    self.show(&one.name, &mut one.value, one.config_source)
                });
            } else if self.shared.profile.denied.contains(&ApiKey::DescribeConfigs) {
                self.shared.refuse("DescribeConfigs");
                result.error_code = ErrorCode::ClusterAuthorizationFailed.number();
                result.configs = Vec::new();
            } else {
                result.configs.retain(|one| (self.shared.profile.shows_broker_config)(&one.name));
            }
        }
        Ok(response)
    }

    /// Gives all topics but internal ones the configs of their creation, if that is due.
    pub(super) fn reset_configs(&mut self) -> anyhow::Result<()> {
        let mut state = self.shared.state();
        let mut request = IncrementalAlterConfigsRequest::default();
        if state.last_reset.is_some_and(|last| last.elapsed() < RESET_INTERVAL) {
            return Ok(());
        }
        for (topic, history) in state.histories.iter().filter(|(topic, _)| !topic.starts_with("__")) {
            let [first, .., last] = history.as_slice() else { continue };
            let configs = last.keys().map(|name| {
                let value = first.get(name).cloned().flatten().map(StrBytes::from);
                let config = AlterableConfig::default().with_name(name.clone().into());
                config.with_config_operation(value.is_none().into()).with_value(value)
            });
            let resource = AlterConfigsResource::default().with_resource_type(TOPIC);
            request
                .resources
                .push(resource.with_resource_name(topic.clone().into()).with_configs(configs.collect()));
        }
        if request.resources.is_empty() {
            return Ok(());
        }
        state.last_reset = Some(Instant::now());
        drop(state);
        self.shared.refuse("changed configs");
        self.broker.call(&request, 1).map(drop)
    }

    /// Returns the configs of a topic; none if it does not exist.
    fn present(&mut self, topic: &StrBytes) -> anyhow::Result<Configs> {
        let resource =
            DescribeConfigsResource::default().with_resource_type(TOPIC).with_resource_name(topic.clone());
        let request =
            DescribeConfigsRequest::default().with_resources(vec![resource.with_configuration_keys(None)]);
        let mut configs = Configs::new();
        // The broker may not know yet what the controller has just accepted.
        let known = self.shared.state().histories.contains_key(topic.as_str());
        for _ in 0..if known { 100 } else { 1 } {
            let described =
                self.broker.call(&request, 4)?.results.into_iter().flat_map(|result| result.configs);
            configs.extend(described.map(|one| entry(&one.name, one.value.as_deref())));
            if !configs.is_empty() {
                break;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        Ok(configs)
    }

    /// Applies the rule to a new value. Returns false if the broker must not get it.
    fn judge(
        &self,
        (name, value): (&str, &mut Option<StrBytes>),
        old: Option<&str>,
        refusal: &mut Refusal,
    ) -> bool {
        match (self.shared.profile.rule)(name, value.as_deref(), old) {
            Verdict::Accept => {}
            Verdict::Store(other) => *value = Some(other.into()),
            Verdict::Ignore => return false,
            Verdict::Refuse(code) => {
                let message = format!("{name}={} is not allowed", value.as_deref().unwrap_or_default());
                self.shared.refuse(&message);
                refusal.get_or_insert((code, Some(message.into())));
            }
        }
        true
    }

    /// Replaces a default. Returns false if the client must not see the config.
    fn show(&self, name: &str, value: &mut Option<StrBytes>, source: i8) -> bool {
        *value = self.default(name).filter(|_| source != OVERRIDE).or(value.take());
        !self.shared.profile.hidden.contains(&name)
    }

    fn default(&self, name: &str) -> Option<StrBytes> {
        self.shared.profile.defaults.iter().find(|one| one.0 == name).map(|one| one.1.into())
    }
}

fn entry(name: &str, value: Option<&str>) -> (String, Option<String>) {
    (name.to_owned(), value.map(str::to_owned))
}
