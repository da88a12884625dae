//! Random choices that are read from a sequence of numbers.

/// Enough numbers for a log and some requests.
const CHOICES_LEN: usize = 600;

/// Returns the numbers of a case, generated from the seed and the case's number (SplitMix64).
#[must_use]
pub fn numbers(seed: u64, case: u64) -> Vec<u16> {
    let mut state = seed ^ case.wrapping_mul(0xd134_2543_de82_ef95);
    let mut next = || {
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        // The upper bits are more random, and sixteen of them fit.
        u16::try_from((mixed ^ (mixed >> 31)) >> 48).unwrap_or(0)
    };
    (0..CHOICES_LEN).map(|_| next()).collect()
}

/// A sequence of numbers. After its end, every choice is the first one.
#[derive(Debug)]
pub struct Choices<'a> {
    numbers: std::slice::Iter<'a, u16>,
}

impl<'a> Choices<'a> {
    /// Creates a sequence with these numbers.
    #[must_use]
    pub fn new(numbers: &'a [u16]) -> Self {
        Self { numbers: numbers.iter() }
    }

    /// Returns one of `count` choices. 0 is the simplest one.
    pub fn below(&mut self, count: u16) -> u16 {
        self.numbers.next().and_then(|number| number.checked_rem(count)).unwrap_or(0)
    }

    /// Returns true once in `times` on average.
    pub fn rarely(&mut self, times: u16) -> bool {
        self.below(times).saturating_add(1) == times
    }

    /// Returns one of these values. The first one is the simplest. Returns the type's default if there are
    /// none.
    pub fn one<T: Copy + Default>(&mut self, of: &[T]) -> T {
        let index = self.below(u16::try_from(of.len()).unwrap_or(u16::MAX));
        of.get(usize::from(index)).copied().unwrap_or_default()
    }

    /// Returns the usual value, or once in `times` one of the unusual ones.
    pub fn mostly<T: Copy + Default>(&mut self, usual: T, times: u16, odd: &[T]) -> T {
        if self.rarely(times) { self.one(odd) } else { usual }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_repeats_its_numbers_and_cases_differ() {
        assert_eq!(numbers(7, 1), numbers(7, 1));
        assert_ne!(numbers(7, 1), numbers(7, 2));
        assert_ne!(numbers(7, 1), numbers(8, 1));
    }

    #[test]
    fn after_the_end_every_choice_is_the_first() {
        let mut choices = Choices::new(&[5]);
        assert_eq!((choices.below(3), choices.below(3), choices.rarely(2)), (2, 0, false));
        assert_eq!((choices.one(&[4, 9]), choices.mostly(1, 2, &[3])), (4, 1));
        assert_eq!((choices.one::<i64>(&[]), choices.below(0)), (0, 0));
    }
}
