//! Proves that copies are masked: their masks, applied once more, change no record.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use uuid::Uuid;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{Cluster, Partition};
use verbatim_client::committed::{self, Batch, Scan, Visible};

use super::report::{Difference, PartitionReport, Verdict};
use crate::configs::{self, module_configs};
use crate::direct::claims::Claims;
use crate::direct::{Admission, Refusal, Remote};

/// The size from which on the batches that have been read are judged.
const PIECE_BYTES: usize = 1 << 20;

/// Applies the masks of a copy.
pub trait Masks: Admission {
    /// Returns the configs with which only these masks apply, or `None` if a copy with these configs has none.
    fn only_masks(&self, configs: &BTreeMap<String, String>) -> Option<BTreeMap<String, String>>;

    /// Changes these configs to those for judging some records again at the end, when all types of record are known.
    fn conclude(&self, configs: &mut BTreeMap<String, String>);

    /// Returns the reason why a mask may have missed data in the records of a partition that it has just judged.
    fn doubt(&self, remote: &Remote) -> Option<String>;
}

/// Why a partition is not proven to be masked.
struct Unproven {
    verdict: Verdict,
    offset: i64,
    reason: String,
}

impl Unproven {
    fn mark(self, report: &mut PartitionReport) {
        let Self { verdict, offset, reason } = self;
        report.difference = (verdict == Verdict::Diverged).then(|| Difference::new(offset, reason.clone()));
        *report = report.clone().with_verdict(verdict, reason);
    }
}

/// Some batches of a copy.
struct Piece {
    remote: Remote,
    stored: Bytes,
    /// The start of the copy's log, which may lie within a batch.
    start: i64,
}

/// Changes the verdict of each partition that has passed so far, but is not masked.
pub(super) fn check<'a>(
    masks: &'a dyn Masks,
    target: &'a Cluster,
    reports: &'a mut [PartitionReport],
) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        let copies =
            Vec::from_iter(BTreeSet::from_iter(reports.iter().map(|report| report.target_topic.clone())));
        let all = read_configs(target, &Vec::from_iter(copies.iter().map(String::as_str))).await;
        for same_copy in reports.chunk_by_mut(|one, other| one.target_topic == other.target_topic) {
            let configs = same_copy.first().and_then(|report| all.get(&report.target_topic));
            check_copy(masks, target, configs, same_copy).await;
        }
    })
}

async fn check_copy(
    masks: &dyn Masks,
    target: &Cluster,
    configs: Option<&BTreeMap<String, String>>,
    reports: &mut [PartitionReport],
) {
    let no_mask =
        || Unproven { verdict: Verdict::Diverged, offset: 0, reason: "the copy has no mask".to_owned() };
    let mut sample = None;
    for (index, report) in
        reports.iter_mut().enumerate().filter(|(_, report)| report.verdict.state().is_success())
    {
        let checked = match configs.map(|configs| masks.only_masks(configs)) {
            None => Err(undecided("the configs of the copy cannot be read".to_owned())),
            Some(None) => Err(no_mask()),
            Some(Some(configs)) => check_partition(masks, target, report, configs).await,
        };
        match checked {
            Ok(piece) => sample = piece.map(|piece| (index, piece)).or(sample),
            Err(unproven) => unproven.mark(report),
        }
    }
    if let Some((index, mut piece)) = sample {
        masks.conclude(Arc::make_mut(&mut piece.remote.properties));
        if let Some((unproven, report)) = check_piece(masks, &piece).await.err().zip(reports.get_mut(index)) {
            unproven.mark(report);
        }
    }
}

async fn read_configs(target: &Cluster, copies: &[&str]) -> BTreeMap<String, BTreeMap<String, String>> {
    let claims = Claims::new(target.config());
    let all = match claims.has_state_topic().await {
        Ok(true) => claims.configs(copies).await,
        _ => configs::read(target, copies).await,
    };
    all.into_iter()
        .flatten()
        .filter_map(|(copy, configs)| Some((copy, module_configs(&configs.ok()?))))
        .collect()
}

/// Checks the whole log, which may begin before that of the source. Returns its largest piece.
async fn check_partition(
    masks: &dyn Masks,
    target: &Cluster,
    report: &PartitionReport,
    configs: BTreeMap<String, String>,
) -> Result<Option<Piece>, Unproven> {
    let partition = Partition { topic: report.target_topic.clone(), index: report.partition };
    let mut remote = Remote::new(partition.clone(), Uuid::nil());
    remote.properties = Arc::new(configs);
    remote.source_topic = Some(report.topic.clone());
    let bounds = report.bounds.target.ok_or_else(|| undecided("its offsets are unknown".to_owned()))?;
    let mut scan = Scan::new(target, &partition, bounds.start..bounds.last_stable_offset);
    let mut read = Vec::new();
    let mut largest: Option<Piece> = None;
    loop {
        let batch =
            scan.next().await.map_err(|stop| undecided(committed::failure(&partition, stop).to_string()))?;
        if let Some(Batch { header, payload, is_visible: true }) = &batch {
            read.extend_from_slice(&header.to_bytes());
            read.extend_from_slice(payload);
        }
        if batch.is_none() && !read.is_empty() || read.len() >= PIECE_BYTES {
            let piece = Piece {
                remote: remote.clone(),
                stored: std::mem::take(&mut read).into(),
                start: bounds.start,
            };
            check_piece(masks, &piece).await?;
            largest = largest.into_iter().chain([piece]).max_by_key(|piece| piece.stored.len());
        }
        if batch.is_none() {
            return Ok(largest);
        }
    }
}

async fn check_piece(masks: &dyn Masks, Piece { remote, stored, start }: &Piece) -> Result<(), Unproven> {
    let Some(first) = committed::batches(stored, &[]).pop_front().map(|batch| batch.header.base_offset)
    else {
        return Ok(());
    };
    let masked =
        masks.judge(&Remote { end: first, ..remote.clone() }, stored.clone()).await.map_err(|refusal| {
            match refusal {
                Refusal::Final(reason) => Unproven {
                    verdict: Verdict::Diverged,
                    offset: first,
                    reason: format!("a record cannot be masked: {reason}"),
                },
                Refusal::Temporary(reason) => undecided(reason),
            }
        })?;
    if let Some(reason) = masks.doubt(remote) {
        return Err(Unproven { verdict: Verdict::Diverged, offset: first, reason });
    }
    if masked == stored {
        return Ok(());
    }
    let again = BTreeMap::from_iter(records(&masked)?.into_iter().map(|one| (one.offset, one)));
    let differs = |one: &Visible| {
        one.offset >= *start && again.get(&one.offset).is_none_or(|other| !other.has_contents_of(one))
    };
    records(stored)?.into_iter().find(differs).map_or(Ok(()), |Visible { offset, .. }| {
        Err(Unproven {
            verdict: Verdict::Diverged,
            offset,
            reason: format!("the copy's record at offset {offset} is not masked"),
        })
    })
}

fn records(batches: &Bytes) -> Result<Vec<Visible>, Unproven> {
    let mut all = Vec::new();
    for batch in committed::batches(batches, &[]) {
        all.extend(batch.records().and_then(Iterator::collect::<Result<Vec<_>, _>>).map_err(undecided)?);
    }
    Ok(all)
}

fn undecided(cause: String) -> Unproven {
    Unproven {
        verdict: Verdict::Undecided,
        offset: 0,
        reason: format!("it is unknown whether the copy is masked: {cause}"),
    }
}
