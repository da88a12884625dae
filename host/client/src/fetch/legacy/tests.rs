use bytes::BufMut;
use proptest::prelude::*;
use verbatim_batch::{Batch, HEADER_LEN, Records, TimestampType};

use super::*;

/// Offset, timestamp and value of a record.
type Row = (i64, i64, Option<Vec<u8>>);

fn message(offset: i64, (magic, attributes): (u8, u8), timestamp: i64, value: Option<&[u8]>) -> Vec<u8> {
    let mut body = vec![magic, attributes];
    body.extend(timestamp.to_be_bytes().into_iter().filter(|_| magic > 0));
    body.put_i32(-1);
    body.put_i32(value.map_or(-1, |value| value.len().try_into().unwrap()));
    body.extend(value.unwrap_or_default());
    let length = i32::try_from(body.len() + 4).unwrap();
    [&offset.to_be_bytes()[..], &length.to_be_bytes(), &crc32fast::hash(&body).to_be_bytes(), &body].concat()
}

/// Creates a gzip message with inner ones at these offsets, whose timestamps are 100 and above.
fn wrapper(offset: i64, (magic, attributes): (u8, u8), inner: &[i64]) -> Vec<u8> {
    let inner = inner.iter().zip(100..).map(|(offset, time)| message(*offset, (magic, 0), time, Some(b"v")));
    let payload = deflate(Codec::Gzip, &inner.collect::<Vec<_>>().concat()).unwrap();
    message(offset, (magic, attributes | 1), 7, Some(&payload))
}

fn read(log: &[Vec<u8>], offset: i64) -> Result<Whole, Unusable> {
    converted(&log.concat().into(), FetchPosition { offset, last_epoch: 4 })
}

fn rows(batches: &Bytes) -> Vec<Row> {
    let mut rows = Vec::new();
    for frame in frames(batches) {
        let header = *Batch::parse(frame.bytes()).unwrap().header();
        let plain =
            inflate(header.attributes, batches.slice(frame.range()).slice(HEADER_LEN..), 1 << 20).unwrap();
        for record in Records::new(&plain, header.record_count).map(Result::unwrap) {
            let timestamp = match header.attributes.timestamp_type() {
                TimestampType::LogAppendTime => header.max_timestamp,
                _ => header.base_timestamp + record.timestamp_delta,
            };
            rows.push((
                header.base_offset + i64::from(record.offset_delta),
                timestamp,
                record.value.map(Vec::from),
            ));
        }
    }
    rows
}

#[test]
fn alternating_formats_keep_their_offsets_and_timestamps() {
    let current =
        BatchBuilder::new(20).leader_epoch(5).record(NewRecord::new(0, 9).value(b"v")).build().unwrap();
    let log = [
        message(0, (0, 0), 0, Some(b"below the position")),
        message(3, (0, LOG_APPEND_TIME_BIT), 0, None),
        wrapper(9, (0, 0), &[5, 9]),
        current,
        wrapper(30, (1, 0), &[2, 7]),
        wrapper(32, (1, LOG_APPEND_TIME_BIT), &[0, 1]),
        message(40, (1, 0), 8, Some(b"")),
        message(41, (1, 0), 8, Some(b"cut off"))[..30].to_vec(),
    ];
    let whole = read(&log, 2).unwrap();
    let values = [(5, -1), (9, -1), (20, 9), (25, 100), (30, 101), (31, 7), (32, 7)];
    let values = values.map(|(offset, timestamp)| (offset, timestamp, Some(b"v".to_vec())));
    assert_eq!(rows(&whole.batches), [&[(3, -1, None)][..], &values, &[(40, 8, Some(Vec::new()))]].concat());
    assert_eq!(whole.next, FetchPosition { offset: 41, last_epoch: -1 });
    assert!(whole.batches.ends_with(&read(&log[4..], 27).unwrap().batches), "the position changes no batch");
    assert_eq!(read(&log, 41), Err(Unusable::CutOff(Some(41))));
}

#[test]
fn a_damaged_message_ends_the_data_before_it() {
    let mut changed = message(5, (1, 0), 1, Some(b"v"));
    *changed.last_mut().unwrap() ^= 1;
    let packed = |inner: &[u8]| message(5, (1, 1), 1, Some(&deflate(Codec::Gzip, inner).unwrap()));
    for (damaged, expected) in [
        (packed(&changed), "checksum"),
        (changed, "checksum"),
        (message(5, (1, 4), 1, Some(b"v")), "codec 4"),
        (message(5, (1, 1), 1, None), "no value"),
        (message(5, (0, 3), 1, Some(b"v")), "lz4"),
        (packed(&wrapper(0, (1, 0), &[0])), "is compressed"),
        (packed(b""), "no inner messages"),
        (wrapper(5, (1, 0), &[0, 0]), "ascend"),
        (wrapper(5, (0, 0), &[4, 6]), "ascend"),
        (wrapper(5, (1, 0), &[0, 6]), "below"),
    ] {
        let log = [message(1, (1, 0), 1, None), damaged];
        assert_eq!(read(&log, 0).unwrap().next.offset, 2);
        let stop = read(&log, 2).unwrap_err();
        assert!(matches!(&stop, Unusable::Damaged { offset: 5, why } if why.contains(expected)), "{stop:?}");
    }
}

#[test]
fn a_response_is_not_inflated_without_limit() {
    let inner = message(0, (1, 0), 1, Some(&vec![0; DECOMPRESSED_BYTES_MAX / 2]));
    let payload = deflate(Codec::Lz4, &inner).unwrap();
    let log: Vec<_> = (0..4).map(|offset| message(offset, (1, 3), 1, Some(&payload))).collect();
    assert_eq!(read(&log, 0).unwrap().next.offset, 2);
}

proptest! {
    #[test]
    fn any_offsets_and_timestamps_are_converted_or_refused(
        magic in 0..2_u8,
        outer in prop_oneof![any::<i64>(), Just(i64::MAX), 0..9_i64],
        inner in prop::collection::vec((prop_oneof![any::<i64>(), -2..9_i64], any::<i64>()), 0..3),
    ) {
        let messages: Vec<_> = inner.iter().map(|(offset, time)| message(*offset, (magic, 0), *time, None)).collect();
        let log = [message(outer, (magic, 2), 0, Some(&deflate(Codec::Snappy, &messages.concat()).unwrap()))];
        if let Ok(whole) = read(&log, 0) {
            prop_assert_eq!((rows(&whole.batches).len(), whole.next.offset - 1), (inner.len(), outer));
        }
    }
}
