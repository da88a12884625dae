//! Tests unusual and incorrect responses.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;
use uuid::Uuid;
use verbatim_client::cluster::ClusterError;
use verbatim_client::fetch::{FetchPosition, Stop};
use verbatim_fakes::brokers::{Brokers, Seen, only};
use verbatim_fakes::log::Log;
use verbatim_protocol::messages::FetchResponse;

use crate::{data, fetcher, partition, place, read_to, stop};

async fn ten() -> Brokers {
    Brokers::start(1, vec![Log::new(1).filled(10, 100)]).await
}

/// Changes the next `times` responses with records.
fn bend_data(
    brokers: &Brokers,
    times: usize,
    mut bend: impl FnMut(&mut FetchResponse) + Send + 'static,
) -> Arc<AtomicUsize> {
    let bent = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&bent);
    brokers.bend(move |_: &Seen, mut response| {
        let has_records = only(&mut response).records.as_ref().is_some_and(|records| !records.is_empty());
        if has_records && count.load(Ordering::SeqCst) < times {
            count.fetch_add(1, Ordering::SeqCst);
            bend(&mut response);
        }
        Some(response)
    });
    bent
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_asks_for_silence_gets_it() {
    let brokers = ten().await;
    let silence = Duration::from_millis(300);
    bend_data(&brokers, 1, |response| response.throttle_time_ms = 300);
    let mut followed = fetcher(&brokers).follow(partition(0), place(0), 0);
    read_to(&mut followed, 10).await;
    brokers.change(0, |log| log.append(10));
    read_to(&mut followed, 11).await;
    let fetches = brokers.state().fetches.clone();
    let gaps: Vec<_> = fetches.windows(2).map(|pair| pair[1].at - pair[0].at).collect();
    assert!(gaps[0] >= silence, "{gaps:?}");
}

#[tokio::test]
async fn a_throttled_answer_that_names_no_partition_is_no_failure() {
    let brokers = ten().await;
    let mut followed = fetcher(&brokers).follow(partition(0), place(0), 0);
    // More often than the number of consecutive failures that is allowed.
    let mut count = 0;
    brokers.bend(move |_, mut response| {
        count += 1;
        if count < 30 {
            response.throttle_time_ms = 1;
            response.responses.clear();
        }
        Some(response)
    });
    read_to(&mut followed, 10).await;
}

#[tokio::test]
async fn a_batch_that_exceeds_all_limits_is_returned_whole() {
    let mut log = Log::new(1).filled(2, 100);
    log.append(3_000_000);
    let brokers = Brokers::start(1, vec![log.filled(2, 100)]).await;
    let mut followed = fetcher(&brokers).follow(partition(0), place(0), 0);
    assert!(read_to(&mut followed, 5).await == brokers.log(0).bytes_from(0));
}

#[tokio::test]
async fn a_batch_that_is_cut_off_is_asked_for_with_more_room() {
    let brokers = Brokers::start(1, vec![Log::new(1).filled(1, 300_000).filled(1, 100)]).await;
    // As brokers before KIP-74 do, and also with an incomplete length field.
    for tail in [usize::MAX, 5] {
        brokers.bend(move |seen, mut response| {
            let limit = usize::try_from(seen.partitions[0].partition_max_bytes).unwrap();
            let records = only(&mut response).records.as_mut().unwrap();
            if records.len() > limit {
                records.truncate(limit.min(tail));
            }
            Some(response)
        });
        let mut followed = fetcher(&brokers).follow(partition(0), place(0), 0);
        assert!(read_to(&mut followed, 2).await == brokers.log(0).bytes_from(0));
    }
}

#[tokio::test]
async fn a_damaged_batch_is_fetched_again_and_earlier_ones_are_returned() {
    let brokers = ten().await;
    let damage = |response: &mut FetchResponse| {
        let records = only(response).records.as_mut().unwrap();
        let one = records.len() / 10;
        let mut bytes = records.to_vec();
        bytes[4 * one + 80] ^= 1;
        *records = bytes.into();
    };
    let bent = bend_data(&brokers, 1, damage);
    let mut followed = fetcher(&brokers).follow(partition(0), place(0), 0);
    let piece = data(&mut followed).await;
    assert!(piece.batches == brokers.log(0).batches[..4].concat());
    assert!(read_to(&mut followed, 10).await == brokers.log(0).bytes_from(4));
    assert_eq!(bent.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn batches_that_are_damaged_only_once_do_not_stop_the_partition() {
    let brokers = ten().await;
    // A different batch in each response: 1, then 3, then 6.
    let mut index = 0;
    bend_data(&brokers, 3, move |response| {
        index += 1;
        let records = only(response).records.as_mut().unwrap();
        let at = verbatim_batch::frames(records).nth(index).unwrap().range().end - 1;
        let mut bytes = records.to_vec();
        bytes[at] ^= 1;
        *records = bytes.into();
    });
    let mut followed = fetcher(&brokers).follow(partition(0), place(0), 0);
    assert!(read_to(&mut followed, 10).await == brokers.log(0).bytes_from(0));
}

/// Changes this byte of the last batch.
fn damage_last_batch(response: &mut FetchResponse, at: usize) {
    let records = only(response).records.as_mut().unwrap();
    let mut bytes = records.to_vec();
    bytes[verbatim_batch::frames(records).last().unwrap().range().start + at] ^= 1;
    *records = bytes.into();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_answer_to_a_position_from_a_damaged_batch_does_not_stop_the_partition() {
    const LAST_OFFSET_DELTA_AT: usize = 23;
    // The answer arrives while the checksum of this large batch is verified.
    let brokers = Brokers::start(1, vec![Log::new(1).filled(1, 16 << 20)]).await;
    for _ in 0..5 {
        bend_data(&brokers, 1, |response| damage_last_batch(response, LAST_OFFSET_DELTA_AT));
        let mut followed = fetcher(&brokers).follow(partition(0), place(0), 0);
        assert!(read_to(&mut followed, 1).await == brokers.log(0).batches[0]);
    }
}

#[tokio::test]
async fn a_damaged_batch_is_no_sign_of_another_topic() {
    const TIMESTAMP_AT: usize = 30;
    // The responses have the first batches, the new one, and the last of the first ones for comparison.
    for damaged in 1..=3 {
        let log = Log { topic_id: Uuid::nil(), ..Log::new(1).filled(10, 100) };
        let brokers = Brokers::start(1, vec![log]).await;
        brokers.state().fetch_version_max = 11;
        let mut count = 0;
        let seen = bend_data(&brokers, damaged, move |response| {
            count += 1;
            if count == damaged {
                damage_last_batch(response, TIMESTAMP_AT);
            }
        });
        let mut followed = fetcher(&brokers).follow(partition(0), place(0), 0);
        let first = read_to(&mut followed, 10).await;
        brokers.change(0, |log| log.append(100));
        assert!([first, read_to(&mut followed, 11).await].concat() == brokers.log(0).bytes_from(0));
        assert_eq!(seen.load(Ordering::SeqCst), damaged);
    }
}

#[tokio::test]
async fn a_last_batch_that_stays_damaged_is_reported_without_topic_ids() {
    let log = Log { topic_id: Uuid::nil(), ..Log::new(1).filled(1, 100) };
    let brokers = Brokers::start(1, vec![log]).await;
    brokers.state().fetch_version_max = 11;
    bend_data(&brokers, usize::MAX, |response| damage_last_batch(response, 80));
    let mut followed = fetcher(&brokers).follow_since(partition(0), Uuid::nil(), place(0), 0, Instant::now());
    // New connections and the first witness each require a comparison.
    for _ in 0..10 {
        match stop(&mut followed).await {
            Stop::Interrupted => followed.resume_since(place(0), 0, Instant::now()),
            other => return assert!(matches!(other, Stop::Corrupt(0)), "{other:?}"),
        }
    }
    panic!("the reader is interrupted again and again");
}

#[tokio::test]
async fn a_batch_that_stays_damaged_stops_the_partition() {
    let mut log = Log::new(1).filled(10, 100);
    let mut bytes = log.batches[4].to_vec();
    bytes[80] ^= 1;
    log.batches[4] = bytes.into();
    let brokers = Brokers::start(1, vec![log]).await;
    let mut followed = fetcher(&brokers).follow(partition(0), place(0), 0);
    let piece = data(&mut followed).await;
    assert!(piece.batches == brokers.log(0).batches[..4].concat());
    assert!(matches!(followed.next().await, Err(Stop::Corrupt(4))));
    let fetches = brokers.state().fetches.clone();
    let asked = fetches.iter().filter(|fetch| fetch.partitions[0].fetch_offset == 4).count();
    assert_eq!(asked, 1, "once behind the good ones, after it came damaged the first time");
    // After returning to the same position, the batch is fetched twice again.
    followed.resume(place(4), 0);
    assert!(matches!(followed.next().await, Err(Stop::Corrupt(4))));
    followed.resume(place(5), 0);
    assert!(read_to(&mut followed, 10).await == brokers.log(0).bytes_from(5));
}

#[tokio::test]
async fn malformed_batches_stop_the_partition() {
    let log = Log::new(1).filled(10, 100);
    let batches = log.batches.clone();
    let swapped = [&batches[3][..], &batches[2][..]].concat();
    let small = [&batches[0][..8], &3_i32.to_be_bytes()[..], &batches[0][12..]].concat();
    let backwards = {
        let mut bytes = batches[0].to_vec();
        bytes[23..27].copy_from_slice(&(-1_i32).to_be_bytes());
        bytes
    };
    for (records, corrupt) in [(swapped, 2), (small, 0), (backwards, 0)] {
        let brokers = Brokers::start(1, vec![log.clone()]).await;
        let records = Bytes::from(records);
        let bent = records.clone();
        brokers.bend(move |seen, mut response| {
            if seen.partitions[0].fetch_offset < 4 {
                only(&mut response).records = Some(bent.clone());
            } else {
                only(&mut response).records = Some(bent.slice(bent.len() / 2..));
            }
            Some(response)
        });
        let mut followed = fetcher(&brokers).follow(partition(0), place(0), 0);
        let stopped = stop(&mut followed).await;
        let at = if corrupt == 2 { 4 } else { corrupt };
        assert!(matches!(stopped, Stop::Corrupt(offset) if offset == at), "{stopped:?}");
    }
}

#[tokio::test]
async fn older_message_formats_are_refused_by_name() {
    for magic in [0, 1] {
        let brokers = ten().await;
        brokers.bend(move |_, mut response| {
            let records = only(&mut response).records.as_mut().unwrap();
            let mut bytes = records.to_vec();
            bytes[16] = magic;
            *records = bytes.into();
            Some(response)
        });
        let mut followed = fetcher(&brokers).follow(partition(0), place(0), 0);
        let Stop::Failed(error) = stop(&mut followed).await else { panic!() };
        let expected = format!("message format at 0 of t-0: magic {magic}, expected 2");
        assert!(error.to_string().starts_with(&expected), "{error}");
    }
}

#[tokio::test]
async fn a_place_outside_the_log_is_out_of_range() {
    let brokers = ten().await;
    brokers.change(0, |log| log.start = 5);
    let mut followed = fetcher(&brokers).follow(partition(0), place(2), 0);
    assert!(matches!(stop(&mut followed).await, Stop::OutOfRange));
    followed.resume(place(11), 0);
    assert!(matches!(stop(&mut followed).await, Stop::OutOfRange));
    followed.resume(place(5), 0);
    read_to(&mut followed, 10).await;
}

#[tokio::test]
async fn an_epoch_that_ends_below_the_place_is_a_divergence() {
    let brokers = Brokers::start(1, vec![Log::new(1).filled(5, 100)]).await;
    brokers.change(0, |log| {
        log.elect(1);
        (0..5).for_each(|_| log.append(10));
    });
    let mut followed = fetcher(&brokers).follow(partition(0), FetchPosition { offset: 8, last_epoch: 0 }, 1);
    assert!(matches!(stop(&mut followed).await, Stop::Diverging { epoch: 0, end: 5 }));
}

#[tokio::test]
async fn codes_that_pass_are_waited_out_and_others_stop() {
    for (code, times) in [(78, 30), (7, 5), (56, 5), (6, 5), (3, 5), (100, 5), (103, 5), (9, 5), (-1, 5)] {
        let brokers = ten().await;
        let left = Arc::new(AtomicUsize::new(times));
        brokers.bend(move |_, mut response| {
            if left.try_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1)).is_ok() {
                *only(&mut response) = only(&mut response).clone().with_error_code(code).with_records(None);
            }
            Some(response)
        });
        let mut followed = fetcher(&brokers).follow(partition(0), place(0), 0);
        read_to(&mut followed, 10).await;
    }
    for code in [29, 76] {
        let brokers = ten().await;
        brokers.bend(move |_, mut response| {
            only(&mut response).error_code = code;
            Some(response)
        });
        let mut followed = fetcher(&brokers).follow(partition(0), place(0), 0);
        let stopped = stop(&mut followed).await;
        assert!(
            matches!(stopped, Stop::Failed(ClusterError::Refused { code: reported, .. }) if reported == code)
        );
    }
}

#[tokio::test]
async fn persistent_errors_are_given_up_after_few_requests() {
    let brokers = ten().await;
    brokers.bend(|_, mut response| {
        only(&mut response).error_code = 56;
        Some(response)
    });
    let mut followed = fetcher(&brokers).follow(partition(0), place(0), 0);
    let Stop::Failed(error) = stop(&mut followed).await else { panic!() };
    assert!(
        error.to_string().starts_with("Fetch of t-0: gave up after 12 attempts: KAFKA_STORAGE_ERROR"),
        "{error}"
    );
    assert_eq!(brokers.state().fetches.len(), 12);
}
