//! Which log a ListOffsets or OffsetForLeaderEpoch request to a copy is about. `docs/specification/tag.md` has the encoding.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::tag::TAG;

/// The client ids of Verbatim's own commands and libraries. Their earlier releases send no tag, and must see how far a copy is.
const OWN_CLIENTS: [&str; 4] = ["verbatim", "verbatim-gateway", "verbatim-mirror", "verbatim-verify"];
/// A mirror inside a host appends its name to this client id.
const NAMED_MIRROR: &str = "verbatim-mirror-";

/// The log that a client asks about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Viewpoint {
    /// A consumer takes the copy for its source, and waits for an answer that the copy cannot know yet.
    Source,
    /// A mirror or a verifier examines what the copy has.
    Copy,
}

impl Viewpoint {
    /// Returns the viewpoint of a request with these tagged fields at its top level.
    #[must_use]
    pub fn of(tagged_fields: &BTreeMap<i32, Bytes>, client_id: &str) -> Self {
        match tagged_fields.get(&TAG).and_then(|tag| tag.first()) {
            Some(0) => Self::Source,
            Some(1) => Self::Copy,
            _ if OWN_CLIENTS.contains(&client_id) || client_id.starts_with(NAMED_MIRROR) => Self::Copy,
            _ => Self::Source,
        }
    }

    /// Returns the tagged fields with which this client selects the viewpoint. There are none if its id selects it.
    #[must_use]
    pub fn tagged_fields(self, client_id: &str) -> BTreeMap<i32, Bytes> {
        let mut fields = BTreeMap::new();
        if Self::of(&fields, client_id) != self {
            let tag: &[u8] = match self {
                Self::Source => &[0],
                Self::Copy => &[1],
            };
            fields.insert(TAG, Bytes::from_static(tag));
        }
        fields
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_overrides_the_client_id() {
        for (client_id, untagged) in [
            ("verbatim", Viewpoint::Copy),
            ("verbatim-mirror-east", Viewpoint::Copy),
            ("verbatim-trial-consumer", Viewpoint::Source),
            ("", Viewpoint::Source),
        ] {
            assert_eq!(Viewpoint::of(&BTreeMap::new(), client_id), untagged, "{client_id}");
            assert!(untagged.tagged_fields(client_id).is_empty());
            for wanted in [Viewpoint::Source, Viewpoint::Copy] {
                assert_eq!(Viewpoint::of(&wanted.tagged_fields(client_id), client_id), wanted);
            }
        }
    }
}
