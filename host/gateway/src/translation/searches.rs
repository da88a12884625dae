//! Corrects a search by time in a topic that has moved. Its transaction markers have the time of the copy, and so end the search early.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::timeout;
use verbatim_client::cluster::{At, ListedOffset, Partition};
use verbatim_protocol::shape::fields::Fields;
use verbatim_switch::{Era, Eras, Ignored as _, Participant};

use crate::messages::{by_partition, field, replace_numbers};
use crate::upstream::forwarded::Searches;

/// The time after which the client gets the earlier offset, because the former cluster may have gone.
const ASK_MAX: Duration = Duration::from_secs(3);

impl Searches {
    pub(crate) fn of(eras: &Eras, request: &Fields) -> Self {
        let all = by_partition(request, field::TIMESTAMP).into_iter();
        Self(all.filter(|(of, time)| (0..eras.of_topic(&of.topic).handover.at_ms).contains(time)).collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Replaces each result by that of the former cluster, if that is later.
    pub(crate) async fn correct(&self, switch: &Participant, eras: &Eras, response: &mut Fields) {
        let found =
            by_partition(response, field::OFFSET).into_iter().zip(by_partition(response, field::TIMESTAMP));
        let each = Vec::from_iter(found.map(|((partition, offset), (_, timestamp))| async move {
            let asked = async {
                let time = self.0.get(&partition).filter(|_| offset >= 0)?;
                at_former(switch, eras.of_topic(&partition.topic), &partition, *time).await
            };
            let later = timeout(ASK_MAX, asked)
                .await
                .ignored("a search by time is not corrected")
                .flatten()
                .filter(|former| former.offset > offset);
            later.map_or([timestamp, offset], |former| {
                [if former.timestamp < 0 { timestamp } else { former.timestamp }, former.offset]
            })
        }));
        replace_numbers(response, &[field::TIMESTAMP, field::OFFSET], join_all(each).await.concat());
    }
}

/// Returns the first offset with this time, or else the end. Returns `None` if that cluster may have deleted the right one.
async fn at_former(
    switch: &Participant,
    era: &Era,
    partition: &Partition,
    time: i64,
) -> Option<ListedOffset> {
    let present = &era.link.cluster;
    let former = &switch.former(era).await.ok().filter(|_| !era.is_forced)?.cluster;
    let id = present.partition(partition, false).await.ok()?.topic_id.as_u128();
    era.handover.topic_ids.get(&id)?;
    let end = former.list_offset(partition, At::Latest, false).await.ok()??;
    let found = former.list_offset(partition, At::Time(time), false).await.ok()?.unwrap_or(end);
    let [ours, theirs] = [present, former].map(|cluster| cluster.list_offset(partition, At::Earliest, false));
    let ours = ours.await.ok()??.offset;
    let theirs = theirs.await.ok()??.offset;
    // Retention removes only records that are older than those which it has left.
    (theirs <= ours || theirs < found.offset).then_some(found)
}
