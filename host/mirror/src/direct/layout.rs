//! The announcement of a chain in a checkpoint, against which its batches can be checked without the source.

use serde::{Deserialize, Serialize};
use verbatim_batch::Header;

/// The offsets that a chain is about to use: for each append, the number of its records and that of the markers after it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Layout(pub(crate) Vec<(u32, u32)>);

impl Layout {
    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns true if a batch has other offsets than its kind has in a chain that begins at `start`.
    pub(crate) fn contradicts(&self, start: i64, batch: &Header) -> bool {
        let mut link_start = start;
        for &(records, markers) in &self.0 {
            let gap_start = link_start.saturating_add(records.into());
            let link_end = gap_start.saturating_add(markers.into());
            if (link_start..link_end).contains(&batch.base_offset) {
                return match batch.attributes.is_control() {
                    true => batch.base_offset < gap_start,
                    false => batch.next_offset().is_none_or(|end| end > gap_start),
                };
            }
            link_start = link_end;
        }
        false
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use verbatim_batch::{BatchBuilder, NewRecord};

    use super::*;

    #[test]
    fn a_layout_shows_records_in_gaps_and_markers_in_place_of_records() {
        let layout = Layout(vec![(2, 1), (1, 2), (1, 0)]);
        let batch = |offset, records| {
            let batch =
                (0..records).fold(BatchBuilder::new(offset), |all, one| all.record(NewRecord::new(one, 1)));
            Header::read(&batch.build().unwrap()).unwrap()
        };
        let records = |offset, count| layout.contradicts(10, &batch(offset, count));
        assert_eq!([records(10, 2), records(13, 1), records(16, 1), records(17, 5)], [false; 4]);
        assert_eq!([records(11, 2), records(12, 1), records(15, 1)], [true; 3]);
        let marker = |offset| {
            let header = batch(offset, 1);
            layout.contradicts(10, &Header { attributes: header.attributes.with_control(true), ..header })
        };
        assert_eq!([12, 14, 15, 17].map(marker), [false; 4]);
        assert_eq!([10, 11, 13, 16].map(marker), [true; 4]);
    }
}
