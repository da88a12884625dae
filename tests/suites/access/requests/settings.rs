//! Requests about settings, quotas and ACLs. They change nothing, except for an ACL of another user.

use super::{BOTH, Seen, by_name, name, one, text};
use bytes::Bytes;
use verbatim_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use verbatim_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use verbatim_protocol::messages::create_acls_request::AclCreation;
use verbatim_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use verbatim_protocol::messages::delete_acls_request::DeleteAclsFilter;
use verbatim_protocol::messages::describe_configs_request::DescribeConfigsResource;
use verbatim_protocol::messages::describe_user_scram_credentials_request::UserName;
use verbatim_protocol::messages::*;
use verbatim_tests::client::Client;

/// The resource types of settings.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;

const SETTING: (&str, &str) = ("retention.ms", "1000000");

pub(super) fn describe_acls(client: &Client) -> Seen {
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(1)
        .with_pattern_type_filter(1)
        .with_operation(1)
        .with_permission_type(1);
    one(client.call(&request)?.error_code)
}

pub(super) fn create_acls(client: &Client) -> Seen {
    let acl = AclCreation::default()
        .with_resource_type(2)
        .with_resource_name(text("other"))
        .with_resource_pattern_type(3)
        .with_principal(text("User:other"))
        .with_host(text("*"))
        .with_operation(3)
        .with_permission_type(3);
    let response = client.call(&CreateAclsRequest::default().with_creations(vec![acl]))?;
    by_name(response.results.iter().map(|result| ("", result.error_code.into())))
}

pub(super) fn delete_acls(client: &Client) -> Seen {
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(1)
        .with_pattern_type_filter(1)
        .with_principal_filter(Some(text("User:other")))
        .with_operation(1)
        .with_permission_type(1);
    let response = client.call(&DeleteAclsRequest::default().with_filters(vec![filter]))?;
    by_name(response.filter_results.iter().map(|result| ("", result.error_code.into())))
}

pub(super) fn describe_configs(client: &Client) -> Seen {
    let resource = |(kind, name)| {
        DescribeConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_configuration_keys(None)
    };
    let [existing, missing] = BOTH.map(|topic| (TOPIC, topic));
    let resources = [existing, missing, (BROKER, "1")].map(resource);
    let response = client.call(&DescribeConfigsRequest::default().with_resources(resources.to_vec()))?;
    by_name(response.results.iter().map(|result| (result.resource_name.as_str(), result.error_code.into())))
}

pub(super) fn alter_configs(client: &Client) -> Seen {
    let resource = |topic| {
        let config = alter_configs_request::AlterableConfig::default()
            .with_name(text(SETTING.0))
            .with_value(Some(text(SETTING.1)));
        alter_configs_request::AlterConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(text(topic))
            .with_configs(vec![config])
    };
    let request = AlterConfigsRequest::default().with_validate_only(true);
    let response = client.call(&request.with_resources(BOTH.map(resource).to_vec()))?;
    by_name(response.responses.iter().map(|result| (result.resource_name.as_str(), result.error_code.into())))
}

pub(super) fn incremental_alter_configs(client: &Client) -> Seen {
    let resource = |topic| {
        let config = incremental_alter_configs_request::AlterableConfig::default()
            .with_name(text(SETTING.0))
            .with_value(Some(text(SETTING.1)));
        incremental_alter_configs_request::AlterConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(text(topic))
            .with_configs(vec![config])
    };
    let request = IncrementalAlterConfigsRequest::default().with_validate_only(true);
    let response = client.call(&request.with_resources(BOTH.map(resource).to_vec()))?;
    by_name(response.responses.iter().map(|result| (result.resource_name.as_str(), result.error_code.into())))
}

pub(super) fn create_partitions(client: &Client) -> Seen {
    let topic =
        |topic| CreatePartitionsTopic::default().with_name(name(topic)).with_count(5).with_assignments(None);
    let request = CreatePartitionsRequest::default().with_timeout_ms(30_000).with_validate_only(true);
    let response = client.call(&request.with_topics(BOTH.map(topic).to_vec()))?;
    by_name(response.results.iter().map(|topic| (topic.name.as_str(), topic.error_code.into())))
}

pub(super) fn describe_client_quotas(client: &Client) -> Seen {
    one(client.call(&DescribeClientQuotasRequest::default())?.error_code)
}

pub(super) fn alter_client_quotas(client: &Client) -> Seen {
    let entity =
        EntityData::default().with_entity_type(text("client-id")).with_entity_name(Some(text("other")));
    let change = OpData::default().with_key(text("producer_byte_rate")).with_value(1_000.0);
    let entry = EntryData::default().with_entity(vec![entity]).with_ops(vec![change]);
    let request = AlterClientQuotasRequest::default().with_validate_only(true).with_entries(vec![entry]);
    by_name(client.call(&request)?.entries.iter().map(|entry| ("", entry.error_code.into())))
}

pub(super) fn describe_user_scram_credentials(client: &Client) -> Seen {
    let user = UserName::default().with_name(text("missing"));
    let request = DescribeUserScramCredentialsRequest::default().with_users(Some(vec![user]));
    let response = client.call(&request)?;
    let results = response.results.iter().map(|user| (user.user.as_str(), user.error_code.into()));
    by_name(results.chain([("", response.error_code.into())]))
}

pub(super) fn alter_user_scram_credentials(client: &Client) -> Seen {
    let password = |name, mechanism, iterations| {
        ScramCredentialUpsertion::default()
            .with_name(text(name))
            .with_mechanism(mechanism)
            .with_iterations(iterations)
            .with_salt(Bytes::from_static(b"salt"))
            .with_salted_password(Bytes::from_static(&[7; 32]))
    };
    let missing = ScramCredentialDeletion::default().with_name(text("missing")).with_mechanism(1);
    let request =
        AlterUserScramCredentialsRequest::default().with_deletions(vec![missing]).with_upsertions(vec![
            password("alice", 1, 4_096),
            password("few", 1, 1),
            password("unknown", 7, 4_096),
            password("twice", 2, 4_096),
            password("twice", 2, 4_096),
        ]);
    let response = client.call(&request)?;
    by_name(response.results.iter().map(|user| (user.user.as_str(), user.error_code.into())))
}
