//! Runs as plain text, to be read by people and replayed by tests.
//!
//! Each step is a line that begins with its name. The lines below it are indented: what a follower asked and was answered,
//! and every part of the state that changed. [`parse`] returns the steps.

use std::fmt::{self, Write as _};
use std::str::FromStr;

use crate::checker::Model as _;
use crate::fetch::{Answer, Request};
use crate::scene::Scene;
use crate::state::State;
use crate::steps::Action;

impl Action {
    /// The name of the step, and its numbers with their names.
    fn words(self) -> (&'static str, Vec<(&'static str, u8)>) {
        match self {
            Self::SourceElection { start, kept, epoch, end } => {
                let start = start.map(|start| ("start", start));
                let others = [("kept", kept), ("epoch", epoch), ("end", end)];
                ("source-election", start.into_iter().chain(others).collect())
            }
            Self::SourceRetention => ("source-retention", vec![]),
            Self::Kill(node) => ("kill", vec![("node", node)]),
            Self::Pause(node) => ("pause", vec![("node", node)]),
            Self::Return(node, end) => ("return", vec![("node", node), ("end", end)]),
            Self::ReturnEmpty(node) => ("return-empty", vec![("node", node)]),
            Self::Fence(node) => ("fence", vec![("node", node)]),
            Self::Unfence(node) => ("unfence", vec![("node", node)]),
            Self::Learn(node) => ("learn", vec![("node", node)]),
            Self::ElectPreferred => ("elect-preferred", vec![]),
            Self::ElectUnclean => ("elect-unclean", vec![]),
            Self::Write(node) => ("write", vec![("node", node)]),
            Self::Flush(node) => ("flush", vec![("node", node)]),
            Self::Trim(node) => ("trim", vec![("node", node)]),
            Self::Report(node) => ("report", vec![("node", node)]),
            Self::Fetch(node, leader) => ("fetch", vec![("node", node), ("leader", leader)]),
            Self::Alter(leader, node) => ("alter", vec![("leader", leader), ("node", node)]),
            Self::Read(node) => ("read", vec![("node", node)]),
        }
    }
}

impl fmt::Display for Action {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, numbers) = self.words();
        write!(out, "{name}")?;
        numbers.iter().try_for_each(|(name, number)| write!(out, " {name}={number}"))
    }
}

impl FromStr for Action {
    type Err = String;

    fn from_str(line: &str) -> Result<Self, String> {
        let (name, rest) = line.split_once(' ').unwrap_or((line, ""));
        let number = |word: &str| word.split_once('=').and_then(|(_, number)| number.parse().ok());
        let numbers: Option<Vec<u8>> = rest.split_whitespace().map(number).collect();
        let action = match (name, numbers.unwrap_or_default().as_slice()) {
            ("source-election", &[kept, epoch, end]) => {
                Self::SourceElection { start: None, kept, epoch, end }
            }
            ("source-election", &[start, kept, epoch, end]) => {
                Self::SourceElection { start: Some(start), kept, epoch, end }
            }
            ("source-retention", []) => Self::SourceRetention,
            ("kill", &[node]) => Self::Kill(node),
            ("pause", &[node]) => Self::Pause(node),
            ("return", &[node, end]) => Self::Return(node, end),
            ("return-empty", &[node]) => Self::ReturnEmpty(node),
            ("fence", &[node]) => Self::Fence(node),
            ("unfence", &[node]) => Self::Unfence(node),
            ("learn", &[node]) => Self::Learn(node),
            ("elect-preferred", []) => Self::ElectPreferred,
            ("elect-unclean", []) => Self::ElectUnclean,
            ("write", &[node]) => Self::Write(node),
            ("flush", &[node]) => Self::Flush(node),
            ("trim", &[node]) => Self::Trim(node),
            ("report", &[node]) => Self::Report(node),
            ("fetch", &[node, leader]) => Self::Fetch(node, leader),
            ("alter", &[leader, node]) => Self::Alter(leader, node),
            ("read", &[node]) => Self::Read(node),
            _ => return Err(format!("{line:?} is no step")),
        };
        Ok(action)
    }
}

impl fmt::Display for Request {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "leader-epoch={} start={} offset={}", self.epoch, self.start, self.offset)?;
        self.last.map_or(Ok(()), |last| write!(out, " last-epoch={last}"))
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OutOfRange { start, end } => write!(out, "out-of-range start={start} end={end}"),
            Self::Diverging(diverging) => {
                write!(out, "diverging epoch={} end={}", diverging.epoch, diverging.end)
            }
            Self::Records { batch, high_watermark, start } => {
                write!(out, "records high-watermark={high_watermark} start={start}")?;
                batch.map_or(Ok(()), |(at, batch)| write!(out, " batch={at} epoch={}", batch.epoch()))
            }
        }
    }
}

/// The parts of a state, one line each.
fn lines(state: &State, scene: &Scene) -> Vec<String> {
    let State { source, partition, .. } = state;
    let leader = partition.leader.map_or("none".to_owned(), |leader| leader.to_string());
    let mut lines = vec![
        format!("source {:?} epoch={} acknowledged={}", source.log, source.epoch, state.acknowledged),
        format!(
            "controller leader={leader} epoch={} isr={:?} eligible={:?} unfenced={:?}",
            partition.epoch, partition.isr, partition.eligible, partition.unfenced
        ),
    ];
    for (node, (replica, kind)) in state.replicas.iter().zip(scene.kinds).enumerate() {
        let running = if replica.running { "" } else { " down" };
        let leads = replica.leader.is_some_and(|leader| usize::from(leader) == node);
        let role = if leads { " leads" } else { "" };
        let mut line = format!("{kind:?} {node} {:?} high-watermark={}", replica.log, replica.high_watermark);
        let _ = write!(line, " knows-epoch={}{role}{running} [{:?}]", replica.epoch, replica.epochs);
        lines.push(line.to_lowercase());
    }
    lines.extend(state.reader.map(|reader| format!("reader {:?} epoch={}", reader.log, reader.epoch)));
    lines
}

/// Writes a run.
pub fn print(scene: &Scene, run: &[Action]) -> String {
    let mut state = scene.start();
    let mut known = lines(&state, scene);
    let mut text = format!("# {}\n", scene.name);
    known.iter().for_each(|line| text += &format!("# {line}\n"));
    for action in run {
        let turn = scene.turn(&state, *action);
        text += &format!("{action}\n");
        if let Some((_, request, answer)) = turn.exchange {
            text += &format!("  request {request}\n  answer {answer}\n");
        }
        let next = lines(&turn.state, scene);
        let changed = next.iter().zip(&known).filter(|(new, old)| new != old);
        changed.for_each(|(line, _)| text += &format!("  {line}\n"));
        if let Some(violation) = turn.violation {
            text += &format!("  violates {violation:?}\n");
        }
        state = turn.state;
        known = next;
    }
    text
}

/// Returns the steps of a run that [`print()`] wrote.
pub fn parse(text: &str) -> Result<Vec<Action>, String> {
    let steps = text.lines().filter(|line| !line.starts_with(['#', ' ']));
    steps.map(str::parse).collect()
}

/// Returns a random run. The same seed gives the same run.
pub fn sample(scene: &Scene, seed: u64, steps: usize) -> Vec<Action> {
    let mut state = scene.start();
    let mut run = Vec::new();
    let mut random = seed.wrapping_mul(2).wrapping_add(1);
    let mut actions = Vec::new();
    for _ in 0..steps {
        actions.clear();
        scene.actions(&state, &mut actions);
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let choice = usize::try_from(random >> 33).unwrap_or_default() % actions.len().max(1);
        let Some(action) = actions.get(choice) else { break };
        run.push(*action);
        state = scene.turn(&state, *action).state;
    }
    run
}
