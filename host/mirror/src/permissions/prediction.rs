//! Predicts whether a user will have a permission at the target after a migration.
//!
//! The target's own reply to that user counts. Its ACLs are read as text only where it has not replied, or where the migration
//! will change them.

use std::collections::BTreeSet;

use verbatim_client::BoxFuture;
use verbatim_client::cluster::{Acl, Cluster, ClusterError};

use super::implied::User;
use super::rules::{Answer, Rules, protection_of};
use crate::authorizer::{ANY, Index, Pattern, WRITE, has_principal, is_for_network};

#[derive(Clone, Copy, Debug)]
pub struct Question<'a> {
    /// The name by which ACLs know the user, such as `User:shop`.
    pub principal: Option<&'a str>,
    /// True if brokers derive that name from a certificate, a ticket or a token.
    pub is_guess: bool,
    pub resource: i8,
    pub name: &'a str,
    pub operation: i8,
    /// Whether the target has allowed it when the user asked.
    pub reply: Option<bool>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Prediction {
    Allowed,
    Denied,
    /// It was denied, but the ACLs allow it. They may have changed since.
    Disputed,
    Unknown,
}

/// What the text of the ACLs says about a question.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Reading {
    pub(super) now: Option<bool>,
    pub(super) afterwards: Option<bool>,
    /// True if the migration adds or removes an ACL of the resource.
    pub(super) will_change: bool,
    /// True if the protection of a copy may hide a permission that is no ACL, such as a role.
    pub(super) may_hide_more: bool,
}

/// Returns a prediction for each question, given the ACLs that the migration will create.
///
/// # Errors
/// The target does not answer.
pub fn predict<'a>(
    target: &'a Cluster,
    planned: &'a BTreeSet<Acl>,
    questions: &'a [Question<'a>],
) -> BoxFuture<'a, Result<Vec<Prediction>, ClusterError>> {
    Box::pin(async move {
        let written = BTreeSet::from_iter(questions.iter().filter(|one| one.is_write()).map(|one| one.name));
        let mut now = match Rules::read(target).await {
            Err(error) if !error.is_temporary() => return without_acls(target, &written, questions).await,
            rules => rules?,
        };
        if now.acls.iter().chain(planned).any(is_for_network) {
            now.learn_networks(target).await?;
        }
        let mut afterwards = now.clone();
        afterwards.lift_denials(target, &written).await?;
        afterwards.acls.extend(planned.iter().cloned());
        let present = &Index::new(&now.acls);
        let future = &Index::new(&afterwards.acls);
        let predicted = questions.iter().map(|one| {
            let before = present.covering(one.pattern());
            let is_protected = one.is_write() && before.iter().any(|acl| !afterwards.acls.contains(acl));
            one.decide(Reading {
                now: one.read(&now, present),
                afterwards: one.read(&afterwards, future),
                will_change: before != future.covering(one.pattern()),
                may_hide_more: is_protected && !now.authorizer.is_literal(),
            })
        });
        Ok(predicted.collect())
    })
}

/// Predicts for a target that does not show its ACLs to this user. Another user may have protected the copies.
async fn without_acls(
    target: &Cluster,
    written: &BTreeSet<&str>,
    questions: &[Question<'_>],
) -> Result<Vec<Prediction>, ClusterError> {
    let denials = protection_of(target, &Vec::from_iter(written.iter().copied())).await?;
    let protected = BTreeSet::from_iter(denials.iter().map(|acl| acl.name.as_str()));
    let predicted = questions.iter().map(|one| {
        one.decide(Reading {
            will_change: one.is_write() && protected.contains(one.name),
            ..Reading::default()
        })
    });
    Ok(predicted.collect())
}

impl Question<'_> {
    const fn pattern(&self) -> Pattern<'_> {
        Pattern::literal(self.resource, self.name)
    }

    const fn is_write(&self) -> bool {
        self.resource == Acl::TOPIC && self.operation == WRITE
    }

    /// Returns the answer of these ACLs, unless it depends on a hidden config, or on the address that the cluster sees.
    fn read(&self, rules: &Rules, acls: &Index<'_>) -> Option<bool> {
        if !rules.enforcement.may_refuse() {
            return Some(true);
        }
        let principal = self.principal?;
        let own = acls.covering(self.pattern()).into_iter().filter(|acl| has_principal(acl, principal));
        let hosts = own.map(|acl| acl.host.as_str()).chain([ANY]);
        let answers =
            hosts.map(|host| User { rules, acls, principal, host }.answer(self.pattern(), self.operation));
        match Vec::from_iter(BTreeSet::from_iter(answers))[..] {
            [Answer::Yes] => Some(true),
            [Answer::No] => Some(false),
            _ => None,
        }
    }

    pub(super) fn decide(
        &self,
        Reading { now, afterwards, will_change, may_hide_more }: Reading,
    ) -> Prediction {
        match (self.reply, afterwards) {
            // It may be a super user, whom the new ACLs do not stop.
            (Some(true), Some(false)) if now != Some(false) => Prediction::Unknown,
            (Some(true), _) => Prediction::Allowed,
            (Some(false), _) if now == Some(true) => Prediction::Disputed,
            (Some(false), _) if !will_change => Prediction::Denied,
            (_, Some(true)) => Prediction::Allowed,
            (Some(false), Some(false)) if !self.is_guess && !may_hide_more => Prediction::Denied,
            _ => Prediction::Unknown,
        }
    }
}
