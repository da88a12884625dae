//! Keeps the producer ids of different eras apart, without a table.
//!
//! The id that a client sees has the cluster's id in its low 40 bits, and the issuing era above them. In each later
//! era, the producer writes under a new id that no cluster assigns. Most transactional producers need neither, because
//! their transactional ids tell them apart.

const ISSUED_BITS: u32 = 40;
const CLIENT_BITS: u32 = 51;
const FOREIGN: i64 = 1 << 62;
/// The limit of the ids that a cluster assigns.
pub(crate) const ASSIGNED_MAX: i64 = (1 << ISSUED_BITS) - 1;
/// The last era that fits into producer ids and leader epochs.
pub(crate) const ERA_MAX: u16 = 2_047;

/// Returns true if a client has got its id before this era.
pub fn is_carried(id: i64, era: u16) -> bool {
    (0..i64::from(era)).contains(&(id >> ISSUED_BITS))
}

/// Translates a client's producer id for the cluster. An id issued after the topic's era stays unchanged, which is safe
/// because the topic's next era will be later still.
pub fn at_cluster(id: i64, era: u16) -> i64 {
    match id >> ISSUED_BITS {
        issued if issued == i64::from(era) => id & ASSIGNED_MAX,
        _ if is_carried(id, era) => FOREIGN | i64::from(era) << CLIENT_BITS | id,
        _ => id,
    }
}

/// Translates a cluster's producer id for clients. Returns `None` if no client uses it in this era.
pub fn at_client(id: i64, era: u16) -> Option<i64> {
    let own =
        if id <= ASSIGNED_MAX { id | i64::from(era) << ISSUED_BITS } else { id & ((1 << CLIENT_BITS) - 1) };
    (id >= 0 && at_cluster(own, era) == id).then_some(own)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn carried_ids_collide_with_no_other() {
        let eras = [0, 1, 2, ERA_MAX];
        let mut seen = BTreeSet::new();
        for (assigned, issued) in
            [0, 1_000, ASSIGNED_MAX].into_iter().flat_map(|id| eras.map(|era| (id, era)))
        {
            let own = at_client(assigned, issued).unwrap_or(-1);
            assert_eq!(at_cluster(own, issued), assigned);
            for era in eras.into_iter().filter(|era| *era < issued) {
                assert_eq!((at_cluster(own, era), at_client(own, era)), (own, Some(own)));
            }
            for era in eras.into_iter().filter(|era| *era > issued) {
                let carried = at_cluster(own, era);
                assert!(carried > ASSIGNED_MAX && seen.insert(carried));
                assert_eq!((at_client(carried, era), at_client(carried, era - 1)), (Some(own), None));
            }
        }
        assert_eq!((at_cluster(-1, 1), at_client(-1, 1)), (-1, None));
    }
}
