use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;
use tokio::time::{Instant, advance};

use super::assign::assign;
use super::ledger::Ledger;
use super::payload::{Assignment, Partitions, Subscription, decode, encode};
use super::session::Session;
use crate::cluster::Partition;

const SECOND: Duration = Duration::from_secs(1);

fn set(indexes: impl IntoIterator<Item = i32>) -> Partitions {
    let mut partitions = Partitions::default();
    indexes.into_iter().for_each(|index| partitions.insert("t", index));
    partitions
}

fn indexes(partitions: &Partitions) -> BTreeSet<i32> {
    partitions.iter().map(|(_, index)| index).collect()
}

/// Returns the subscriptions of members that have given up what they were not assigned.
fn after(members: &[Subscription], assignments: Vec<Assignment>) -> Vec<Subscription> {
    let next = |(member, assignment): (&Subscription, Assignment)| Subscription {
        wanted: member.wanted.clone(),
        owned: assignment.owned,
        releasing: Partitions::default(),
        has_precedence: member.has_precedence,
    };
    members.iter().zip(assignments).map(next).collect()
}

fn members() -> impl Strategy<Value = Vec<Subscription>> {
    let some = |most| prop::collection::btree_set(0..30, 0..most).prop_map(set);
    let member = (some(30), some(12), some(3));
    prop::collection::vec(
        member.prop_map(|(wanted, owned, releasing)| Subscription {
            wanted,
            owned,
            releasing,
            has_precedence: false,
        }),
        1..5,
    )
}

proptest! {
    #[test]
    fn no_member_gets_a_partition_that_another_one_may_use(members in members()) {
        let assignments = assign(&members);
        for index in 0..30 {
            let with = |has: &dyn Fn(usize) -> bool| (0..members.len()).filter(|member| has(*member)).collect::<Vec<_>>();
            let owners = with(&|member| assignments[member].owned.contains("t", index));
            let heirs = with(&|member| assignments[member].awaited.contains("t", index));
            let candidates = with(&|member| members[member].wanted.contains("t", index));
            prop_assert_eq!(owners.len() + heirs.len(), candidates.len().min(1));
            for owner in owners {
                prop_assert!(candidates.contains(&owner));
                prop_assert_eq!(assignments[owner].contested.contains("t", index), candidates.len() > 1);
                prop_assert!(with(&|member| members[member].releasing.contains("t", index)).is_empty());
                prop_assert!(with(&|member| member != owner && members[member].owned.contains("t", index)).is_empty());
            }
        }
    }

    #[test]
    fn the_second_rebalance_completes_all_moves_and_the_third_changes_nothing(members in members()) {
        let first = after(&members, assign(&members));
        let second = assign(&first);
        for (member, assignment) in first.iter().zip(&second) {
            prop_assert!(indexes(&member.owned).is_subset(&indexes(&assignment.owned)));
            prop_assert_eq!(&assignment.awaited, &Partitions::default());
        }
        prop_assert_eq!(assign(&after(&first, second.clone())), second);
    }

    #[test]
    fn any_message_is_read_or_refused(bytes in prop::collection::vec(any::<u8>(), 0..40), member in members()) {
        prop_assert!(decode::<Subscription>(bytes.into()).is_err());
        prop_assert_eq!(decode(encode(&member[0])), Ok(member[0].clone()));
    }
}

#[test]
fn a_new_member_gets_its_share_and_nothing_else_moves() {
    let member =
        |wanted, owned| Subscription { wanted: set(wanted), owned: set(owned), ..Subscription::default() };
    let members = [member(0..10, 0..5), member(0..10, 5..10), member(0..10, 0..0), member(10..20, 10..20)];
    let settled = after(&members, assign(&after(&members, assign(&members))));
    let owned: Vec<_> = settled.iter().map(|member| Vec::from_iter(indexes(&member.owned))).collect();
    assert_eq!(owned, [vec![0, 1, 2, 3], vec![5, 6, 7], vec![4, 8, 9], Vec::from_iter(10..20)]);
}

#[test]
fn a_member_with_precedence_gets_all_that_it_wants_once_it_is_given_up() {
    let mirror = Subscription { wanted: set(0..10), owned: set(0..10), ..Subscription::default() };
    let members =
        [mirror, Subscription { wanted: set(6..10), has_precedence: true, ..Subscription::default() }];
    let owned = |all: &[Assignment]| Vec::from_iter(all.iter().map(|one| one.owned.clone()));
    assert_eq!(owned(&assign(&members)), [set(0..6), set(0..0)]);
    let settled = assign(&after(&members, assign(&members)));
    assert_eq!(owned(&settled), [set(0..6), set(6..10)]);
    assert_eq!(settled[1].contested, set(6..10));
}

#[test]
fn the_messages_for_100_000_partitions_fit_into_one_record() {
    for topics in [10, 10_000] {
        let mut wanted = Partitions::default();
        for number in 0..100_000 {
            wanted
                .insert(&format!("com.example.orders.customer-{}", number % topics * 7_919), number / topics);
        }
        let members = [(); 2].map(|()| Subscription { wanted: wanted.clone(), ..Subscription::default() });
        let assignments = assign(&members);
        let subscriptions = after(&members, assignments.clone());
        let bytes: usize =
            assignments.iter().map(encode).chain(subscriptions.iter().map(encode)).map(|one| one.len()).sum();
        assert!(bytes < 300_000, "{topics} topics: {bytes} bytes");
        assert!(decode(encode(&subscriptions[0])).as_ref() == Ok(&subscriptions[0]));
    }
}

#[test]
fn a_short_message_cannot_name_billions_of_partitions() {
    let message = br#"{"wanted":{"t":[[-2147483648,2147483647]]},"owned":{},"releasing":{}}"#;
    assert!(decode::<Subscription>(Bytes::from_static(message)).is_err());
}

/// Returns a session that has just received an assignment.
fn synced() -> Session {
    let mut session = Session::default();
    session.generation = Some(1);
    session.synced(Instant::now());
    session
}

#[tokio::test(start_paused = true)]
async fn a_term_counts_from_the_sending_of_a_heartbeat_and_ends_for_good() {
    let mut session = synced();
    assert!(session.term().is_none(), "SyncGroup alone confirms nothing");
    let beat = session.beat().unwrap();
    advance(3 * SECOND).await;
    session.heard(&beat, false);
    let term = session.term().unwrap().clone();
    let late = session.beat().unwrap();
    advance(SECOND).await;
    assert!(!term.is_running());
    session.heard(&late, false);
    session.expire();
    session.heard(&session.beat().unwrap(), false);
    assert!(!term.is_running() && session.term().is_none() && session.must_join());
}

#[tokio::test(start_paused = true)]
async fn a_term_outlasts_a_rebalance_only_within_its_timeout() {
    let mut session = synced();
    for second in 0..30 {
        session.heard(&session.beat().unwrap(), true);
        assert_eq!(session.term().is_some(), second < 28, "{second}");
        advance(SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn only_changes_that_concern_other_members_need_a_rebalance() {
    let partitions = [0, 1].map(|index| Partition { topic: "t".to_owned(), index });
    let mut ledger = Ledger::default();
    let now = Instant::now();
    partitions.iter().for_each(|partition| drop(ledger.want(partition)));
    assert_eq!(ledger.rebalance_due(now), Some(now));
    assert_eq!(ledger.subscribe(now).wanted, set(0..2));
    ledger.adopt(&Assignment { owned: set(0..2), contested: set([1]), awaited: set([]) });
    ledger.withdraw(&partitions[0]);
    assert_eq!(ledger.rebalance_due(now), None);
    ledger.withdraw(&partitions[1]);
    assert_eq!(ledger.rebalance_due(now), Some(now + SECOND));
    partitions.iter().for_each(|partition| drop(ledger.want(partition)));
    assert_eq!(ledger.rebalance_due(now), None);
}
