//! Runs the state machine: gives it the facts, performs its actions, and owns the host and the mirror meanwhile.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use futures_util::{FutureExt as _, TryFutureExt as _};
use tokio::time::{Instant, sleep};
use verbatim_client::BoxFuture;
use verbatim_client::cluster::Acl;
use verbatim_client::membership::Retained;
use verbatim_mirror::direct::{Overtaken, Sealed};
use verbatim_mirror::mirror::{Inspector, Mirror, MirrorConfig};
use verbatim_switch::Scope;

use super::Migration;
use super::actions::{Actions, Undo};
use super::assessing;
use super::finish::{self, Promoted};
use super::hold_steps::HoldSteps;
use super::host::Host;
use super::last_look::{self, Copied};
use super::live;
use super::machine::{Action, Machine, Outcome, Route};
use super::observers::Observers;
use super::obstacles::Obstacle;
use super::plan::{MOVED, Plan, Step};
use super::readiness::{Hold, LastLook};
use super::renewal;
use super::report::{Report, Stopped};
use super::source::Source;
use super::status::Phase;
use super::strictness;
use super::target::Target;
use super::verification::place;
use super::waves::readers;

/// The intervals between two decisions, before the cut-over and during it.
const TICKS: [Duration; 2] = [Duration::from_millis(200), Duration::from_millis(20)];
/// An interval is at least this multiple of the time that a decision takes, up to a limit.
const TICK_FACTOR: u32 = 10;
const TICK_MAX: Duration = Duration::from_secs(2);

/// The result of an action, with what later ones need.
enum ActionResult {
    Outcome(Outcome),
    Host(Option<Box<Host>>),
    Unsealed,
    Permissions(BTreeSet<Acl>),
    Sealed(Option<Sealed>),
    End(anyhow::Result<Box<Report>>),
}

type Work<'a> = BoxFuture<'a, anyhow::Result<ActionResult>>;

/// The resources of a migration.
struct Run<'a> {
    migration: &'a Migration,
    plan: &'a Plan,
    config: MirrorConfig,
    observers: Observers,
    observing: Option<BoxFuture<'a, ()>>,
    work: Option<Work<'a>>,
    host: Option<Host>,
    /// Shared only with `work`.
    mirror: Option<Arc<Mirror>>,
    inspector: Option<Inspector>,
    permissions: Arc<BTreeSet<Acl>>,
    /// The topics that this run has tried to fence.
    fenced: BTreeSet<String>,
    /// Keeps the stopped mirror's partitions until the seal, so that the hold need not wait for other mirrors.
    retained: Option<Retained>,
    sealed: Option<Sealed>,
    promoted: Option<Promoted>,
    hold_steps: HoldSteps,
}

pub(super) async fn run(migration: &Migration, mut plan: Plan) -> anyhow::Result<Report> {
    ensure!(plan.problems.is_empty(), "nothing was changed: {}", plan.problems.join("; "));
    loop {
        let may_go_on = || !migration.confirmed.is_cancelled() && !migration.stop.is_cancelled();
        let own = migration.following(&plan);
        let judged = |report| strictness::judge_report(&own.config, &plan, report);
        if plan.is_direct {
            renewal::complete_interrupted(&own.config, &own.clusters).await?;
        }
        renewal::delete_orphans(&plan).await?;
        super::waves::security::copy(&own, &plan).await?;
        if own.config.part.is_some() && plan.topics.is_empty() {
            return watched(&own, &plan, readers::run(&own, &plan)).await.map(judged);
        }
        let error = match watched(&own, &plan, follow(&own, &plan)).await {
            Err(error)
                if error.is::<Overtaken>()
                    && !error.is::<Stopped>()
                    && may_go_on()
                    && own.config.part.is_none() =>
            {
                error
            }
            result => return result.map(judged),
        };
        // Another command has taken some of the topics. A standby keeps the other copies current, but begins no new ones.
        plan = migration.check().await;
        let pending = plan.pending();
        if !plan.problems.is_empty() || pending.is_empty() || pending != plan.with(&[Step::Resume]) {
            return Err(error);
        }
    }
}

/// Keeps the verdicts about applications current during some work, whose report gets those that the plan has lacked.
async fn watched(
    migration: &Migration,
    plan: &Plan,
    work: impl Future<Output = anyhow::Result<Report>>,
) -> anyhow::Result<Report> {
    let mut report = tokio::select! {
        biased;
        never = assessing::keep_assessing(migration, plan) => match never {},
        report = work => report?,
    };
    report
        .notes
        .extend(assessing::late_dangers(migration, plan).iter().map(|danger| format!("warning: {danger}")));
    Ok(report)
}

async fn follow(migration: &Migration, plan: &Plan) -> anyhow::Result<Report> {
    let (mut machine, first) = Machine::start(Route {
        has_pending: !plan.pending().is_empty(),
        has_begun_promotions: !plan.with(&[Step::Promote]).is_empty(),
        rehearses: plan.needs_rehearsal(),
        is_direct: plan.is_direct,
        is_live: plan.cut_over.is_some(),
        fences: migration.config.fences_first(),
        inherits_fence: plan.inherits_fence,
        timeout: migration.config.timeout,
    });
    let mut run = Run::new(migration, plan);
    let mut outcome = None;
    run.begin(first);
    loop {
        let begun = Instant::now();
        let [slow, fast] = TICKS;
        if let Some(action) = run.decide(&mut machine, outcome) {
            run.begin(action);
        }
        let tick = if machine.phase() == Some(Phase::CuttingOver) { fast } else { slow };
        let factor = if machine.awaits_last_records() { 1 } else { TICK_FACTOR };
        outcome = match run.wait(begun.elapsed().saturating_mul(factor).clamp(tick, TICK_MAX)).await {
            Some(Ok(ActionResult::End(result))) => return result.map(|report| *report),
            ended => {
                ended.map(|ended| ended.and_then(|output| run.keep(output)).unwrap_or_else(Outcome::Failed))
            }
        };
    }
}

impl<'a> Run<'a> {
    fn new(migration: &'a Migration, plan: &'a Plan) -> Self {
        let config = plan.mirror(&migration.config, &MOVED);
        Self {
            migration,
            plan,
            config,
            observers: Observers::default(),
            observing: None,
            work: None,
            host: None,
            mirror: None,
            inspector: None,
            permissions: Arc::default(),
            fenced: BTreeSet::new(),
            retained: None,
            sealed: None,
            promoted: None,
            hold_steps: HoldSteps::default(),
        }
    }

    /// Lets the machine move on, and shows its status.
    fn decide(&mut self, machine: &mut Machine, outcome: Option<Outcome>) -> Option<Action> {
        self.mirror.iter().for_each(|mirror| self.observers.look_at(mirror));
        let mut status = self.migration.status.borrow().clone();
        let hold = self.plan.cut_over.as_ref().map(|live| Hold {
            time: live.hold_time(),
            limit: live.hold_max(),
            waits_for: live.waits_for(),
        });
        let action = self.observers.with_facts(
            self.migration,
            machine.is_fenced(),
            hold.unwrap_or_default(),
            |facts| {
                self.observers.describe(facts, &mut status);
                machine.next(facts, outcome)
            },
        );
        if let Some(phase) = machine.phase() {
            status.obstacle = match phase {
                Phase::Preparing if self.plan.host.is_some() => Some("the host joins the cluster".to_owned()),
                Phase::Preparing => Some("the target is being prepared".to_owned()),
                _ => machine.obstacle.as_ref().map(|obstacle| obstacle.text.clone()),
            };
            status.phase = phase;
            status.is_fenced = machine.is_fenced();
            self.migration.status.send_replace(status);
        }
        if machine.awaits_verification() {
            self.observers.hurry();
        }
        action
    }

    /// Waits for the end of the action, or for a failure of the mirror or the host, at most for this time.
    async fn wait(&mut self, time: Duration) -> Option<anyhow::Result<ActionResult>> {
        let is_idle = self.work.is_none();
        let mirror = self.mirror.as_mut().and_then(Arc::get_mut).filter(|_| is_idle);
        let ended = tokio::select! {
            biased;
            output = if_any(self.work.as_mut()) => output,
            () = if_any(self.observing.as_mut()) => Err(anyhow!("the source is no longer watched")),
            failure = if_any(self.host.as_ref().map(Host::failed)) => Err(failure),
            ended = if_any(mirror.map(Mirror::ended)) => {
                Err(ended.map_or_else(|error| anyhow!("{error}"), |_| anyhow!("the mirror has ended")))
            }
            () = sleep(time) => return None,
        };
        self.work = None;
        Some(ended)
    }

    fn keep(&mut self, output: ActionResult) -> anyhow::Result<Outcome> {
        match output {
            ActionResult::Outcome(outcome) => return Ok(outcome),
            ActionResult::Host(Some(host)) => {
                self.config.target.bootstrap = vec![host.address.clone()];
                self.host = Some(*host);
            }
            ActionResult::Unsealed => {
                if self.observing.is_none() {
                    self.observing = Some(self.observers.start(self.migration, self.plan, &self.config)?);
                }
                let mirror = self.mirror.get_or_insert_with(|| Arc::new(Mirror::start(self.config.clone())));
                self.inspector = Some(mirror.inspector());
            }
            ActionResult::Permissions(permissions) => self.permissions = Arc::new(permissions),
            ActionResult::Sealed(sealed) => self.sealed = sealed,
            ActionResult::Host(None) | ActionResult::End(_) => {}
        }
        Ok(Outcome::Done)
    }

    /// Abandons the action that runs, and begins this one.
    fn begin(&mut self, action: Action) {
        tracing::info!(action = action.name(), "a step of the migration begins");
        verbatim_switch::pause_point(action.name());
        self.work = None;
        self.hold_steps.begin(&action, Instant::now());
        match action {
            // Stop the observers, whose requests would lengthen the hold. The last records are compared after the
            // switch.
            Action::Hold(_) => self.observing = None,
            Action::Switch | Action::Complete | Action::Undo { .. } => {
                self.observing = None;
                self.inspector = None;
                self.retained = None;
            }
            _ => {}
        }
        let migration = self.migration;
        let plan = self.plan;
        let actions =
            Actions { migration, plan, target: Target::new(&migration.clusters.target, &self.config) };
        let done = |()| ActionResult::Outcome(Outcome::Done);
        self.work = Some(match action {
            Action::Wait => return,
            Action::Rehearse => actions.rehearse().map_ok(done).boxed(),
            Action::Prepare => {
                actions.prepare().map_ok(|host| ActionResult::Host(host.map(Box::new))).boxed()
            }
            Action::Resume => actions.resume().map_ok(done).boxed(),
            Action::Open => actions.unseal(self.topics()).map_ok(|()| ActionResult::Unsealed).boxed(),
            Action::PrepareSwitch => actions.prepare_switch(self.scope()).map_ok(done).boxed(),
            Action::AwaitGap => actions.await_gap(self.scope()).map_ok(ActionResult::Outcome).boxed(),
            Action::Hold(ends) => actions.hold(self.scope(), ends).map_ok(done).boxed(),
            Action::CopyRest => attempt(
                actions
                    .copy_rest(self.scope(), self.mirror.clone(), self.look())
                    .map_ok(ActionResult::Outcome),
            ),
            Action::Announce => actions.announce().map_ok(done).boxed(),
            Action::Switch => actions.switch().map_ok(done).boxed(),
            Action::Fence(topics) => {
                self.fenced.extend(topics.iter().cloned());
                actions.fence(topics).map_ok(done).boxed()
            }
            Action::Refresh => {
                attempt(actions.refresh(self.mirror.clone()).map_ok(ActionResult::Permissions))
            }
            Action::Look => {
                attempt(self.look().map_ok(|look| ActionResult::Outcome(Outcome::Looked(Arc::new(look)))))
            }
            Action::Stop => actions.stop(self.retire_mirror()).map_ok(done).boxed(),
            Action::Seal(look) => self.seal(actions, look),
            Action::Promote(look) => {
                self.promoted = Some(self.promoted(&look));
                actions.promote(look, self.sealed.take()).map_ok(ActionResult::Outcome).boxed()
            }
            Action::Complete => {
                let look = self.promoted.as_ref().map(|promoted| Arc::clone(&promoted.source));
                actions.complete(look.unwrap_or_default()).map_ok(done).boxed()
            }
            Action::Finish => {
                let report = finish::finish(migration, plan, self.promoted.take(), self.host.take());
                report.map(|report| Ok(ActionResult::End(Ok(Box::new(report))))).boxed()
            }
            Action::Undo { cause, unseals, lifts_fence } => {
                let mirror = self.mirror.take().and_then(Arc::into_inner);
                let host = self.host.take();
                let hold = plan.cut_over.as_ref().and_then(|live| self.hold_steps.describe(live.hold_max()));
                let undo = Undo { cause, unseals, lifts_fence, topics: self.topics(), mirror, host, hold };
                actions.undo(undo).map(|error| Ok(ActionResult::End(Err(error)))).boxed()
            }
        });
    }

    fn look(&self) -> BoxFuture<'a, anyhow::Result<LastLook>> {
        let migration = self.migration;
        let source = self.source();
        let positions = &self.plan.positions;
        let copied = self.inspector.clone().map(|inspector| Copied {
            inspector,
            snapshot: Arc::clone(&self.observers.snapshot),
            inventory: Arc::clone(&self.observers.inventory),
            permissions: Arc::clone(&self.permissions),
        });
        Box::pin(async move {
            last_look::look(migration, &source, positions, &copied.context("no mirror has run")?).await
        })
    }

    fn retire_mirror(&mut self) -> Option<Mirror> {
        let mirror = self.mirror.take().and_then(Arc::into_inner)?;
        if self.plan.cut_over.is_some() {
            self.retained = mirror.retain(self.observers.snapshot.partitions.iter().map(place));
        }
        Some(mirror)
    }

    fn seal(&mut self, actions: Actions<'a>, look: Arc<LastLook>) -> Work<'a> {
        let sealed = if self.plan.cut_over.is_some() {
            let have_passed = self.observers.have_passed(&look.topics());
            actions.seal_in_hold(self.source(), look, have_passed, self.retained.take()).boxed()
        } else {
            actions.seal(look, false, None).boxed()
        };
        attempt(sealed.map_ok(|sealed| sealed.map_or_else(blocked, ActionResult::Sealed)))
    }

    fn promoted(&self, look: &Arc<LastLook>) -> Promoted {
        Promoted {
            source: Arc::clone(look),
            permissions: Arc::clone(&self.permissions),
            snapshot: Arc::clone(&self.observers.snapshot),
            inventory: Arc::clone(&self.observers.inventory),
            verified: self.observers.verified_ends(),
            last_write: self.observers.last_write(),
        }
    }

    fn source(&self) -> Source {
        Source::new(&self.migration.clusters.source, &self.config)
    }

    fn scope(&self) -> Scope {
        let readers = self.observers.snapshot.groups.iter().map(|one| &one.group).chain(&self.plan.groups);
        live::scope(&self.migration.config, self.topics(), readers.cloned().collect())
    }

    /// Returns the topics that this run moves, including those that were created after the plan.
    fn topics(&self) -> BTreeSet<String> {
        let mirrored = self.observers.snapshot.partitions.iter().map(|one| one.topic.as_str());
        mirrored.chain(self.plan.pending()).map(str::to_owned).chain(self.fenced.clone()).collect()
    }
}

/// Lets the error of some work end only this attempt to cut over.
fn attempt<'a>(work: impl Future<Output = anyhow::Result<ActionResult>> + Send + 'a) -> Work<'a> {
    work.map(|result| Ok(result.unwrap_or_else(|error| blocked(format!("{error:#}").into())))).boxed()
}

const fn blocked(obstacle: Obstacle) -> ActionResult {
    ActionResult::Outcome(Outcome::Blocked(obstacle))
}

async fn if_any<T>(work: Option<impl Future<Output = T>>) -> T {
    match work {
        Some(work) => work.await,
        None => pending().await,
    }
}
