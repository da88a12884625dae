//! The part of an inventory that a mirror leaves with a copy, in the config
//! [`REPORT`](verbatim_protocol::topic_properties::REPORT). A promotion does not see the source, and a verification does not
//! see the mirror's options.

use super::{Inventory, Item};

/// The maximum size of a report in bytes. Hosts store it with the topic.
const BYTES_MAX: usize = 8_000;
/// The maximum number of characters of a reason.
const REASON_CHARS_MAX: usize = 400;

impl Inventory {
    /// Reads the report of a copy. Returns `None` if the text is no report.
    pub fn from_report(text: &str) -> Option<Self> {
        if text.is_empty() {
            return Some(Self::default());
        }
        serde_json::from_str(text).ok().map(|items| Self { items })
    }

    /// Returns the report with these items, or with the worst of them. It is empty if there are none.
    pub(crate) fn report(mut items: Vec<Item>) -> String {
        items.sort_by(|one, other| (other.state, &one.name).cmp(&(one.state, &other.name)));
        let mut bytes = 0_usize;
        let written = items.into_iter().filter_map(|item| {
            let reason = item.reason.map(|reason| reason.chars().take(REASON_CHARS_MAX).collect());
            // A time would change the report at each check.
            let text = serde_json::to_string(&Item { reason, confirmed_ms: None, ..item }).ok()?;
            bytes = bytes.saturating_add(text.len());
            (bytes <= BYTES_MAX).then_some(text)
        });
        let written: Vec<String> = written.collect();
        if written.is_empty() { String::new() } else { format!("[{}]", written.join(",")) }
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::super::{Kind, State};
    use super::*;

    #[test]
    fn a_report_is_bounded_and_keeps_the_worst_items() {
        let different = |number: i32| {
            Item::new(Kind::Setting, number.to_string(), State::Different).because("ü".repeat(9_000))
        };
        let failed = Item::new(Kind::Partition, "a-0", State::Failed).because("lost");
        let report = Inventory::report((0..100).map(different).chain([failed]).collect());
        assert!(report.len() < 2 * BYTES_MAX);
        let read = Inventory::from_report(&report).unwrap();
        assert_eq!(
            read.missing().map(ToString::to_string).collect::<Vec<_>>(),
            ["partition a-0 is failed: lost"]
        );
        assert_eq!(Inventory::from_report(&Inventory::report(Vec::new())), Some(Inventory::default()));
        assert_eq!(Inventory::from_report("[{"), None);
    }
}
