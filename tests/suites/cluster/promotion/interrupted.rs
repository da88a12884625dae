//! The host is killed during promotions, while a client writes to whichever broker leads.

use super::super::refused::is_refused;
use super::super::{NODE, NOT_LEADER, PATIENCE, Trial, partitions};
use super::FORCED;
use anyhow::{Context, ensure};
use rustix::process::Signal;
use std::fs;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::tag::RequestTag;
use verbatim_tests::client::Client;
use verbatim_tests::exact::{EXACT, batch, order, transactional};
use verbatim_tests::host::Home;
use verbatim_tests::{announce, segments, wait_for};

/// Lines of the host's log at which it is killed: before each request, and after its response. The flag selects those of short runs.
const MOMENTS: [(&str, bool); 14] = [
    ("recording a promotion", false),
    ("a promotion has begun", true),
    ("last batches of a copy written", true),
    ("begins step=\"check producer ids\"", false),
    ("begins step=\"record release\"", false),
    ("ends step=\"record release\"", false),
    ("begins step=\"restore settings\"", false),
    (RESTORED, true),
    ("begins step=\"record settings\"", false),
    ("ends step=\"record settings\"", false),
    ("begins step=\"move partitions\"", false),
    ("ends step=\"move partitions\"", false),
    ("begins step=\"record end\"", false),
    ("ends step=\"record end\"", false),
];
/// The moment from which stock brokers accept writes without the host.
const RESTORED: &str = "ends step=\"restore settings\"";
/// The end of each copy. Only its first three offsets have batches.
const END: i64 = 10;
/// The leader epoch of the source.
const EPOCH: i32 = 7;

impl Trial {
    pub(super) fn interrupted_promotions_are_completed(&mut self) -> anyhow::Result<()> {
        let selected = MOMENTS.iter().filter(|(_, always)| *always || verbatim_tests::soak());
        let disks: &[bool] = if verbatim_tests::soak() { &[false, true] } else { &[false] };
        if !verbatim_tests::soak() {
            verbatim_tests::not_run(
                "kills at most steps of a promotion and lost disks, which `make soak` covers",
            );
        }
        for (round, (moment, _)) in selected.enumerate() {
            // Without a record, the end of the copy is lost with the disk.
            for loses_disk in disks.iter().filter(|loses_disk| round > 0 || !**loses_disk) {
                announce(&format!("killing the host at `{moment}`; its disk is lost: {loses_disk}"));
                let topic = format!("killed-{round}-{loses_disk}");
                self.is_completed_after_a_kill(&topic, moment, *loses_disk)
                    .with_context(|| (*moment).to_owned())?;
            }
        }
        self.a_paused_broker_delays_no_promotion()
    }

    /// Creates a copy that ends with an open transaction and a gap, and returns its batches.
    fn unfinished_copy(&self, topic: &str) -> anyhow::Result<Vec<u8>> {
        self.host.create_topic(topic, 1, &[EXACT, "retention.ms=-1"])?;
        let copied = [batch(0, EPOCH, &["a", "b"])?, transactional(2, EPOCH, 77)?].concat();
        self.write(topic, &RequestTag { end_to: Some(END), ..order((0, -1), (0, END), EPOCH) }, &copied)?;
        self.is_replicated((topic, 0), 0, &copied)?;
        Ok(copied)
    }

    fn is_completed_after_a_kill(
        &mut self,
        topic: &str,
        moment: &str,
        loses_disk: bool,
    ) -> anyhow::Result<()> {
        let copied = self.unfinished_copy(topic)?;
        let writer = Writer::start(self, topic);
        let known = self.home.log().len();
        let address = self.host.bootstrap();
        // The command outlives the host, and waits for its return.
        let promote = || {
            let topic = topic.to_owned();
            let address = address.clone();
            thread::spawn(move || {
                super::super::verbatim(
                    &[&["promote", &topic, "--bootstrap-server", &address], &FORCED[..]].concat(),
                )
            })
        };
        let mut promotion = promote();
        let began = Instant::now();
        while !self.host.log().get(known..).is_some_and(|new| new.contains(moment)) {
            ensure!(began.elapsed() < PATIENCE, "the host does not reach this step");
            if promotion.is_finished() {
                promotion = promote();
            }
            thread::sleep(Duration::from_micros(200));
        }
        self.host.signal(Signal::KILL)?;
        wait_for("end of the host", PATIENCE, || Ok((!self.host.is_running()).then_some(())))?;
        if self.home.log().get(known..).is_some_and(|new| new.contains(RESTORED)) {
            // The host must keep these records when it returns.
            writer.is_accepted()?;
        }
        if loses_disk {
            fs::remove_dir_all(self.home.data())?;
        }
        self.host = self.home.start()?;
        wait_for("promotion", PATIENCE, || Ok(self.promote(topic, &FORCED)?.status.success().then_some(())))?;
        self.continues(topic, &copied, &writer.stop()?)
    }

    fn a_paused_broker_delays_no_promotion(&mut self) -> anyhow::Result<()> {
        let copied = self.unfinished_copy("paused")?;
        let writer = Writer::start(self, "paused");
        self.kafka.freeze(3, true)?;
        wait_for("promotion", PATIENCE, || {
            Ok(self.promote("paused", &FORCED)?.status.success().then_some(()))
        })?;
        writer.is_accepted()?;
        let first = self.kafka.listener(1, "PLAINTEXT")?.to_string();
        is_refused(
            &self.kafka,
            &Home::new()?,
            &["--node-id=3", "--join", &first],
            "belongs to a registered Kafka broker",
        )?;
        self.kafka.freeze(3, false)?;
        let responses = writer.stop()?;
        let since_sealed = responses.iter().skip_while(|(code, _)| *code != NOT_LEADER);
        let is_permanent =
            |code: i16| code != 0 && !ErrorCode::from_number(code).is_some_and(ErrorCode::is_retriable);
        ensure!(
            !since_sealed.clone().any(|(code, _)| is_permanent(*code)) && since_sealed.count() > 0,
            "{responses:?}"
        );
        self.continues("paused", &copied, &responses)
    }

    /// Checks that three stock brokers have the copied batches, an empty one, a marker, and all acknowledged writes.
    fn continues(&self, topic: &str, copied: &[u8], responses: &[(i16, i64)]) -> anyhow::Result<()> {
        let log = wait_for("three equal replicas", PATIENCE, || {
            let is_moved = self
                .partitions(topic)?
                .iter()
                .all(|one| one.replica_nodes.len() == 3 && one.isr_nodes.len() == 3);
            let [one, two, three] =
                [1, 2, 3].map(|id| segments::log_bytes(&self.kafka.data_of(id), topic, 0).ok());
            Ok(if is_moved && one == two && one == three { one } else { None })
        })?;
        let added = segments::headers(log.strip_prefix(copied).context("the copied batches have changed")?)?;
        let [empty, marker, written @ ..] = added.as_slice() else { anyhow::bail!("{added:?}") };
        ensure!(
            (empty.base_offset, empty.next_offset(), empty.leader_epoch) == (3, Some(END), EPOCH),
            "{empty:?}"
        );
        ensure!(
            marker.attributes.is_control() && marker.base_offset == END && marker.leader_epoch > 250,
            "{marker:?}"
        );
        ensure!(written.iter().all(|one| !one.attributes.is_control()), "{written:?}");
        let acknowledged: Vec<i64> =
            responses.iter().filter(|(code, _)| *code == 0).map(|(_, offset)| *offset).collect();
        let is_kept = |offset: &i64| written.iter().any(|one| one.base_offset == *offset);
        ensure!(
            acknowledged.is_sorted_by(|one, next| one < next) && acknowledged.iter().all(is_kept),
            "{acknowledged:?}"
        );
        ensure!(
            self.leader_of(topic)?.epoch_end((topic, 0), EPOCH)? == (EPOCH, END),
            "consumers would detect a truncation"
        );
        Ok(())
    }
}

/// A client that writes to the leader of a partition, whatever it answers.
struct Writer {
    is_accepted: Arc<AtomicBool>,
    thread: JoinHandle<Vec<(i16, i64)>>,
}

impl Writer {
    fn start(trial: &Trial, topic: &str) -> Self {
        let is_accepted = Arc::new(AtomicBool::new(false));
        let brokers: Vec<_> =
            (1..).zip(trial.kafka.addresses()).chain([(NODE, trial.host.address())]).collect();
        let flag = Arc::downgrade(&is_accepted);
        let topic = topic.to_owned();
        let thread = thread::spawn(move || {
            let mut responses = Vec::new();
            while let Some(flag) = flag.upgrade() {
                let response = write(&brokers, &topic).ok();
                flag.fetch_or(response.is_some_and(|(code, _)| code == 0), Ordering::Relaxed);
                responses.extend(response);
                thread::sleep(Duration::from_millis(20));
            }
            responses
        });
        Self { is_accepted, thread }
    }

    /// Waits until another write is acknowledged.
    fn is_accepted(&self) -> anyhow::Result<()> {
        self.is_accepted.store(false, Ordering::Relaxed);
        wait_for("accepted write", PATIENCE, || Ok(self.is_accepted.load(Ordering::Relaxed).then_some(())))
    }

    /// Returns the error codes and offsets of all responses.
    fn stop(self) -> anyhow::Result<Vec<(i16, i64)>> {
        self.is_accepted()?;
        drop(self.is_accepted);
        self.thread.join().ok().context("the writer has failed")
    }
}

fn write(brokers: &[(i32, SocketAddr)], topic: &str) -> anyhow::Result<(i16, i64)> {
    let connect = |id| Client::connect(brokers.iter().find(|(node, _)| *node == id).context("no leader")?.1);
    let leader = partitions(&connect(1)?, topic)?.first().context("no partition")?.leader_id.0;
    let response = connect(leader)?.produce((topic, 0), None, &batch(0, -1, &["an ordinary value"])?)?;
    Ok((response.error_code, response.base_offset))
}
