//! Divides the partitions among the members of a group. The group's leader does this in each rebalance.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::payload::{Assignment, Subscription};

/// A partition's topic and index.
type Key<'a> = (&'a str, i32);

/// The members that may be using a partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Claim {
    #[default]
    Free,
    Owned(usize),
    /// It is being given up, or several members claim it.
    Blocked,
}

/// Returns the assignment of each member, in their order. A partition that a member still claims is not given to another
/// one, but only taken from it. The next rebalance completes the move.
pub(super) fn assign(members: &[Subscription]) -> Vec<Assignment> {
    let mut assignments = vec![Assignment::default(); members.len()];
    let mut loads = vec![0_usize; members.len()];
    for (candidates, partitions) in by_candidates(members) {
        let has_precedence = |member: &usize| members.get(*member).is_some_and(|one| one.has_precedence);
        let first = Vec::from_iter(candidates.iter().copied().filter(has_precedence));
        let owners = divide(if first.is_empty() { &candidates } else { &first }, &partitions, &loads);
        for (((topic, index), claim), owner) in partitions.into_iter().zip(owners) {
            let (Some(assignment), Some(load)) = (assignments.get_mut(owner), loads.get_mut(owner)) else {
                continue;
            };
            *load += 1;
            if claim != Claim::Free && claim != Claim::Owned(owner) {
                assignment.awaited.insert(topic, index);
                continue;
            }
            assignment.owned.insert(topic, index);
            if candidates.len() > 1 {
                assignment.contested.insert(topic, index);
            }
        }
    }
    assignments
}

/// Groups the wanted partitions by the members that want them.
fn by_candidates(members: &[Subscription]) -> BTreeMap<Vec<usize>, Vec<(Key<'_>, Claim)>> {
    let mut partitions: BTreeMap<Key<'_>, (Vec<usize>, Claim)> = BTreeMap::new();
    for (member, subscription) in members.iter().enumerate() {
        for key in subscription.wanted.iter() {
            partitions.entry(key).or_default().0.push(member);
        }
        for key in subscription.owned.iter() {
            let (_, claim) = partitions.entry(key).or_default();
            *claim = if *claim == Claim::Free { Claim::Owned(member) } else { Claim::Blocked };
        }
        for key in subscription.releasing.iter() {
            partitions.entry(key).or_default().1 = Claim::Blocked;
        }
    }
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (key, (candidates, claim)) in
        partitions.into_iter().filter(|(_, (candidates, _))| !candidates.is_empty())
    {
        groups.entry(candidates).or_default().push((key, claim));
    }
    groups
}

/// Returns the member for each of these partitions, which all candidates want. Shares differ by at most one. The larger
/// ones go to members that would have to give up a partition otherwise, and then to those with the lowest load.
fn divide(candidates: &[usize], partitions: &[(Key<'_>, Claim)], loads: &[usize]) -> Vec<usize> {
    let share = partitions.len() / candidates.len();
    let larger = partitions.len() % candidates.len();
    let owned = |member| partitions.iter().filter(|(_, claim)| *claim == Claim::Owned(member)).count();
    let mut order = candidates.to_vec();
    order.sort_by_cached_key(|member| (Reverse(owned(*member) > share), loads.get(*member)));
    let shares =
        order.into_iter().enumerate().map(|(rank, member)| (member, share + usize::from(rank < larger)));
    let mut room: BTreeMap<usize, usize> = shares.collect();
    let mut keep = |claim| {
        let Claim::Owned(member) = claim else { return None };
        let room = room.get_mut(&member)?;
        *room = room.checked_sub(1)?;
        Some(member)
    };
    let kept: Vec<Option<usize>> = partitions.iter().map(|(_, claim)| keep(*claim)).collect();
    // Consecutive partitions keep the messages short.
    let mut places = room.into_iter().flat_map(|(member, room)| std::iter::repeat_n(member, room));
    kept.into_iter().filter_map(|owner| owner.or_else(|| places.next())).collect()
}
