//! Runs a sequence of operations by an operator and two writers on a disk that fails at the first operation,
//! then at the second, and so on. It fails either once or because it is full, until space is available again.
//! A failed step must return 56 with the cause and must change nothing. Repeating it must succeed without a
//! restart, unless the partition is offline. All acknowledged data must survive, also a power loss at the
//! end.

mod day;

use verbatim_test_disk::{Fault, Kind, Loss, SimDisk};

use crate::support::Host;
use day::{Day, Step};

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_operation_is_refused_and_succeeds_later() {
    let faults = [Fault::Full, Fault::Fail, Fault::Tear, Fault::Late];
    let (first, stride) = sweep();
    for round in if stride == 1 { 0..faults.len() } else { 0..1 } {
        for (index, operation) in (usize::try_from(first).unwrap() + round..)
            .zip((first % stride..).step_by(usize::try_from(stride).unwrap()))
        {
            let fault = faults[index % faults.len()];
            let hint = format!("{fault:?} at operation {operation}");
            if !run(operation, &hint, |disk| disk.set_fault(operation, fault)).await.reached {
                assert!(operation > 200, "only {operation} operations");
                break;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_succeed_again_when_a_full_disk_has_space() {
    let (first, stride) = sweep();
    for operation in (first % stride..).step_by(usize::try_from(stride).unwrap()) {
        let ran = run(operation, &format!("full from operation {operation} on"), |disk| {
            let from = disk.operations() + operation;
            disk.set_rule(move |operation| {
                let grows = matches!(operation.kind, Kind::Create | Kind::Write | Kind::CreateFolder);
                (grows && operation.number >= from).then_some(Fault::Full)
            });
        })
        .await;
        assert!(!ran.restarted, "a full disk must not take a partition offline, operation {operation}");
        if !ran.reached {
            assert!(operation > 200, "only {operation} operations");
            break;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_started_on_a_full_disk_recovers_when_space_is_available() {
    let disk = SimDisk::new(0);
    let host = Host::on(disk.process()).await;
    let mut day = Day::default();
    for step in Step::ALL.into_iter().take_while(|step| *step != Step::DeletePlain) {
        assert_eq!(day.take(&host, step).await.0, 0, "{step:?}");
        day.taken(step);
    }
    disk.power_loss(Loss::Everything);
    disk.set_rule(|operation| matches!(operation.kind, Kind::Create | Kind::Write).then_some(Fault::Full));
    let host = host.crash(disk.process()).await;
    for name in ["plain", "copy"] {
        assert!(host.metadata(name).await.partitions.iter().all(|partition| partition.error_code == 5));
        let response = host.produce(name, &crate::support::batch(0, 0, &["lost"]), None).await;
        let text = response.error_message.unwrap_or_default().to_string();
        assert!(response.error_code == 56 && text.contains("no space left on the disk"), "{text}");
    }
    disk.clear_faults();
    let host = host.restart().await;
    day.check(&host, "after a start with room").await;
    assert!(host.metadata("plain").await.partitions.iter().all(|partition| partition.error_code == 0));
}

/// Returns the first operation to fail and the interval between tested operations. Long runs test all of
/// them.
fn sweep() -> (u64, u64) {
    let seed = verbatim_fakes::seed();
    if std::env::var_os("VERBATIM_SOAK").is_some() { (0, 1) } else { (seed % 1_000, 5) }
}

/// The result of a run.
#[derive(Clone, Copy, Debug)]
struct Ran {
    /// Whether the run was long enough to reach the failure.
    reached: bool,
    /// Whether the host had to be restarted.
    restarted: bool,
}

/// Runs all steps on a disk that `fail` configures.
async fn run(operation: u64, hint: &str, fail: impl FnOnce(&SimDisk)) -> Ran {
    let disk = SimDisk::new(operation);
    let mut host = Host::on(disk.process()).await;
    let mut day = Day::default();
    let mut failed = false;
    let mut restarted = false;
    let from = disk.operations() + operation;
    fail(&disk);
    for step in Step::ALL {
        let mut response = day.take(&host, step).await;
        if response.0 != 0 {
            assert!(!failed, "{hint}: {step:?} fails too, {response:?}");
            failed = true;
            check_refusal(step, &response, hint);
            day.check(&host, hint).await;
            disk.clear_faults();
            response = day.take(&host, step).await;
            if response.0 == 56 && response.1.contains("offline") {
                host = host.restart().await;
                restarted = true;
                response = day.take(&host, step).await;
            }
        }
        assert_eq!(response.0, 0, "{hint}: {step:?}, {response:?}");
        day.taken(step);
        day.check(&host, hint).await;
    }
    let reached = disk.operations() > from;
    disk.power_loss(Loss::Everything);
    let host = host.crash(disk.process()).await;
    day.check(&host, hint).await;
    Ran { reached, restarted }
}

fn check_refusal(step: Step, (code, text): &(i16, String), hint: &str) {
    assert_eq!(*code, 56, "{hint}: {step:?}, {text}");
    let named = ["no space left on the disk", "the disk fails"].iter().any(|cause| text.contains(cause));
    assert!(named || step == Step::TakeProducerId, "{hint}: {step:?}, {text}");
}
