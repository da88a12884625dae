//! Valid topic names, reserved group ids, and abbreviated lists of names for messages.

/// Maximum length of a topic name in bytes.
pub const TOPIC_NAME_LEN_MAX: usize = 249;

/// Returns true if Apache Kafka allows the topic name: 1 to 249 of the characters `a-z A-Z 0-9 . _ -`, but
/// neither `.` nor `..`.
///
/// ```
/// use verbatim_protocol::names::is_topic_name;
///
/// assert!(is_topic_name("orders.eu-1"));
/// assert!(!is_topic_name("..") && !is_topic_name("orders\n"));
/// ```
#[must_use]
pub fn is_topic_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    (1..=TOPIC_NAME_LEN_MAX).contains(&name.len())
        && name != "."
        && name != ".."
        && name.bytes().all(is_allowed)
}

/// The topic in which the hosts of a cluster record their copies and modules.
pub const HOSTS_TOPIC: &str = "__verbatim";

/// The topic through which the gateways of a cluster share their modules.
#[doc(hidden)]
pub const GATEWAYS_TOPIC: &str = "__verbatim_gateway";

/// The compacted topic with the state of all direct copies in a cluster. The consumer group of the mirrors has the same name,
/// and their transactional ids begin with it.
pub const STATE_TOPIC: &str = "__verbatim_direct";

/// The beginning of the names of the topics on which the steps of direct copies are tried.
#[doc(hidden)]
pub const SCRATCH_PREFIX: &str = "__verbatim_direct.rehearsal.";

/// Returns true if the name is [`SCRATCH_PREFIX`] with 32 hexadecimal digits.
#[doc(hidden)]
#[must_use]
pub fn is_scratch_topic(name: &str) -> bool {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    name.strip_prefix(SCRATCH_PREFIX).is_some_and(|id| id.len() == 32 && id.bytes().all(is_digit))
}

/// The beginning of the id of a *receipt*: a group in which mirrors record the offsets that they committed for the group
/// with the rest of the id.
pub const RECEIPT_PREFIX: &str = "__verbatim.";

/// Maximum number of names in a message. The others are only counted.
pub const NAMED_MAX: usize = 3;

/// Lists all names: `a, b, c, d`.
#[doc(hidden)]
pub fn all_of(names: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    Vec::from_iter(names.into_iter().map(|name| name.as_ref().to_owned())).join(", ")
}

/// Lists the first [`NAMED_MAX`] of `count` names and the number of others: `a, b, c and 47 more`.
pub fn first_of(names: impl IntoIterator<Item = impl AsRef<str>>, count: usize) -> String {
    let mut first = String::new();
    for (index, name) in names.into_iter().take(NAMED_MAX).enumerate() {
        first.push_str(if index > 0 { ", " } else { "" });
        first.push_str(name.as_ref());
    }
    match count.saturating_sub(NAMED_MAX) {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_many_names_the_first_are_listed() {
        assert_eq!(first_of([""; 0], 0), "");
        assert_eq!(first_of(["a", "b", "c"], 3), "a, b, c");
        assert_eq!(first_of(["a", "b", "c", "d"], 50), "a, b, c and 47 more");
    }
}
