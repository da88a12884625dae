//! Writes changes of ACLs as commands for Kafka's own tool.

use std::collections::{BTreeMap, BTreeSet};

use verbatim_client::cluster::Acl;
use verbatim_monitor::quoted;

use crate::denials::ANY;

/// The number of resources in one command.
const NAMES_MAX: usize = 100;

/// Returns one command for the resources on which a user has the same operations.
pub(super) fn commands<'a>(cluster: &str, action: &str, acls: impl Iterator<Item = &'a Acl>) -> Vec<String> {
    let mut operations = BTreeMap::<_, BTreeSet<_>>::new();
    for acl in acls {
        operations.entry((whom(acl), resource(acl))).or_default().insert(acl.operation);
    }
    let mut resources = BTreeMap::<_, Vec<_>>::new();
    for ((whom, (kind, resource)), operations) in operations {
        let operations = String::from_iter(
            operations.into_iter().map(|one| format!(" --operation {}", quoted(&Acl::operation_name(one)))),
        );
        resources.entry((whom + &operations, kind)).or_default().push(resource);
    }
    let tool = &format!(
        "kafka-acls.sh --bootstrap-server {} --command-config admin.properties {action}",
        quoted(cluster)
    );
    let each = resources.iter().flat_map(|((entry, _), all)| {
        all.chunks(NAMES_MAX).map(move |some| format!("{tool} {entry} {}", some.join(" ")))
    });
    each.collect()
}

fn whom(acl: &Acl) -> String {
    let kind = if acl.allows { "allow" } else { "deny" };
    let host = if acl.host == ANY { String::new() } else { format!(" --{kind}-host {}", quoted(&acl.host)) };
    let pattern = if acl.is_prefix { " --resource-pattern-type prefixed" } else { "" };
    format!("--{kind}-principal {}{host}{pattern}", quoted(&acl.principal))
}

fn resource(acl: &Acl) -> (i8, String) {
    let option = Acl::resource_name(acl.resource).replace(' ', "-");
    // A name may begin with a dash.
    let name = if acl.resource == Acl::CLUSTER { String::new() } else { format!("={}", quoted(&acl.name)) };
    (acl.resource, format!("--{option}{name}"))
}
