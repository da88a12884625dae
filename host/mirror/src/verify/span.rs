//! Determines the comparable part of two logs, and the differences that their bounds reveal.

use super::report::{Both, Bounds, Difference, Range};
use crate::identity::Side;

/// The first requested offset, and that after the last one.
type RequestedRange = (Option<i64>, Option<i64>);

/// The common part of two logs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Span {
    pub(super) range: Range,
    /// True if both logs end with the range.
    pub(super) to_the_end: bool,
    /// The number of offsets that the target lacks at its end.
    pub(super) behind: i64,
    /// The transaction that is open at the end of the range, and the one that keeps a direct copy behind.
    pub(super) unstable: Option<String>,
    pub(super) held_back: Option<String>,
    pub(super) differences: Vec<Difference>,
    pub(super) notes: Vec<String>,
}

impl Span {
    /// Determines the common part of these logs within the requested offsets.
    ///
    /// # Errors
    /// The reason why there is nothing to compare although a log has data.
    pub(super) fn of(bounds: Both<Bounds>, asked: RequestedRange) -> Result<Self, String> {
        let low = |offset: i64| asked.0.map_or(offset, |from| offset.max(from));
        let high = |offset: i64| asked.1.map_or(offset, |to| offset.min(to));
        let Both { source: s, target: t } = bounds;
        let s_start = low(s.start);
        let t_start = low(t.start);
        let s_end = high(s.end).max(s_start);
        let t_end = high(t.end).max(t_start);
        let from = s_start.max(t_start);
        let mut span = Self {
            range: Range { from, to: s_end.min(t_end).max(from) },
            to_the_end: s.end == t.end && high(s.end) == s.end,
            behind: 0,
            unstable: None,
            held_back: None,
            differences: Vec::new(),
            notes: Vec::new(),
        };
        let is_empty = t.start == t.end;
        if t_end < s_start && !is_empty {
            return Err(format!(
                "there is no common offset: the source begins at {}, the target ends at {}",
                s.start, t.end
            ));
        }
        if t_start > s_start {
            let what = format!("the target begins at offset {}, the source at {}", t.start, s.start);
            span.differences.push(Difference::new(s_start, what));
        } else if s_start > t_start && !is_empty {
            span.notes.push(format!(
                "the source begins at offset {}, and the target still has the deleted data from {} on, which \
                 is not compared",
                s.start, t.start
            ));
        }
        if t_end > s_end {
            let what =
                format!("the target ends at offset {}, beyond the source, which ends at {}", t.end, s.end);
            span.differences.push(Difference::new(s_end, what));
        } else {
            span.behind = s_end.saturating_sub(t_end.max(s_start));
            // No data was copied that the source has since deleted, so only the end of the target is behind.
            if s_end > t_end && span.behind == 0 {
                span.behind = s_end.saturating_sub(t_end);
            }
        }
        let is_nothing = span.range.from == span.range.to && span.behind == 0 && span.differences.is_empty();
        if is_nothing && (s.start < s.end || t.start < t.end) {
            return Err(format!(
                "there is nothing to compare: the source contains offsets {} to {}, the target {} to {}{}",
                s.start,
                s.end,
                t.start,
                t.end,
                asked_text(asked)
            ));
        }
        Ok(span)
    }

    /// Omits the offsets that consumers cannot read yet at `read_committed`.
    pub(super) fn stable(mut self, bounds: Both<Bounds>) -> Self {
        for side in [Side::Source, Side::Target] {
            let Bounds { end, last_stable_offset, .. } = *bounds.of(side);
            let open = || format!("a transaction is open at the {side} from offset {last_stable_offset} on");
            if last_stable_offset < self.range.to {
                self.range.to = last_stable_offset.max(self.range.from);
                self.unstable = Some(format!("{}: compare again once it has ended", open()));
            } else if side == Side::Source && last_stable_offset < end {
                self.held_back = Some(open());
            }
        }
        self
    }
}

fn asked_text(asked: RequestedRange) -> String {
    let from = asked.0.map(|from| format!(", from-offset=`{from}`"));
    let to = asked.1.map(|to| format!(", to-offset=`{to}`"));
    [from, to].into_iter().flatten().collect()
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn span(
        source: (i64, i64),
        target: (i64, i64),
        asked: (Option<i64>, Option<i64>),
    ) -> Result<Span, String> {
        let log = |(start, end)| Bounds { start, end, last_stable_offset: end };
        Span::of(Both { source: log(source), target: log(target) }, asked)
    }

    #[test]
    fn the_common_part_and_the_differences_of_the_ends() {
        let all = (None, None);
        let tell = |source, target, asked| {
            let span = span(source, target, asked).unwrap();
            let offsets: Vec<_> = span.differences.iter().filter_map(|one| one.offset).collect();
            (span.range.from, span.range.to, span.behind, offsets, span.notes.len(), span.to_the_end)
        };
        assert_eq!(tell((0, 10), (0, 10), all), (0, 10, 0, vec![], 0, true));
        assert_eq!(tell((0, 10), (0, 7), all), (0, 7, 3, vec![], 0, false));
        assert_eq!(tell((0, 10), (0, 12), all), (0, 10, 0, vec![10], 0, false));
        assert_eq!(tell((0, 10), (4, 10), all), (4, 10, 0, vec![0], 0, true));
        assert_eq!(tell((4, 10), (0, 10), all), (4, 10, 0, vec![], 1, true));
        assert_eq!(tell((5, 10), (0, 0), all), (5, 5, 5, vec![], 0, false));
        assert_eq!(tell((10, 10), (0, 0), all), (10, 10, 10, vec![], 0, false));
        assert_eq!(tell((0, 0), (0, 0), all), (0, 0, 0, vec![], 0, true));
        assert_eq!(tell((0, 10), (4, 12), (Some(5), Some(8))), (5, 8, 0, vec![], 0, false));
        assert_eq!(tell((0, 10), (0, 7), (None, Some(7))), (0, 7, 0, vec![], 0, false));
        assert_eq!(tell((0, 10), (0, 7), (Some(8), None)), (8, 8, 2, vec![], 0, false));
        assert!(span((8, 10), (0, 5), all).is_err());
    }

    #[test]
    fn logs_without_common_offsets_are_not_equal() {
        for (source, target, asked) in [
            ((0, 10), (0, 10), (Some(20), None)),
            ((0, 10), (0, 10), (Some(10), None)),
            ((5, 10), (5, 10), (None, Some(5))),
            ((0, 10), (0, 7), (Some(20), None)),
            ((10, 10), (0, 10), (None, None)),
        ] {
            let why = span(source, target, asked).unwrap_err();
            assert!(why.contains("nothing to compare"), "{source:?} {target:?} {asked:?}: {why}");
        }
    }
}
