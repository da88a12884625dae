//! Adopts the users, ACLs and quotas of the cluster, so that a client has the same rights here as at the other brokers.

use std::sync::Arc;

use verbatim_metadata::Member;
use verbatim_metadata::security::{self, Credential, Security};
use verbatim_net::server::{ScramKeys, ScramMechanism};

use crate::acls::{Acl, Acls, Entry, Operation, Pattern, Permission, Resource};
use crate::catalogue::Catalogue;
use crate::quotas::rates::{Direction, Entity, Rates};
use crate::users::Users;

/// Kafka's types of entities with quotas.
const USER: &str = "user";
const CLIENT_ID: &str = "client-id";

/// Adopts every change until the task is cancelled.
pub(crate) async fn follow(member: Arc<Member>, catalogue: Arc<Catalogue>) {
    let mut images = member.images();
    let mut adopted = Arc::default();
    loop {
        let current = Arc::clone(&images.borrow_and_update().security);
        if !Arc::ptr_eq(&current, &adopted) {
            adopt(&current, &catalogue);
            adopted = current;
        }
        if images.changed().await.is_err() {
            return;
        }
    }
}

/// Replaces the host's users, ACLs and quotas by those of the cluster.
pub(super) fn adopt(security: &Security, catalogue: &Catalogue) {
    let acls: Acls = security.acls.values().filter_map(acl).collect();
    let mut users = Users::default();
    for ((user, mechanism), credential) in &security.credentials {
        if let Some(mechanism) = ScramMechanism::from_number(*mechanism) {
            users.set(user, mechanism, keys(credential));
        }
    }
    catalogue.adopt(acls, users, rates(security));
}

/// Converts an ACL. One with an unknown number is about operations or resources that this host does not have.
fn acl(acl: &security::Acl) -> Option<Acl> {
    Some(Acl {
        resource: Resource::from_number(acl.resource)?,
        pattern: Pattern::from_number(acl.pattern)?,
        name: acl.name.clone(),
        entry: Entry {
            principal: acl.principal.clone(),
            host: acl.host.clone(),
            operation: Operation::from_number(acl.operation)?,
            permission: Permission::from_number(acl.permission)?,
        },
    })
}

fn keys(credential: &Credential) -> ScramKeys {
    let Credential { salt, stored_key, server_key, iterations } = credential.clone();
    ScramKeys { iterations, salt, stored_key, server_key }
}

/// Returns the quotas of users and clients. Others do not concern this host.
fn rates(security: &Security) -> Rates {
    let mut rates = Rates::default();
    for ((parts, key), rate) in &security.quotas {
        let direction = Direction::ALL.into_iter().find(|direction| direction.key() == key);
        if let Some((entity, direction)) = entity(parts).zip(direction) {
            rates.set(&entity, direction, Some(*rate));
        }
    }
    rates
}

fn entity(parts: &security::Entity) -> Option<Entity> {
    let mut entity = Entity::default();
    for (kind, name) in parts {
        let place = match kind.as_str() {
            USER => &mut entity.user,
            CLIENT_ID => &mut entity.client,
            _ => return None,
        };
        *place = Some(name.clone());
    }
    Some(entity)
}
