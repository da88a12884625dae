//! A change is validated and submitted in one step, so members that join while it waits for a place in the
//! queue are considered.

use std::future::Future;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::thread::JoinHandle;

use uuid::Uuid;
use verbatim_protocol::error::ErrorCode;
use verbatim_test_disk::SimDisk;

use super::super::Groups;
use super::super::messages::MemberIdentity;
use super::super::offset_store::{self, TOGETHER_MAX};
use super::super::offsets::{Committed, Stored};
use super::member;
use crate::catalogue::PartitionId;
use crate::config::Config;

const OUTSIDER: MemberIdentity<'_> = MemberIdentity { member_id: "", instance: None, generation: -1 };

fn start(disk: &SimDisk) -> (Groups, JoinHandle<()>) {
    let config = Config::new(PathBuf::from("/data"), SocketAddr::from(([127, 0, 0, 1], 0)));
    let io = disk.process();
    io.create_folder(Path::new("/data")).unwrap();
    Groups::start(&config, Path::new("/data"), io, |_| true).unwrap()
}

fn offsets(offset: i64) -> Vec<Stored> {
    let committed = Committed { offset, leader_epoch: 3, metadata: String::new(), at_ms: 5 };
    vec![Stored::new(PartitionId { topic: Uuid::from_u128(7), index: 0 }, committed)]
}

/// Runs `act` while the queue is full. A member joins before there is a free place.
async fn join_while_full<T>(groups: &Groups, act: impl Future<Output = T>) -> T {
    let mut reservations = Vec::new();
    for _ in 0..TOGETHER_MAX {
        reservations.push(groups.offset_store().reserve().await);
    }
    let mut act = pin!(act);
    let polled = act.as_mut().poll(&mut Context::from_waker(Waker::noop()));
    assert!(matches!(polled, Poll::Pending), "the queue was not full");
    let _joined = groups.join("g", &member("late"));
    drop(reservations);
    act.await
}

#[tokio::test]
async fn offsets_do_not_change_after_a_member_has_joined() {
    let disk = SimDisk::new(1);
    let (groups, thread) = start(&disk);
    let kept = groups.commit("g", OUTSIDER, offsets(4)).await.unwrap().unwrap();
    offset_store::kept(kept).await.unwrap();
    let refused = join_while_full(&groups, groups.commit("g", OUTSIDER, offsets(9))).await;
    assert_eq!(refused.err(), Some(ErrorCode::UnknownMemberId));
    let there = groups.offset_store().offsets().group("g").cloned().unwrap();
    assert_eq!(there.values().map(|one| one.offset).collect::<Vec<_>>(), [4]);

    assert_eq!(groups.leave("g", &[("late-id", None)]), [Ok(())]);
    let refused = join_while_full(&groups, groups.delete("g")).await;
    assert_eq!(refused.err(), Some(ErrorCode::NonEmptyGroup));
    assert_eq!(groups.offset_store().offsets().group("g"), Some(&there));

    assert_eq!(groups.leave("g", &[("late-id", None)]), [Ok(())]);
    offset_store::kept(groups.delete("g").await.unwrap().unwrap()).await.unwrap();
    assert_eq!(groups.offset_store().offsets().group("g"), None);
    groups.offset_store().stop();
    thread.join().unwrap();
}
