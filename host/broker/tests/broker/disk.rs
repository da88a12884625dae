//! Disk failures: the partition reports a clear error, nothing is written partially, and other partitions are
//! not affected.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use verbatim_test_disk::{Fault, Kind, Loss, Operation, SimDisk};

use crate::support::{Fetch, Host, answer_tag, batch, order, produce_request};

/// The active faults. They only affect segments of the topic `bad`.
#[derive(Default)]
struct Faults {
    writes: AtomicBool,
    cuts: AtomicBool,
    flushes: AtomicBool,
}

impl Faults {
    /// Returns a disk with these faults.
    fn disk(self: &Arc<Self>) -> Arc<SimDisk> {
        let disk = SimDisk::default();
        let faults = Arc::clone(self);
        disk.set_rule(move |operation| faults.of(operation));
        Arc::new(disk)
    }

    fn of(&self, operation: &Operation<'_>) -> Option<Fault> {
        let segment = operation.path.extension().is_some_and(|extension| extension == "log");
        let bad = operation.path.parent().is_some_and(|folder| folder.ends_with("bad-0"));
        let (fails, fault) = match operation.kind {
            Kind::Write => (&self.writes, Fault::Tear),
            Kind::SetLength => (&self.cuts, Fault::Fail),
            Kind::Sync => (&self.flushes, Fault::Fail),
            _ => return None,
        };
        (segment && bad && fails.load(Ordering::SeqCst)).then_some(fault)
    }
}

fn set(fault: &AtomicBool, on: bool) {
    fault.store(on, Ordering::SeqCst);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_write_leaves_the_partition_as_it_was() {
    let faults = Arc::<Faults>::default();
    let host = Host::on(faults.disk()).await;
    host.exact("bad", &[]).await;
    let first = batch(10, 3, &["a"]);
    host.write("bad", &first, &order((0, -1), (11, 3))).await;
    set(&faults.writes, true);
    let response = host.produce("bad", &batch(11, 4, &["b"]), Some(&order((11, 3), (12, 4)))).await;
    assert_eq!(
        (response.error_code, answer_tag(&response).end, answer_tag(&response).last_epoch),
        (56, 11, 3)
    );
    assert!(response.error_message.unwrap_or_default().contains("the disk fails"));
    set(&faults.writes, false);
    let second = batch(11, 4, &["b"]);
    assert_eq!(host.write("bad", &second, &order((11, 3), (12, 4))).await.end, 12);
    assert_eq!(host.fetch("bad", Fetch::at(0)).await.records, Some(Bytes::from([first, second].concat())));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_cannot_be_undone_takes_the_partition_offline_by_name() {
    offline_until_restart(|faults, on| {
        set(&faults.writes, on);
        set(&faults.cuts, on);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_flush_is_never_acknowledged_and_takes_the_partition_offline() {
    offline_until_restart(|faults, on| set(&faults.flushes, on)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_flush_is_answered_with_a_tag_too() {
    let faults = Arc::<Faults>::default();
    let host = Host::on(faults.disk()).await;
    host.exact("bad", &[]).await;
    host.write("bad", &batch(10, 3, &["a"]), &order((0, -1), (11, 3))).await;
    set(&faults.flushes, true);
    for _ in 0..2 {
        let response = host.produce("bad", &batch(11, 4, &["b"]), Some(&order((11, 3), (12, 4)))).await;
        assert_eq!((response.error_code, answer_tag(&response).diverged), (56, None));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn partitions_that_are_flushed_together_have_their_own_results() {
    let disk = SimDisk::default();
    let host = Host::on(disk.process()).await;
    host.create("wide", 40, &[]).await;
    let is_bad = |index: i32| index % 7 == 2;
    disk.set_rule(move |operation| {
        let index = operation.path.parent()?.to_str()?.rsplit_once("wide-")?.1.parse().ok()?;
        (operation.kind == Kind::Sync && is_bad(index)).then_some(Fault::Fail)
    });
    let mut request = produce_request("wide", batch(0, 0, &["a"]));
    let first = request.topic_data[0].partition_data[0].clone();
    request.topic_data[0].partition_data = (0..40).map(|index| first.clone().with_index(index)).collect();
    let response = host.connect().await.send(12, &request).await.unwrap();
    let codes = Vec::from_iter(response.responses[0].partition_responses.iter().map(|one| one.error_code));
    assert_eq!(codes, Vec::from_iter((0..40).map(|index| if is_bad(index) { 56 } else { 0 })));

    disk.power_loss(Loss::Everything);
    disk.clear_faults();
    let host = host.crash(disk.process()).await;
    let response = host.connect().await.send(12, &request).await.unwrap();
    let ends = Vec::from_iter(response.responses[0].partition_responses.iter().map(|one| one.base_offset));
    assert_eq!(ends, Vec::from_iter((0..40).map(|index| i64::from(!is_bad(index)))));
}

async fn offline_until_restart(fault: impl Fn(&Faults, bool)) {
    let faults = Arc::<Faults>::default();
    let host = Host::on(faults.disk()).await;
    host.create("bad", 1, &[]).await;
    host.create("good", 1, &[]).await;
    let kept = batch(0, 0, &["kept"]);
    assert_eq!(host.produce("bad", &kept, None).await.error_code, 0);
    fault(&faults, true);
    for _ in 0..2 {
        let response = host.produce("bad", &batch(0, 0, &["lost"]), None).await;
        assert_eq!(response.error_code, 56);
        assert!(response.error_message.unwrap_or_default().contains("topic=`bad`"));
    }
    fault(&faults, false);
    assert_eq!(host.produce("bad", &batch(0, 0, &["lost"]), None).await.error_code, 56, "until restart");
    assert_eq!(host.metadata("bad").await.partitions[0].error_code, 5);
    assert_eq!(host.fetch("bad", Fetch::at(0)).await.error_code, 56);
    assert_eq!(host.produce("good", &batch(0, 0, &["x"]), None).await.error_code, 0);
    let host = host.restart().await;
    let response = host.produce("bad", &batch(0, 0, &["again"]), None).await;
    assert_eq!(response.error_code, 0, "{:?}", response.error_message);
    let fetched = host.fetch("bad", Fetch::at(0)).await;
    assert!(fetched.records.unwrap_or_default().starts_with(&kept));
}
