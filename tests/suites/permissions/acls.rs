//! Generates ACLs, and gives them to a broker.

use anyhow::ensure;
use verbatim_fakes::Random;
use verbatim_protocol::messages::create_acls_request::AclCreation;
use verbatim_protocol::messages::delete_acls_request::DeleteAclsFilter;
use verbatim_protocol::messages::{CreateAclsRequest, DeleteAclsRequest};
use verbatim_tests::bench;
use verbatim_tests::kafka::target::Target;

/// The names and prefixes in the ACLs. Only the first two are topics.
pub(super) const NAMES: [&str; 4] = ["ab", "b", "a", "abc"];

pub(super) fn generate(random: &mut Random, count: usize) -> Vec<AclCreation> {
    let one = |_| {
        let (resource, operations): (_, &[i8]) = match random.below(8) {
            0 => (4, &[2, 5, 7, 8, 9, 10, 11, 12]),
            1 => (5, &[2, 4, 8]),
            2 | 3 => (3, &[2, 3, 6, 8]),
            _ => (2, &[2, 3, 4, 5, 6, 7, 8, 10, 11]),
        };
        let (name, pattern) = match random.below(5) {
            _ if resource == 4 => ("kafka-cluster", 3),
            0 => ("*", 3),
            kind => (pick(random, &NAMES), if kind < 3 { 3 } else { 4 }),
        };
        AclCreation::default()
            .with_resource_type(resource)
            .with_resource_name(name.into())
            .with_resource_pattern_type(pattern)
            .with_principal(
                pick(random, &["User:limited", "User:limited", "User:fixed", "User:fixed", "User:*"]).into(),
            )
            .with_host(pick(random, &["*", "*", "*", "127.0.0.1", "127.0.0.9"]).into())
            .with_operation(pick(random, operations))
            .with_permission_type(if random.one_in(4) { 2 } else { 3 })
    };
    (0..count).map(one).collect()
}

fn pick<T: Copy + Default>(random: &mut Random, all: &[T]) -> T {
    all.get(random.index(all.len())).copied().unwrap_or_default()
}

pub(super) fn replace_all(cluster: &Target, acls: Vec<AclCreation>) -> anyhow::Result<()> {
    let admin = bench::client(&cluster.kafka)?;
    let any = 1;
    let all = DeleteAclsFilter::default()
        .with_resource_type_filter(any)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(any)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(any)
        .with_permission_type(any);
    admin.call(&DeleteAclsRequest::default().with_filters(vec![all]))?;
    let created = admin.call(&CreateAclsRequest::default().with_creations(acls))?;
    ensure!(created.results.iter().all(|one| one.error_code == 0), "{created:?}");
    await_changes(cluster)
}

/// Waits until the broker knows a later topic, and so the earlier ACLs.
pub(super) fn await_changes(cluster: &Target) -> anyhow::Result<()> {
    cluster.run("create later 1 1\ndelete later").map(drop)
}
