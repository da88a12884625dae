//! Which modules judge which topics. `deployments` stores that for all gateways, and each one's `follower` puts it in force.

pub(crate) mod deployments;
pub(crate) mod follower;
mod in_force;
mod loader;
mod watched;

pub(crate) use self::in_force::Rules;
