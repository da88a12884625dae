//! Limits the memory of a response. Descriptions of topics, groups and configs can be much longer than the
//! request, so their size is added up before they are created. The elements that a response repeats from its
//! request are counted with the request.

use crate::host::Host;

/// The maximum memory of an element in a response, including its encoded form but not its texts.
const ELEMENT_BYTES: usize = 256;

/// The error for a response that would exceed its memory limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the response would exceed in_flight_bytes_per_connection_max, {limit} bytes: request less \
     at a time, or raise the limit"
)]
pub(super) struct TooLarge {
    limit: usize,
}

/// The remaining memory for a response, in bytes.
#[derive(Debug)]
pub(super) struct Size {
    limit: usize,
    left: usize,
}

impl Size {
    /// Creates the full budget for a response.
    pub(super) fn new(host: &Host) -> Self {
        Self::of(host.config.limits.in_flight_bytes_per_connection_max)
    }

    fn of(limit: usize) -> Self {
        Self { limit, left: limit }
    }

    /// Subtracts the memory for elements and their texts. Texts count twice because they are copied when the
    /// response is encoded.
    ///
    /// # Errors
    /// Returns [`TooLarge`] if the budget is exceeded. It remains unchanged then.
    pub(super) fn add(&mut self, elements: usize, text_bytes: usize) -> Result<(), TooLarge> {
        let bytes = elements.saturating_mul(ELEMENT_BYTES).saturating_add(text_bytes.saturating_mul(2));
        let left = self.left.checked_sub(bytes).ok_or(TooLarge { limit: self.limit })?;
        self.left = left;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_beyond_the_budget_are_not_counted() {
        let mut size = Size::of(1_000);
        assert_eq!(size.add(2, 100), Ok(()));
        assert_eq!(size.add(1, 17), Err(TooLarge { limit: 1_000 }));
        assert_eq!(size.add(1, 16), Ok(()));
        assert_eq!(size.add(0, 1), Err(TooLarge { limit: 1_000 }));
        assert_eq!(size.add(usize::MAX, usize::MAX), Err(TooLarge { limit: 1_000 }));
    }
}
