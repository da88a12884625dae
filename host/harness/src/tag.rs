//! The exact-produce tag of a scenario's request, whose bytes `docs/specification/tag.md` documents.

use bytes::{Buf as _, TryGetError};
use verbatim_engine::contract::EpochEntry;

use crate::format::TagSpec;
use crate::hex;

const VERSION: u8 = 1;

/// The fields of a tag that a module sees.
pub(crate) struct Tag {
    pub(crate) expected_end: i64,
    pub(crate) epoch_before: i32,
    pub(crate) source_start: i64,
    pub(crate) source_end: i64,
    pub(crate) source_epoch: i32,
    pub(crate) end_to: Option<i64>,
    pub(crate) truncate_to: Option<i64>,
    pub(crate) entries: Vec<EpochEntry>,
}

impl Tag {
    /// A tag with minimal content: an empty log, and a source that begins at 0 and is far ahead.
    pub(crate) const MINIMAL: Self = Self {
        expected_end: 0,
        epoch_before: -1,
        source_start: 0,
        source_end: i64::MAX,
        source_epoch: 100,
        end_to: None,
        truncate_to: None,
        entries: Vec::new(),
    };

    pub(crate) fn new(spec: &TagSpec) -> Result<Self, String> {
        let declared = match &spec.hex {
            Some(digits) => Self::decode(&hex::decode(digits)?)?,
            None => Self::MINIMAL,
        };
        Ok(Self {
            expected_end: spec.expected_end.unwrap_or(declared.expected_end),
            epoch_before: spec.epoch_before.unwrap_or(declared.epoch_before),
            source_start: spec.source_start.unwrap_or(declared.source_start),
            source_end: spec.source_end.unwrap_or(declared.source_end),
            source_epoch: spec.source_epoch.unwrap_or(declared.source_epoch),
            end_to: spec.end_to.or(declared.end_to),
            truncate_to: spec.truncate_to.or(declared.truncate_to),
            entries: spec.entries.as_deref().map_or(declared.entries, entries),
        })
    }

    fn decode(bytes: &[u8]) -> Result<Self, String> {
        let [VERSION, rest @ ..] = bytes else {
            return Err(format!("the bytes of a tag must begin with its version {VERSION}"));
        };
        let mut rest = rest;
        match Self::read(&mut rest) {
            Ok(tag) if rest.is_empty() => Ok(tag),
            _ => Err(format!("a tag has 67 bytes and 12 for each of its entries, bytes=`{}`", bytes.len())),
        }
    }

    fn read(bytes: &mut &[u8]) -> Result<Self, TryGetError> {
        let optional = |offset: i64| (offset != -1).then_some(offset);
        let _source_topic_id = bytes.try_get_u128()?;
        Ok(Self {
            expected_end: bytes.try_get_i64()?,
            epoch_before: bytes.try_get_i32()?,
            source_start: bytes.try_get_i64()?,
            source_end: bytes.try_get_i64()?,
            source_epoch: bytes.try_get_i32()?,
            end_to: optional(bytes.try_get_i64()?),
            truncate_to: optional(bytes.try_get_i64()?),
            entries: (0..bytes.try_get_u16()?)
                .map(|_| Ok(EpochEntry { epoch: bytes.try_get_i32()?, start: bytes.try_get_i64()? }))
                .collect::<Result<_, _>>()?,
        })
    }
}

pub(crate) fn entries(pairs: &[(i32, i64)]) -> Vec<EpochEntry> {
    pairs.iter().map(|&(epoch, start)| EpochEntry { epoch, start }).collect()
}
