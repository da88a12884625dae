//! ACLs, and the permissions for copies, which Kafka does not have. `tests/suites/access.rs` compares all other permissions
//! with Apache Kafka.

use verbatim_broker::Authorizer;
use verbatim_protocol::messages::create_acls_request::AclCreation;
use verbatim_protocol::messages::delete_acls_request::DeleteAclsFilter;
use verbatim_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};

use crate::support::{DELETE, Host, SET, batch, order, text};

/// The numbers of resource types, operations and other values in the protocol.
const TOPIC: i8 = 2;
const CLUSTER: i8 = 4;
const LITERAL: i8 = 3;
const ALLOW: i8 = 3;
const ANY: i8 = 1;

const ALTER: i8 = 7;
const DESCRIBE: i8 = 8;
const CLUSTER_ACTION: i8 = 9;
const ALTER_CONFIGS: i8 = 11;

/// Starts a host that allows everything on resources without any ACL.
async fn start() -> Host {
    let authorizer = Authorizer { allow_everyone_if_no_acl_found: true, ..Authorizer::default() };
    Host::with_config(|config| config.authorizer = Some(authorizer)).await
}

fn acl(kind: i8, name: &str, operation: i8) -> AclCreation {
    AclCreation::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_resource_pattern_type(LITERAL)
        .with_principal(text("User:ANONYMOUS"))
        .with_host(text("127.0.0.1"))
        .with_operation(operation)
        .with_permission_type(ALLOW)
}

async fn create(host: &Host, acls: Vec<AclCreation>) -> Vec<i16> {
    let response = host.client.call(&CreateAclsRequest::default().with_creations(acls)).await.unwrap();
    response.results.iter().map(|result| result.error_code).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_operation_on_a_copy_needs_its_own_permission() {
    let rewind = [("produce.at.offset.rewind", SET, Some("refuse"))];
    for (operation, expected) in [
        (DESCRIBE, [29, 31, 31, 31]),
        (CLUSTER_ACTION, [0, 0, 31, 31]),
        (ALTER_CONFIGS, [29, 31, 0, 31]),
        (ALTER, [29, 31, 31, 0]),
    ] {
        let host = start().await;
        host.exact("copy", &[]).await;
        host.write("copy", &batch(0, 5, &["a"]), &order((0, -1), (1, 5))).await;
        assert_eq!(create(&host, vec![acl(CLUSTER, "kafka-cluster", operation)]).await, [0]);
        let written = host.produce("copy", &batch(1, 5, &["b"]), Some(&order((1, 5), (2, 5)))).await;
        let codes = [
            written.error_code,
            host.alter("copy", &[("retention.ms", SET, Some("1000"))], true).await.0,
            host.alter("copy", &rewind, false).await.0,
            host.alter("copy", &[("produce.at.offset", DELETE, None)], false).await.0,
        ];
        assert_eq!(codes, expected, "operation {operation}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn acls_are_created_described_and_deleted() {
    let host = start().await;
    let invalid = [acl(TOPIC, "", DESCRIBE), acl(CLUSTER, "other", DESCRIBE), acl(TOPIC, "a", 99)];
    let valid = [acl(TOPIC, "a", DESCRIBE), acl(TOPIC, "a", ALTER), acl(TOPIC, "b", ALTER)];
    assert_eq!(create(&host, [&invalid[..], &valid[..]].concat()).await, [42, 42, 42, 0, 0, 0]);
    let all = DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_pattern_type_filter(ANY)
        .with_operation(ANY)
        .with_permission_type(ANY);
    let described = async || {
        let response = host.client.call(&all).await.unwrap();
        assert_eq!(response.error_code, 0);
        let of = |resource: &verbatim_protocol::messages::describe_acls_response::DescribeAclsResource| {
            (resource.resource_name.to_string(), resource.acls.len())
        };
        response.resources.iter().map(of).collect::<Vec<_>>()
    };
    assert_eq!(described().await, [("a".to_owned(), 2), ("b".to_owned(), 1)]);
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(TOPIC)
        .with_resource_name_filter(None)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_pattern_type_filter(ANY)
        .with_permission_type(ANY);
    let filters = vec![filter.clone().with_operation(ALTER), filter.with_operation(0)];
    let response = host.client.call(&DeleteAclsRequest::default().with_filters(filters)).await.unwrap();
    let results =
        response.filter_results.iter().map(|result| (result.error_code, result.matching_acls.len()));
    assert_eq!(results.collect::<Vec<_>>(), [(0, 2), (42, 0)]);
    assert_eq!(described().await, [("a".to_owned(), 1)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_without_an_authorizer_has_no_acls() {
    let host = Host::start().await;
    assert_eq!(create(&host, vec![acl(TOPIC, "a", DESCRIBE)]).await, [54]);
    let response = host.client.call(&DescribeAclsRequest::default()).await.unwrap();
    assert_eq!(response.error_code, 54);
}
