//! Tests the behaviour of old versions of Kafka, and of remote storage.

use std::sync::atomic::{AtomicI16, Ordering};
use std::time::Duration;

use bytes::Bytes;
use verbatim_client::cluster::{At, ClusterError, Topics};
use verbatim_client::fetch::{FetchConfig, FetchOnce, Fetcher, Stop};
use verbatim_client::reader::{Isolation, ReadErrorKind, Reader, ReaderConfig, Seek};
use verbatim_fakes::brokers::{Brokers, only, recreate};
use verbatim_fakes::log::Log;
use verbatim_protocol::messages::FetchRequest;

use crate::{cluster, fetch_config, fetcher, partition, place, read_to, stop};

/// Starts a broker whose Fetch has no topic ids, with this version of Metadata.
async fn old(metadata: i16, logs: Vec<Log>) -> Brokers {
    let brokers = Brokers::start(1, logs).await;
    brokers.state().fetch_version_max = 11;
    brokers.state().metadata_version_max = metadata;
    brokers
}

#[tokio::test]
async fn a_reader_stops_at_another_topic_of_the_same_name() {
    for metadata in [7, 11] {
        let brokers = old(metadata, vec![Log::new(1).filled(3, 100), Log::new(1).filled(3, 100)]).await;
        let mut reader = Reader::new(cluster(&brokers), ReaderConfig::default());
        (0..2).for_each(|index| reader.assign(&partition(index), Seek::Beginning));
        for _ in 0..6 {
            reader.next().await.unwrap();
        }
        recreate(&mut brokers.state(), 8);
        // The new batches do not fit into a request for the earlier ones.
        (0..2).for_each(|index| brokers.change(index, |log| (0..9).for_each(|_| log.append(900))));
        for _ in 0..2 {
            let kind = reader.next().await.unwrap_err().kind;
            assert!(matches!(&kind, ReadErrorKind::Gone(why) if why.contains("created again")), "{kind}");
        }
    }
}

#[tokio::test]
async fn a_last_batch_that_is_compacted_or_deleted_is_no_other_topic() {
    let brokers = old(7, vec![Log::new(1).filled(3, 100)]).await;
    let mut followed = fetcher(&brokers).follow(partition(0), place(0), 0);
    read_to(&mut followed, 3).await;
    let removals: [fn(&mut Log); 2] = [|log| drop(log.batches.pop()), |log| log.start = log.end];
    for (end, remove) in (4..).zip(removals) {
        brokers.change(0, remove);
        brokers.change(0, |log| log.append(10));
        read_to(&mut followed, end).await;
    }
}

#[tokio::test]
async fn a_first_topic_id_is_no_other_topic_unless_the_batches_differ() {
    for is_replaced in [false, true] {
        let mut brokers = old(7, vec![Log::new(1).filled(3, 100)]).await;
        brokers.run(2).await;
        let mut followed = fetcher(&brokers).follow(partition(0), place(0), 0);
        read_to(&mut followed, 3).await;
        brokers.kill(1).await;
        brokers.state().cut = 2;
        brokers.state().metadata_version_max = 12;
        brokers.state().fetch_version_max = 13;
        brokers.change(0, |log| *log = Log::new(1).filled(5, if is_replaced { 50 } else { 100 }));
        brokers.run(1).await;
        if is_replaced {
            assert!(matches!(stop(&mut followed).await, Stop::Gone(_)));
        } else {
            read_to(&mut followed, 5).await;
        }
    }
}

#[tokio::test]
async fn requests_have_names_if_metadata_tells_no_topic_ids() {
    for (metadata, has_ids) in [(9, false), (10, true)] {
        let brokers = Brokers::start(1, vec![Log::new(1)]).await;
        brokers.state().metadata_version_max = metadata;
        let sent = AtomicI16::new(0);
        let build = |_: &_, version| {
            sent.store(version, Ordering::Relaxed);
            FetchRequest::default()
        };
        cluster(&brokers).call_leader("Fetch", &partition(0), 4, build, |_| Ok(())).await.unwrap();
        assert_eq!(sent.into_inner() >= 13, has_ids, "Metadata {metadata}");
    }
}

#[tokio::test]
async fn metadata_without_brokers_does_not_show_that_topics_are_missing() {
    let brokers = old(7, vec![Log::new(1)]).await;
    let cluster = cluster(&brokers);
    cluster.brokers().await.unwrap();
    brokers.state().blank = 6;
    assert_eq!(cluster.topics(Topics::All).await.unwrap().len(), 1);
}

#[tokio::test]
async fn the_leader_epoch_is_found_while_metadata_is_outdated_by_a_reassignment() {
    let brokers = old(7, vec![Log::new(1).filled(3, 100)]).await;
    let mut followed = fetcher(&brokers).follow(partition(0), place(0), 0);
    read_to(&mut followed, 3).await;
    brokers.state().stale.insert(0, (1, 0));
    brokers.change(0, |log| (0..2).for_each(|_| log.elect(1)));
    assert!(matches!(stop(&mut followed).await, Stop::NewEpoch { epoch: 2 }));
    brokers.change(0, |log| log.append(10));
    followed.resume(place(3), 2);
    read_to(&mut followed, 4).await;
    assert_eq!(cluster(&brokers).epochs(&partition(0), -1).await.unwrap().0, 2);
}

#[tokio::test]
async fn requests_shrink_until_a_quota_lets_their_responses_through() {
    let brokers = old(7, vec![Log::new(1).filled(300, 1_000)]).await;
    brokers.bend(|_, mut response| {
        if only(&mut response).records.as_ref().map_or(0, Bytes::len) > 70_000 {
            response.responses.clear();
            response.throttle_time_ms = 1_000;
        }
        Some(response)
    });
    let config = FetchConfig { answer_bytes_max: 1 << 17, partition_bytes_max: 1 << 17, ..fetch_config() };
    let mut followed = Fetcher::start(cluster(&brokers), config).follow(partition(0), place(0), 0);
    assert!(read_to(&mut followed, 300).await == brokers.log(0).bytes_from(0));
    let how = FetchOnce { wait: Duration::ZERO, bytes_max: 1 << 17, read_committed: false };
    assert!(cluster(&brokers).fetch_once(&partition(0), place(0), 0, how).await.unwrap().next.offset > 0);
}

#[tokio::test]
async fn remote_storage_gets_the_time_that_it_needs() {
    let brokers = Brokers::start(1, vec![Log { local_start: 30, ..Log::new(1).filled(40, 1_000) }]).await;
    brokers.bend(|seen, mut response| {
        if seen.partitions[0].fetch_offset < 30 && (seen.max_wait_ms < 3_000 || seen.min_bytes == 0) {
            only(&mut response).records = None;
        }
        Some(response)
    });
    let mut followed = fetcher(&brokers).follow(partition(0), place(0), 0);
    assert!(!followed.next().await.unwrap().batches.is_empty());
    let config = ReaderConfig { isolation: Isolation::ReadCommitted, ..ReaderConfig::default() };
    let mut reader = Reader::new(cluster(&brokers), config);
    reader.assign(&partition(0), Seek::Beginning);
    for _ in 0..40 {
        reader.next().await.unwrap();
    }
    let how = FetchOnce { wait: Duration::ZERO, bytes_max: 1, read_committed: false };
    assert_eq!(
        cluster(&brokers).fetch_patiently(&partition(0), place(7), 0, how).await.unwrap().next.offset,
        8
    );
}

#[tokio::test]
async fn questions_about_offsets_are_repeated_unless_a_permission_is_missing() {
    let brokers = Brokers::start(1, vec![Log::new(1).filled(3, 10)]).await;
    let cluster = cluster(&brokers);
    let partition = partition(0);
    let codes = vec![-1, 5, 6, 8, 9, 44, 56, 74, 75, 78];
    brokers.state().codes.clone_from(&codes);
    assert_eq!(cluster.list_offset(&partition, At::Latest, false).await.unwrap().unwrap().offset, 3);
    brokers.state().codes.clone_from(&codes);
    assert_eq!(cluster.epoch_end(&partition, 0).await.unwrap().end, 3);
    brokers.state().codes = codes;
    assert_eq!(cluster.epochs(&partition, -1).await.unwrap().1.len(), 1);
    brokers.state().codes = vec![29, 43];
    assert_eq!(cluster.list_offset(&partition, At::Time(0), false).await.unwrap(), None);
    assert!(matches!(cluster.epoch_end(&partition, 0).await, Err(ClusterError::Refused { code: 29, .. })));
}

#[tokio::test]
async fn an_error_has_its_code_whether_it_was_retried_or_not() {
    let mut brokers = Brokers::start(1, vec![Log::new(1).filled(3, 10)]).await;
    let cluster = cluster(&brokers);
    let partition = partition(0);
    for code in [29, -1, 73, 9_999] {
        brokers.state().codes = vec![code; 20];
        assert_eq!(cluster.epoch_end(&partition, 0).await.unwrap_err().code(), Some(code));
    }
    brokers.kill(1).await;
    let error = cluster.epoch_end(&partition, 0).await.unwrap_err();
    assert!(error.code().is_none() && !error.is_denied(), "{error}");
}
