//! The time limit of a call, measured as processor time of its own thread.
//!
//! The limit grows with the input: with its bytes, including the topic's settings, and with its records, because
//! many small records cost more than their bytes suggest. Records count only as far as the number of bytes passed
//! to the module could contain them.
//!
//! A ticker raises the engine's epoch every millisecond while calls run. A call that sees a tick compares its
//! thread's clock with its budget. A call therefore does not lose budget while a busy machine runs other
//! threads, and a call that sees no tick has no overhead.

use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

use crate::stage::HandedOver;

/// The minimum budget of every call.
const BASE: Duration = Duration::from_millis(2);
/// The additional budget for each [`PIECE_LEN`] bytes passed to the module.
///
/// A header of a record has at least two bytes, which makes 244 ns per header.
const PER_PIECE: Duration = Duration::from_millis(4);
const PIECE_LEN: u64 = 32 << 10;
/// The default budget for each record passed to an admission module.
const PER_RECORD: Duration = Duration::from_nanos(200);
/// The default budget for each record passed to a rule, which may run in an interpreter.
const PER_RECORD_OF_RULE: Duration = Duration::from_millis(1);
/// The default for both if this crate is not optimized, because the host's share of each call is then far larger.
const PER_RECORD_UNOPTIMIZED: Duration = Duration::from_millis(5);
/// The number of records whose budget every call gets in advance, for its start and for garbage collection.
const BASE_RECORDS: u32 = 200;
/// The number of records whose budget a call gets for each piece, because a large record takes longer.
const PIECE_RECORDS: u32 = 100;
/// The number of records whose budget no call exceeds.
const CEILING_RECORDS: u32 = 10_000;
/// The minimum length of a record: its length and six fields of one byte each.
const MIN_RECORD_LEN: u64 = 7;

/// The number of intervals between ticks that a call is not charged for: its longest ones. When a hypervisor stalls the
/// processor, which can last 100 ms, the thread's clock runs on. Without stalls, each interval gains a module one millisecond.
const STALLS: usize = 3;

/// The lowest ceiling, which is the budget of a call with the largest input.
const MIN_CEILING: Duration = Duration::from_secs(2);
/// The elapsed time of a call is limited to this multiple of the ceiling, for callbacks that block. It is generous, because a
/// busy machine delays a call without the module's fault.
const WALL_FACTOR: u32 = 5;

/// The maximum time per call that the host's own work for a module, such as compression, is not charged to
/// the module. The limit exists because the thread also serves other partitions.
const MAX_PAUSED: Duration = Duration::from_secs(4);

/// The time that a module may use for each record. The other limits grow with it, so that an operator has one number to
/// raise.
#[derive(Clone, Copy, Debug)]
pub(super) struct Allowance(Duration);

impl Default for Allowance {
    fn default() -> Self {
        Self(PER_RECORD)
    }
}

impl Allowance {
    pub(super) fn of_admission(chosen: Option<Duration>) -> Self {
        Self::new(chosen, PER_RECORD)
    }

    pub(super) fn of_rule(chosen: Option<Duration>) -> Self {
        Self::new(chosen, PER_RECORD_OF_RULE)
    }

    fn new(chosen: Option<Duration>, optimized: Duration) -> Self {
        Self(chosen.unwrap_or(if cfg!(debug_assertions) { PER_RECORD_UNOPTIMIZED } else { optimized }))
    }

    /// Returns the budget of a call that received this many bytes and records.
    fn budget(self, handed_over: u64, records: u64) -> Duration {
        let times = |number: u64| u32::try_from(number).unwrap_or(u32::MAX);
        let base = BASE.max(self.0.saturating_mul(BASE_RECORDS));
        let for_bytes = PER_PIECE
            .max(self.0.saturating_mul(PIECE_RECORDS))
            .saturating_mul(times(handed_over / PIECE_LEN));
        let sum = base.saturating_add(for_bytes).saturating_add(self.0.saturating_mul(times(records)));
        sum.min(self.ceiling())
    }

    fn ceiling(self) -> Duration {
        MIN_CEILING.max(self.0.saturating_mul(CEILING_RECORDS))
    }

    fn wall(self) -> Duration {
        self.ceiling().saturating_mul(WALL_FACTOR)
    }
}

/// The deadline of one call.
#[derive(Debug, Default)]
pub(super) struct Deadline {
    allowance: Allowance,
    paused: Duration,
    handed_over: u64,
    /// The number of records in the batches, according to their headers.
    records: u64,
    /// Both clocks at the first tick, which comes within a millisecond of the start of the call.
    begun: Option<(Duration, Instant)>,
    meter: Meter,
    missed: Option<Duration>,
}

/// Separates the time that a call is charged for from possible stalls.
#[derive(Debug, Default)]
struct Meter {
    /// The processor time at the last tick.
    used: Duration,
    longest_intervals: [Duration; STALLS],
}

impl Meter {
    /// Takes the processor time that the call has used until this tick, and returns the part that counts.
    fn charge(&mut self, used: Duration) -> Duration {
        let interval = used.saturating_sub(std::mem::replace(&mut self.used, used));
        if let Some(shortest) = self.longest_intervals.iter_mut().min() {
            *shortest = interval.max(*shortest);
        }
        self.longest_intervals.into_iter().fold(used, Duration::saturating_sub)
    }
}

/// Both clocks at the start of work that is not charged to the module.
#[derive(Debug)]
pub(super) struct Pause(Duration, Instant);

impl Pause {
    pub(super) fn begin() -> Self {
        Self(thread_time(), Instant::now())
    }
}

impl Deadline {
    pub(super) fn new(allowance: Allowance) -> Self {
        Self { allowance, ..Self::default() }
    }

    /// Ends a pause. The time since `pause` is not charged to the module, up to [`MAX_PAUSED`] per call.
    /// Before the first tick there is nothing to charge.
    pub(super) fn end(&mut self, pause: Pause) {
        let processor = thread_time().saturating_sub(pause.0);
        let wall = pause.1.elapsed();
        self.paused = self.paused.saturating_add(wall);
        if self.paused > MAX_PAUSED {
            return;
        }
        if let Some((processor_begun, wall_begun)) = &mut self.begun {
            *processor_begun = processor_begun.saturating_add(processor);
            *wall_begun = wall_begun.checked_add(wall).unwrap_or(*wall_begun);
        }
    }

    /// Starts a call with this number of input bytes. The batch headers state this number of records.
    pub(super) fn begin(&mut self, handed_over: u64, records: u64) {
        *self = Self { handed_over, records, ..Self::new(self.allowance) };
    }

    /// Handles a tick. Returns false if the time is up.
    pub(super) fn tick(&mut self, more: HandedOver) -> bool {
        let processor = thread_time();
        let wall = Instant::now();
        let (processor_begun, wall_begun) = *self.begun.get_or_insert((processor, wall));
        let bytes = self.handed_over.saturating_add(more.records).saturating_add(more.settings);
        let budget = self.allowance.budget(bytes, self.records.min(more.records / MIN_RECORD_LEN));
        let used = processor.saturating_sub(processor_begun);
        let within = self.meter.charge(used) <= budget
            && wall.saturating_duration_since(wall_begun) <= self.allowance.wall()
            && crate::fuse::holds(used);
        if !within {
            self.missed = Some(budget);
        }
        within
    }

    /// Returns the budget if it was exceeded.
    pub(super) fn missed(&self) -> Option<Duration> {
        self.missed
    }
}

/// Returns the processor time of the calling thread.
fn thread_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    Duration::new(seconds, u32::try_from(time.tv_nsec).unwrap_or(0))
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    fn read(records: u64) -> HandedOver {
        HandedOver { records, settings: 0 }
    }

    fn spin(millis: u64) {
        let until = thread_time() + Duration::from_millis(millis);
        while thread_time() < until {}
    }

    /// Returns the budget that the call misses within 100 ms of work, long before the limit of elapsed time.
    fn missed(deadline: &mut Deadline, more: HandedOver) -> Duration {
        (0..100).take_while(|_| deadline.tick(more)).for_each(|_| spin(1));
        deadline.missed().unwrap()
    }

    /// Returns true if a call goes on after this step was repeated too often to pass for stalls.
    fn survives(deadline: &mut Deadline, step: impl Fn(&mut Deadline)) -> bool {
        deadline.tick(read(0))
            && (0..=STALLS).all(|_| {
                step(deadline);
                deadline.tick(read(0))
            })
    }

    /// Returns the milliseconds that are charged after each of these intervals.
    fn charged<const N: usize>(intervals_ms: [u64; N]) -> [u128; N] {
        let mut meter = Meter::default();
        intervals_ms.map(|interval| meter.charge(meter.used + Duration::from_millis(interval)).as_millis())
    }

    #[test]
    fn only_the_longest_intervals_are_free() {
        assert_eq!(charged([1, 1, 1, 1, 1, 1]), [0, 0, 0, 1, 2, 3]);
        assert_eq!(charged([1, 1, 1, 96, 1, 40, 1, 100, 1]), [0, 0, 0, 1, 2, 3, 4, 5, 6]);
        assert_eq!(charged([30, 50, 40, 60, 20]), [0, 0, 0, 30, 50], "a module with slow steps is ended");
    }

    #[test]
    fn a_call_goes_on_after_a_stall() {
        let mut deadline = Deadline::default();
        deadline.begin(12 * PIECE_LEN, 0);
        for millis in [1, 1, 100, 1, 1, 1, 1, 1] {
            assert!(deadline.tick(read(0)));
            spin(millis);
        }
        assert_eq!(missed(&mut deadline, read(0)), Duration::from_millis(50));
    }

    #[test]
    fn the_budget_grows_with_bytes_and_records() {
        let budget = |bytes, records| Allowance::default().budget(bytes, records);
        assert_eq!(budget(0, 0), Duration::from_millis(2));
        assert_eq!(budget((32 << 10) - 1, 0), Duration::from_millis(2));
        assert_eq!(budget(8 << 20, 0), Duration::from_millis(1026));
        assert_eq!(budget(70_000, 10_000), Duration::from_millis(12));
        assert_eq!([budget(64 << 20, 0), budget(u64::MAX, 0), budget(0, u64::MAX)], [MIN_CEILING; 3]);
    }

    #[test]
    fn all_limits_grow_with_the_time_per_record() {
        let allowance = Allowance::of_rule(Some(Duration::from_millis(3)));
        assert_eq!(allowance.budget(PIECE_LEN, 100), Duration::from_millis(1_200));
        assert_eq!([allowance.ceiling(), allowance.wall()], [30, 150].map(Duration::from_secs));
        assert_eq!(Allowance::of_admission(Some(Duration::MAX)).budget(0, 2), Duration::MAX);
    }

    #[test]
    fn the_budget_grows_as_records_are_passed_to_the_module() {
        let missed = |records, bytes| missed(&mut Deadline { records, ..Deadline::default() }, read(bytes));
        assert_eq!(missed(1000, 0), BASE);
        assert_eq!(missed(1000, 700), BASE + Duration::from_micros(20), "of 100 records at the most");
        assert_eq!(missed(1000, 30_000), BASE + Duration::from_micros(200));
    }

    #[test]
    fn waiting_too_long_is_too_long() {
        let waited = |millis| {
            let begun = (thread_time(), Instant::now().checked_sub(Duration::from_millis(millis)).unwrap());
            Deadline { begun: Some(begun), ..Deadline::default() }
        };
        assert!(waited(5_000).tick(read(0)), "a busy machine delays a call beyond the ceiling");
        assert!(!waited(10_001).tick(read(0)));
        assert!(!waited(10_001).tick(read(64 << 20)), "whatever was handed over");
    }

    #[test]
    fn processor_time_counts_and_waiting_does_not() {
        let mut deadline = Deadline::default();
        assert!(survives(&mut deadline, |_| std::thread::sleep(Duration::from_millis(5))));
        assert!(!survives(&mut deadline, |_| spin(5)));
        assert_eq!(deadline.missed(), Some(BASE));
        assert!(deadline.tick(read(64 << 20)), "what was handed over meanwhile counts");
        deadline.begin(0, 0);
        assert_eq!(deadline.missed(), None);
    }

    #[test]
    fn pauses_do_not_count_up_to_their_limit() {
        let pause = |deadline: &mut Deadline| {
            let pause = Pause::begin();
            spin(5);
            deadline.end(pause);
        };
        assert!(survives(&mut Deadline::default(), pause));
        assert!(!survives(&mut Deadline { paused: MAX_PAUSED, ..Deadline::default() }, pause));
    }

    #[test]
    fn a_fuse_interrupts_only_the_call_that_has_it() {
        let mut deadline = Deadline::new(Allowance::of_rule(Some(Duration::from_millis(100))));
        assert_eq!(crate::fuse::briefly(|| while deadline.tick(HandedOver::default()) {}), None);
        assert!(deadline.tick(HandedOver::default()), "the budget was not used up");
    }
}
