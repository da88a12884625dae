use verbatim_client::cluster::Acl;

use super::prediction::Reading;
use super::rules::Rules;
use super::{Comparison, Prediction, Question, Scope, judge};
use crate::authorizer::{CLUSTER, CREATE, IDEMPOTENT_WRITE, READ, WRITE};
use crate::denials::denial;
use crate::denials::enforcement::{Authorizer, Enforcement};

fn allow(principal: &str, operation: i8, name: &str) -> Acl {
    let resource = if name == CLUSTER { Acl::CLUSTER } else { Acl::TOPIC };
    Acl { resource, operation, allows: true, ..denial(name, principal) }
}

fn kafka(acls: &[Acl]) -> Rules {
    let acls = acls.iter().cloned().collect();
    Rules { enforcement: Enforcement::Enforced, authorizer: Authorizer::Kafkas, acls, ..Rules::default() }
}

fn other(acls: &[Acl]) -> Rules {
    Rules { authorizer: Authorizer::Other, ..kafka(acls) }
}

fn compare(source: &Rules, target: Rules) -> Comparison {
    judge(source, target, &Scope { topics: ["orders"].into(), ..Scope::default() }, "new:9092")
}

fn lines(found: &Comparison) -> Vec<String> {
    found.differences.iter().map(ToString::to_string).collect()
}

#[test]
fn a_permission_that_another_implies_is_no_difference() {
    let on_cluster = kafka(&[allow("User:a", CREATE, CLUSTER)]);
    let on_topics = [allow("User:a", CREATE, "*")];
    assert_eq!(lines(&compare(&on_cluster, kafka(&on_topics))), [""; 0]);
    assert_eq!(lines(&compare(&kafka(&on_topics), on_cluster.clone())), [""; 0]);
    let on_one = kafka(&[allow("User:a", CREATE, "orders")]);
    assert_eq!(lines(&compare(&on_cluster, on_one)), ["User:a loses Create on the cluster"]);

    let idempotence = allow("User:a", IDEMPOTENT_WRITE, CLUSTER);
    let write = allow("User:a", WRITE, "orders");
    let both = kafka(&[idempotence, write.clone()]);
    assert_eq!(lines(&compare(&both, kafka(&[write]))), [""; 0]);
    assert!(lines(&compare(&both, kafka(&[]))).concat().contains("loses IdempotentWrite"));
}

#[test]
fn roles_and_patterns_mean_nothing_to_kafka() {
    for principal in ["RedpandaRole:readers", "Group:readers", "User:reader-*"] {
        let acls = [allow(principal, READ, "orders")];
        let found = compare(&other(&acls), kafka(&acls));
        assert_eq!(lines(&found), [format!("{principal} loses Read, Describe on the topic orders")]);
        assert!(found.dangers.concat().contains(principal) && found.commands.is_empty(), "{found:?}");

        let found = compare(&other(&acls), other(&acls));
        assert!(found.dangers.is_empty() && found.notes.concat().contains(principal), "{found:?}");
        // A custom principal builder can make such names.
        let found = compare(&kafka(&acls), kafka(&acls));
        assert!(found.differences.is_empty() && found.dangers.is_empty() && found.notes.is_empty());
    }
}

#[test]
fn numbered_accounts_get_their_names_only_if_the_cluster_has_any() {
    let [numbered, named, public] =
        ["User:4711", "User:sa-1x", "User:*"].map(|one| allow(one, READ, "orders"));
    let mut rules = other(&[numbered.clone(), public.clone()]);
    rules.rename([].into());
    assert!(rules.acls.contains(&numbered));
    rules.rename([named.clone()].into());
    assert_eq!(rules.acls, [named, public].into());
}

#[test]
fn a_loss_at_a_cluster_that_may_be_open_has_a_condition() {
    let source = kafka(&[allow("User:a", WRITE, "orders")]);
    let found = compare(&source, Rules { enforcement: Enforcement::Unknown, ..other(&[]) });
    assert!(
        matches!(&lines(&found)[..], [one] if one.ends_with("if the target enforces its ACLs")),
        "{found:?}"
    );
}

#[test]
fn a_topic_without_acls_may_be_lost_if_both_clusters_hide_whether_they_are_open() {
    let unknown = || Rules { may_be_open: true, ..kafka(&[]) };
    let found = lines(&compare(&unknown(), unknown()));
    let is_meant = |line: &String| {
        line.contains("orders")
            && line.ends_with("if only the source has allow.everyone.if.no.acl.found=true")
    };
    assert!(found.iter().any(is_meant), "{found:?}");
}

#[test]
fn the_reply_counts_unless_the_acls_will_change() {
    let yes = Some(true);
    let no = Some(false);
    for (reply, now, afterwards, will_change, is_guess, expected) in [
        (yes, no, no, false, false, Prediction::Allowed),
        (yes, yes, no, true, false, Prediction::Unknown),
        (no, None, None, false, true, Prediction::Denied),
        (no, yes, yes, false, false, Prediction::Disputed),
        (no, no, yes, true, false, Prediction::Allowed),
        (no, no, no, true, false, Prediction::Denied),
        (no, no, no, true, true, Prediction::Unknown),
        (no, None, None, true, false, Prediction::Unknown),
        (None, yes, yes, false, false, Prediction::Allowed),
        (None, no, no, false, false, Prediction::Unknown),
    ] {
        let question = Question {
            principal: None,
            is_guess,
            resource: Acl::TOPIC,
            name: "orders",
            operation: WRITE,
            reply,
        };
        let reading = Reading { now, afterwards, will_change, may_hide_more: false };
        assert_eq!(question.decide(reading), expected, "{question:?} {reading:?}");
    }
}
