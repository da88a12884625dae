//! Finds the schema id of a key or value, in Confluent's wire format or in a header.

/// A key or value, divided at the end of its id.
#[derive(Clone, Copy)]
pub(crate) struct Frame<'a> {
    pub(crate) id: u32,
    pub(crate) whole: &'a [u8],
    pub(crate) payload: &'a [u8],
    /// What follows an id in a header: the message indexes of Protobuf.
    pub(crate) indexes: Option<&'a [u8]>,
}

impl<'a> Frame<'a> {
    pub(crate) fn prefixed(whole: &'a [u8]) -> Option<Self> {
        let &[0, a, b, c, d, ref payload @ ..] = whole else { return None };
        Some(Self { id: u32::from_be_bytes([a, b, c, d]), whole, payload, indexes: None })
    }

    /// Reads a header with a zero byte and an id, or with a one and a GUID.
    pub(crate) fn with_header<E>(
        header: &'a [u8],
        whole: &'a [u8],
        id_of_guid: impl FnOnce(u128) -> Result<u32, E>,
    ) -> Option<Result<Self, E>> {
        let (id, indexes) = match header {
            [1, rest @ ..] => {
                rest.split_first_chunk().map(|(guid, rest)| (id_of_guid(u128::from_be_bytes(*guid)), rest))?
            }
            _ => Self::prefixed(header).map(|frame| (Ok(frame.id), frame.payload))?,
        };
        Some(id.map(|id| Self { id, whole, payload: whole, indexes: Some(indexes) }))
    }

    /// Returns true for a value that ends right after the id, with which a deployment asks about a schema.
    pub(crate) fn is_probe(self) -> bool {
        self.payload.is_empty() && self.indexes.is_none()
    }
}
