//! Counters and histograms of atomic numbers.

use std::sync::atomic::{AtomicU64, Ordering};

/// A number that only increases.
pub(crate) trait Cell: Default {
    /// Adds to the number. Wraps around after 2^64.
    fn add(&self, more: u64);

    /// Returns the number.
    fn get(&self) -> u64;
}

/// A counter that any thread may write.
#[derive(Debug, Default)]
pub(crate) struct Count(AtomicU64);

impl Cell for Count {
    fn add(&self, more: u64) {
        self.0.fetch_add(more, Ordering::Relaxed);
    }

    fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// A counter with a single writing thread, which makes it as cheap as a plain number. Any thread may read it.
#[derive(Debug, Default)]
pub(crate) struct Own(AtomicU64);

impl Cell for Own {
    fn add(&self, more: u64) {
        self.0.store(self.get().wrapping_add(more), Ordering::Relaxed);
    }

    fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Counts values in `N` buckets and above them. Values are integers, such as nanoseconds or numbers of items.
#[derive(Debug)]
pub(crate) struct Histogram<C, const N: usize> {
    bounds: &'static [u64; N],
    buckets: [C; N],
    beyond: C,
    sum: C,
}

/// The content of one or several histograms with the same bounds at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Sums<const N: usize> {
    /// The upper bound of each bucket and the number of its values.
    pub(crate) buckets: [(u64, u64); N],
    /// The number of values above the last bound.
    pub(crate) beyond: u64,
    /// The sum of all values.
    pub(crate) sum: u64,
}

impl<C: Cell, const N: usize> Histogram<C, N> {
    /// Creates an empty histogram. The bounds must be in ascending order, and each belongs to its bucket.
    pub(crate) fn new(bounds: &'static [u64; N]) -> Self {
        let buckets = std::array::from_fn(|_| C::default());
        Self { bounds, buckets, beyond: C::default(), sum: C::default() }
    }

    /// Records a value.
    pub(crate) fn record(&self, value: u64) {
        let index = self.bounds.partition_point(|bound| *bound < value);
        self.buckets.get(index).unwrap_or(&self.beyond).add(1);
        self.sum.add(value);
    }

    /// Returns the current content. A concurrently recorded value may be partly missing.
    pub(crate) fn sums(&self) -> Sums<N> {
        let mut counts = self.bounds.iter().zip(&self.buckets).map(|(bound, count)| (*bound, count.get()));
        let buckets = std::array::from_fn(|_| counts.next().unwrap_or_default());
        Sums { buckets, beyond: self.beyond.get(), sum: self.sum.get() }
    }
}

impl<const N: usize> Sums<N> {
    /// Creates an empty result with these bounds.
    pub(crate) fn empty(bounds: &'static [u64; N]) -> Self {
        Self { buckets: bounds.map(|bound| (bound, 0)), beyond: 0, sum: 0 }
    }

    /// Returns the sum of two results.
    pub(crate) fn and(mut self, other: &Self) -> Self {
        for ((_, count), (_, more)) in self.buckets.iter_mut().zip(&other.buckets) {
            *count = count.wrapping_add(*more);
        }
        self.beyond = self.beyond.wrapping_add(other.beyond);
        self.sum = self.sum.wrapping_add(other.sum);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOUNDS: [u64; 3] = [1, 10, 100];

    #[test]
    fn a_bound_belongs_to_its_bucket_and_histograms_add_up() {
        let one = Histogram::<Own, 3>::new(&BOUNDS);
        let other = Histogram::<Own, 3>::new(&BOUNDS);
        for value in [0, 1, 2, 10, 11, 100, 101, 5_000] {
            one.record(value);
        }
        other.record(7);
        let sums = Sums::empty(&BOUNDS).and(&one.sums()).and(&other.sums());
        assert_eq!(sums.buckets, [(1, 2), (10, 3), (100, 2)]);
        assert_eq!((sums.beyond, sums.sum), (2, 5_232));
    }

    #[test]
    fn concurrent_updates_are_all_counted() {
        let shared = Histogram::<Count, 3>::new(&BOUNDS);
        std::thread::scope(|scope| {
            for value in 0..4 {
                let shared = &shared;
                scope.spawn(move || (0..1_000).for_each(|_| shared.record(value)));
            }
        });
        assert_eq!((shared.sums().buckets, shared.sums().sum), ([(1, 2_000), (10, 2_000), (100, 0)], 6_000));
    }
}
