//! Takes one scratch topic through the life of a copy.

use verbatim_client::BoxFuture;
use verbatim_client::cluster::{Partition, TopicSettings};

use super::needs::{self, CopyProfile};
use crate::configs::{self, Change, is_essential, is_same, overrides};
use crate::direct::configuring::{Cause, Configuring, UnappliedChange};
use crate::direct::gap_method::{GapMethod, MethodRefusal};
use crate::direct::held::{ConfiguredCopy, is_held, restamps};
use crate::direct::records::{Claim, HeldConfigs};
use crate::direct::scratch::{Scratch, ScratchResult};
use crate::mirror::config::MirrorConfig;
use crate::mirror::partition_error::{FatalError, PartitionError};
use crate::mirror::plan::direct::gaps::Fillable;
use crate::mirror::target::DirectTarget;
use crate::requests::Denied;

const RESTAMPS: &str =
    "the target would replace the timestamps of records; let it allow message.timestamp.type=CreateTime";
pub(super) const RETENTION: &str =
    "the target does not suspend retention, so the copy can delete records that the source still has";
const MARKERS: &str = "need transaction markers, which some clients deliver as messages";

/// The steps, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    Creation,
    Holding,
    Start,
    Markers,
    Chains,
    Transactions,
    Fillers,
    Promotion,
}

/// The results of one scratch topic.
#[derive(Debug)]
pub(super) struct Findings {
    pub(super) steps: Vec<Step>,
    pub(super) notes: Vec<String>,
    pub(super) problems: Vec<String>,
    pub(super) gap_method: Result<GapMethod, MethodRefusal>,
    /// True if there are none, although a dry run finds some.
    pub(super) lacks_gap_method: bool,
    pub(super) fillable: Fillable,
    /// The reason why no copy can begin above offset 0.
    pub(super) no_start: Option<FatalError>,
    /// The age above which a copy refuses a record.
    pub(super) age_max_ms: i64,
    /// The same for its size.
    pub(super) bytes_max: usize,
}

#[derive(Clone, Copy)]
pub(super) struct Rehearser<'a> {
    pub(super) config: &'a MirrorConfig,
    pub(super) direct: &'a DirectTarget,
}

impl Step {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Creation => "the creation",
            Self::Holding => "temporary configs",
            Self::Start => "the log start",
            Self::Markers => GapMethod::Markers.name(),
            Self::Chains => "chains",
            Self::Transactions => GapMethod::Transactions.name(),
            Self::Fillers => "fillers",
            Self::Promotion => "final configs",
        }
    }
}

impl<'a> Rehearser<'a> {
    pub(super) fn play(
        self,
        scratch: &'a Scratch<'a>,
        need: &'a CopyProfile,
    ) -> BoxFuture<'a, ScratchResult<Findings>> {
        Box::pin(async move {
            let template = match need {
                CopyProfile::Existing { present, .. } => present.clone(),
                CopyProfile::New(source, replicas) => {
                    match self.direct.template(self.config, source, *replicas).await {
                        Ok(template) => template,
                        Err(denied) => return (Err(Denied::Unsupported(denied.to_string())), None),
                    }
                }
            };
            let replicas = template.replicas;
            scratch.with_topic(&template, |topic| Box::pin(self.steps(topic, need, replicas))).await
        })
    }

    async fn steps(
        self,
        mut topic: Configuring<'a>,
        need: &CopyProfile,
        replicas: Option<i16>,
    ) -> Result<Findings, Denied> {
        let mut configs = self.direct.configs_of(&topic.real, true);
        let changes = match need {
            CopyProfile::New(source, _) => {
                needs::changes(self.config, source, configs::Topic { configs: &topic.real, replicas })
            }
            CopyProfile::Existing { finals, changes, .. } => {
                configs.overrides = overrides(finals);
                changes.clone()
            }
        };
        let (later, at_once): (Vec<_>, Vec<_>) =
            changes.iter().cloned().partition(|(name, _)| is_held(name) && topic.real.all.contains_key(name));
        configs.change(&later);
        let mut unmet = topic.apply(at_once).await?;
        topic.hold(&configs, &[]).await?;
        let mut found = self.fill(&mut topic, &configs).await?;
        unmet.extend(topic.promote(&configs).await?);
        if let CopyProfile::Existing { finals, .. } = need {
            // With --target-config, an existing copy keeps the value that it has.
            for one in
                unmet.iter_mut().filter(|one| is_essential(&one.change.0) && later.contains(&one.change))
            {
                *one = one.clone().keeping(finals.value(&one.change.0));
            }
        }
        unmet.iter().for_each(|one| found.judge(one, &changes));
        if matches!(need, CopyProfile::New(..)) {
            let ignored = self
                .ignored_choices(&topic.real)
                .filter(|one| unmet.iter().all(|other| other.change != one.change));
            ignored.for_each(|one| found.judge(&one, &[]));
        }
        found.steps.extend(found.problems.is_empty().then_some(Step::Promotion));
        Ok(found)
    }

    /// Uses each method for gaps on a topic with the held configs.
    async fn fill(self, topic: &mut Configuring<'a>, configs: &HeldConfigs) -> Result<Findings, Denied> {
        let direct = self.direct;
        let partition = Partition { topic: topic.topic.clone(), index: 0 };
        let configured = ConfiguredCopy::new(Claim::owner(topic.topic.clone()), configs, &topic.real);
        let gap_method = direct.probe_marks(&partition).await?;
        let mut found = Findings {
            steps: vec![Step::Creation],
            notes: Vec::from_iter(configured.has_retention.then(|| RETENTION.to_owned())),
            problems: Vec::new(),
            lacks_gap_method: gap_method.is_err() && direct.gap_method(true).await?.is_ok(),
            gap_method: gap_method.clone(),
            fillable: Fillable { start: true, gaps: true },
            no_start: None,
            age_max_ms: configured.age_max_ms,
            bytes_max: configured.pass_max,
        };
        if restamps(&topic.real) {
            found.problems.push(RESTAMPS.to_owned());
            return Ok(found);
        }
        found.steps.push(Step::Holding);
        let step = if gap_method == Ok(GapMethod::Markers) { Step::Markers } else { Step::Transactions };
        found.note(step, gap_method.map(drop), "the copy stops at a gap that needs transaction markers");
        if step == Step::Markers && !configured.may_restamp {
            let chains = direct.try_chains(topic).await?;
            found.note(Step::Chains, chains, "any transactions take two round trips each");
        }
        let start = match configured.may_delete {
            true => direct.probe_start(&partition).await,
            false => Ok(Err("the target keeps cleanup.policy=compact".to_owned())),
        };
        match start {
            Err(PartitionError::Fatal(fatal)) => found.no_start = Some(fatal),
            start => {
                found.fillable.start =
                    found.note(Step::Start, start?, &format!("any offsets before the log start {MARKERS}"))
            }
        }
        if configs.is_compacted() {
            let fillers = direct.try_fillers(topic, configs).await?;
            found.fillable.gaps =
                found.note(Step::Fillers, fillers, &format!("any gaps of compaction {MARKERS}"));
            topic.hold(configs, &[]).await?;
        }
        Ok(found)
    }

    /// Returns the values of `--target-config` that a promoted topic does not have.
    fn ignored_choices(self, real: &TopicSettings) -> impl Iterator<Item = UnappliedChange> {
        self.config.target_config.iter().filter_map(|(name, value)| {
            let value = value.trim();
            let shown = real.value(name)?;
            let is_stored = is_same(&value.to_lowercase(), &shown.to_lowercase());
            (!is_stored).then(|| {
                UnappliedChange::new(&(name.to_owned(), Some(value.to_owned())), Cause::NotStored, real)
            })
        })
    }
}

impl Findings {
    /// Records a step that a copy may not need, and returns true if it has worked.
    fn note(&mut self, step: Step, result: Result<(), impl std::fmt::Display>, consequence: &str) -> bool {
        match &result {
            Ok(()) => self.steps.push(step),
            Err(reason) => self.notes.push(format!("{consequence}: {reason}")),
        }
        result.is_ok()
    }

    /// Records a final config that the topic lacks. A mirror leaves out those of the source's `changes` that are not essential.
    fn judge(&mut self, unmet: &UnappliedChange, changes: &[Change]) {
        if unmet.is_same_value() || matches!(unmet.cause, Cause::Needs(_)) {
            return;
        }
        if is_essential(&unmet.change.0) || !changes.contains(&unmet.change) {
            self.problems.push(format!("{unmet}; {}", unmet.remedy()));
        } else if unmet.cause == Cause::NotStored && unmet.shown.is_some() {
            // The dry run has reported the others.
            self.notes.push(unmet.to_string());
        }
    }
}
