//! Creates and deletes topics and partitions.

use uuid::Uuid;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use verbatim_protocol::messages::create_topics_request::CreatableTopic;
use verbatim_protocol::messages::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use verbatim_protocol::messages::delete_topics_response::DeletableTopicResult;
use verbatim_protocol::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse,
};

use super::{Change, Cluster, Configs, Log, Topic, code, configs, message, require, text};

impl Cluster {
    pub(crate) fn add_topic(&mut self, name: &str, partitions: i32, configs: Configs) -> Uuid {
        let id = if self.setup.has_topic_ids { Uuid::new_v4() } else { Uuid::nil() };
        self.topics.insert(name.to_owned(), Topic { id, configs, logs: Vec::new() });
        self.grow(name, partitions);
        id
    }

    pub(crate) fn grow(&mut self, name: &str, partitions: i32) {
        let topic = self.topics.get_mut(name).unwrap();
        topic.logs.extend((topic.partitions()..partitions).map(|index| Log::new(index % self.setup.brokers)));
    }

    pub(crate) fn remove_topic(&mut self, name: &str) -> Option<Topic> {
        self.groups
            .values_mut()
            .for_each(|group| group.offsets.retain(|partition, _| partition.topic != name));
        self.topics.remove(name)
    }

    pub(super) fn create_topics(&mut self, request: &CreateTopicsRequest) -> CreateTopicsResponse {
        let results = request.topics.iter().map(|one| {
            let result = self.create(one, request.validate_only);
            result
                .unwrap_or_else(|error| message!(CreatableTopicResult { error_code: error.number() }))
                .with_name(one.name.clone())
        });
        message!(CreateTopicsResponse { topics: results.collect(), throttle_time_ms: self.throttle_time() })
    }

    fn create(
        &mut self,
        topic: &CreatableTopic,
        only_validate: bool,
    ) -> Result<CreatableTopicResult, ErrorCode> {
        let name = topic.name.as_str();
        let partitions = topic.num_partitions.max(1);
        require(!self.topics.contains_key(name), ErrorCode::TopicAlreadyExists)?;
        require(
            i32::from(topic.replication_factor) <= self.setup.brokers,
            ErrorCode::InvalidReplicationFactor,
        )?;
        let changes =
            topic.configs.iter().map(|one| (one.name.to_string(), one.value.as_deref().map(str::to_owned)));
        let overrides = self.configured(None, changes)?;
        self.charge(partitions)?;
        let described = configs::describe(configs::DEFAULTS, &overrides, false).into_iter();
        let described = described.map(|one| {
            message!(CreatableTopicConfigs {
                name: one.name,
                value: one.value,
                config_source: one.config_source
            })
        });
        let mut result = message!(CreatableTopicResult {
            num_partitions: partitions,
            replication_factor: self.setup.brokers.try_into().unwrap(),
            configs: Some(described.collect())
        });
        if !only_validate {
            self.changes.push(Change::Other(format!("creates {name} with {overrides:?}")));
            result.topic_id = self.add_topic(name, partitions, overrides);
        }
        Ok(result)
    }

    pub(super) fn create_partitions(
        &mut self,
        request: &CreatePartitionsRequest,
    ) -> CreatePartitionsResponse {
        let results = request.topics.iter().map(|one| {
            let topic = self.topics.get(one.name.as_str()).ok_or(ErrorCode::UnknownTopicOrPartition);
            let result =
                topic.and_then(|topic| require(one.count > topic.partitions(), ErrorCode::InvalidPartitions));
            if result.is_ok() && !request.validate_only {
                self.grow(&one.name, one.count);
                self.changes.push(Change::Other(format!("gives {} {} partitions", *one.name, one.count)));
            }
            message!(CreatePartitionsTopicResult { name: one.name.clone(), error_code: code(&result) })
        });
        message!(CreatePartitionsResponse { results: results.collect() })
    }

    pub(super) fn delete_topics(&mut self, request: &DeleteTopicsRequest) -> DeleteTopicsResponse {
        let named = request.topic_names.iter().map(|name| (name.clone(), Uuid::nil()));
        let all = named
            .chain(request.topics.iter().map(|one| (one.name.clone().unwrap_or_default(), one.topic_id)));
        let results = all.map(|(name, id)| {
            let name = require(name.is_empty() || id.is_nil(), ErrorCode::InvalidRequest)
                .and_then(|()| self.resolve(&name, id));
            let result = name.clone().and_then(|name| {
                let topic = self.remove_topic(&name).ok_or(ErrorCode::UnknownTopicOrPartition)?;
                self.changes.push(Change::Deletion { name, topic });
                Ok(())
            });
            message!(DeletableTopicResult {
                name: name.ok().as_deref().map(text),
                topic_id: id,
                error_code: code(&result)
            })
        });
        message!(DeleteTopicsResponse { responses: results.collect() })
    }
}
