//! The records of a KRaft cluster's metadata log, and their effect on the image.

use verbatim_batch::{BatchBuilder, NewRecord};

/// A first byte from this value on makes a control record, whose type is the difference.
const CONTROL: u8 = 0xf0;

/// Reads records that each follow a byte with their length.
pub(crate) fn run(mut input: &[u8]) -> bool {
    let mut log = Vec::new();
    let mut offset = 0;
    while let Some((length, rest)) = input.split_first() {
        let value;
        (value, input) = rest.split_at(rest.len().min(usize::from(*length)));
        let batch = BatchBuilder::new(offset);
        let record = NewRecord::new(0, offset);
        let batch = match value {
            [kind @ CONTROL..=u8::MAX, value @ ..] => {
                batch.control().record(record.key(&[0, 0, 0, kind - CONTROL]).value(value)).build()
            }
            _ => batch.record(record.value(value)).build(),
        };
        log.extend(batch.unwrap());
        offset += 1;
    }
    verbatim_metadata::Image::replayed(&log).is_ok()
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let id = [7; 16];
    let node = [0, 0, 0, 1];
    let nodes = [&[2][..], &node].concat();
    let broker =
        [&[1, 0, 0][..], &node, &id, &[0; 8], &[2, 2, b'a', 2, b'h', 0, 1, 0, 0, 0], &[1, 0, 0, 0]].concat();
    let topic = [&[1, 2, 0, 2, b't'][..], &id, &[0]].concat();
    let partition = [&[1, 3, 0][..], &[0; 4], &id, &nodes, &nodes, &[1, 1], &node, &[0; 8], &[0]].concat();
    let change = [&[1, 5, 0][..], &[0; 4], &id, &[2, 0, 5], &nodes, &[1, 4], &node].concat();
    let framed = |record: &[u8]| [&[u8::try_from(record.len()).unwrap()], record].concat();
    let cluster = [broker, topic, partition, change].map(|record| framed(&record)).concat();
    // Each other type follows with fields that are empty, zero, or the id of the topic.
    let heads = (0..30).map(|kind| vec![1, kind, 0]).chain((CONTROL..CONTROL + 8).map(|kind| vec![kind]));
    let others = heads.flat_map(|head| [0, 1, 7].map(|byte| framed(&[&head[..], &[byte; 40]].concat())));
    others.map(|other| [&cluster[..], &other].concat()).chain([cluster.clone()]).collect()
}
