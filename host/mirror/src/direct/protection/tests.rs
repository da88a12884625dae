//! The choice of denials.

use super::*;
use crate::denials::probe;

fn permission(principal: &str) -> Acl {
    Acl { allows: true, ..denial("t", principal) }
}

fn names(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(ToString::to_string).collect()
}

/// Returns the denials and the record of a mirror that is included in the principals `own`.
fn decided(
    acls: &[Acl],
    recorded: Protection,
    own: &[&str],
    is_unwritable: bool,
) -> (BTreeSet<String>, Protection) {
    let mut one = ProtectedCopy { topic: "t", recorded, acls: acls.iter().collect() };
    let (denied, _) = one.extend(one.candidates(is_unwritable), &names(own));
    (denied, one.recorded)
}

#[test]
fn a_super_user_denies_everyone_unless_the_topic_has_no_acls() {
    let fresh = |acls: &[Acl]| decided(acls, Protection::default(), &[], false).0;
    assert_eq!(fresh(&[permission("User:a")]), names(&[EVERYONE]));
    assert_eq!(fresh(&[]), names(&[]));
    assert_eq!(fresh(&[permission("User:a"), denial("t", EVERYONE)]), names(&[]));
}

#[test]
fn another_user_denies_the_other_writers_and_never_records_a_denial_of_the_operator() {
    let reader = Acl { operation: 3, ..permission("User:reader") };
    let mut acls = ["User:mirror", "User:a", "User:b"].map(permission).to_vec();
    acls.extend([reader, denial("t", "User:b")]);
    let own = [EVERYONE, "User:mirror"];
    let (denied, recorded) = decided(&acls, Protection::default(), &own, false);
    assert_eq!(recorded, Protection { denied: names(&["User:a"]), spared: names(&own) });
    assert_eq!(denied, recorded.denied);
    assert_eq!(decided(&acls, recorded.clone(), &own, false), (denied, recorded.clone()), "after a kill");
    acls.push(denial("t", "User:a"));
    let done = ProtectedCopy { topic: "t", recorded, acls: acls.iter().collect() };
    assert_eq!((done.candidates(false), done.gap(true)), (names(&[]), None));
}

#[test]
fn a_mirror_with_another_user_is_spared_too() {
    let acls = [permission("User:second"), permission("User:a"), denial("t", EVERYONE)];
    let first = Protection { denied: names(&[EVERYONE]), spared: names(&[]) };
    let own = [EVERYONE, "User:second"];
    let (denied, recorded) = decided(&acls, first, &own, true);
    assert_eq!((denied, recorded.spared), (names(&["User:a"]), names(&own)));
}

#[test]
fn only_old_experiments_are_abandoned() {
    let of = |begun: u64| denial(&format!("{}.probe.{begun}.x.0", crate::direct::STATE_TOPIC), EVERYONE);
    let found = BTreeSet::from([of(1), of(crate::inventory::now_ms()), permission(EVERYONE)]);
    assert_eq!(probe::abandoned(&found), [of(1)]);
}
