//! Reads a handover.

use crate::cluster::store::Store;
use crate::records::handover::Handover;

impl Handover {
    pub(crate) fn read(store: &Store, prefix: &str) -> anyhow::Result<Self> {
        let mut read: Self = store.whole(prefix)?;
        for one in read.transactors.values_mut().filter(|_| read.idle.is_none()) {
            one.sequences = read.sequences.remove(&one.at_client.id).unwrap_or_default();
        }
        Ok(read)
    }
}
