//! Running applications, and everything that they have reported.

use super::programs::Family;
use super::{INPUT, Site};
use crate::migration::PATIENCE;
use crate::wait_for;
use anyhow::{Context as _, bail, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

/// Each producer writes a record to each partition in each interval.
#[derive(Debug, Clone, Copy)]
pub struct Pace {
    /// The partitions of each topic.
    pub partitions: usize,
    /// The interval, which is also the time that a fetch waits.
    pub interval_ms: u64,
}

/// A record that was acknowledged or read.
#[derive(Debug)]
pub struct Seen {
    /// The time of its report.
    pub at: Instant,
    /// Its partition.
    pub partition: usize,
    /// Its offset, unless the client does not know it.
    pub offset: Option<u64>,
    /// Its value.
    pub value: String,
}

/// A producer or a group. Its name is that of its group, its transactional id and its output.
#[derive(Debug)]
pub struct Application {
    /// Its client library.
    pub family: Family,
    /// One of those in `tests/tools/live/README.md`.
    pub role: &'static str,
    /// The records of all instances in their order.
    pub records: Vec<Seen>,
    /// The number of times that an instance has got an assignment.
    pub assignments: usize,
    /// The client id of each running instance, and whether it has got or written a partition.
    pub instances: BTreeMap<String, bool>,
}

/// The applications of all families, which are killed when this is dropped.
#[derive(Debug)]
pub struct Fleet {
    /// The applications by their names.
    pub applications: BTreeMap<String, Application>,
    /// Collects the errors of the applications, for a test that judges them later. While it is `None`, an error ends any wait.
    pub errors: Option<Vec<String>>,
    /// The problems from which librdkafka recovers by itself.
    pub notices: Vec<String>,
    /// The address that further instances get.
    pub bootstrap: String,
    partitions: usize,
    started: usize,
    processes: BTreeMap<Family, Child>,
    lines: Receiver<(Instant, String)>,
}

impl Application {
    /// Returns true unless it reads.
    pub fn is_producer(&self) -> bool {
        matches!(self.role, "produce" | "transact")
    }

    /// Returns true if it writes what it reads to a topic.
    pub fn has_output(&self) -> bool {
        matches!(self.role, "copy" | "stream")
    }

    /// Returns the longest time between two records of a partition that ends after this instant.
    pub fn longest_pause(&self, since: Instant) -> Duration {
        let mut last = BTreeMap::new();
        let pause =
            |seen: &Seen| (seen.at > since).then_some(seen.at - last.insert(seen.partition, seen.at)?);
        self.records.iter().filter_map(pause).max().unwrap_or_default()
    }
}

impl Fleet {
    /// Creates the topics, and starts an instance for each of these roles, which spaces separate. Waits until all work.
    pub fn start(site: &Site, pace: Pace, roles: &[(Family, &'static str)]) -> anyhow::Result<Self> {
        let Pace { partitions, interval_ms } = pace;
        let folder = site.clusters.folder();
        let create = |topic: &str| site.active().run(&format!("create {topic} {partitions} -1"));
        create(INPUT)?;
        let (sender, lines) = mpsc::channel();
        let bootstrap = site.bootstrap.clone();
        let applications = Default::default();
        let errors = Default::default();
        let notices = Default::default();
        let started = Default::default();
        let processes = Default::default();
        let mut fleet =
            Self { applications, errors, notices, bootstrap, partitions, started, processes, lines };
        for &(family, roles) in roles {
            let mut command = family.command()?;
            let sender = sender.clone();
            command.args([INPUT, &partitions.to_string(), &interval_ms.to_string()]).current_dir(folder);
            command
                .envs(site.variables.clone())
                .stderr(File::create(folder.join(format!("{family:?}.log")))?);
            let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
            let output = BufReader::new(child.stdout.take().context("no standard output")?);
            thread::spawn(move || {
                output.lines().map_while(Result::ok).try_for_each(|line| sender.send((Instant::now(), line)))
            });
            fleet.processes.insert(family, child);
            for role in BTreeSet::from_iter(roles.split(' ')) {
                let records = Default::default();
                let assignments = Default::default();
                let instances = Default::default();
                let application = Application { family, role, records, assignments, instances };
                application.has_output().then(|| create(&Self::name(family, role))).transpose()?;
                fleet.applications.insert(Self::name(family, role), application);
            }
        }
        // The first rebalances are over before there are records.
        for are_producers in [false, true] {
            for name in roles
                .iter()
                .flat_map(|(family, roles)| roles.split(' ').map(|role| Self::name(*family, role)))
            {
                if fleet.application(&name)?.is_producer() == are_producers {
                    fleet.add(&name)?;
                }
            }
            fleet.wait_for_instances()?;
        }
        fleet.wait_for_progress()?;
        Ok(fleet)
    }

    /// Returns the name of an application.
    pub fn name(family: Family, role: &str) -> String {
        format!("limited-{family:?}-{role}")
    }

    /// Starts a further instance of an application, and returns its client id.
    pub fn add(&mut self, name: &str) -> anyhow::Result<String> {
        self.started += 1;
        let instance = format!("{name}.{}", self.started);
        let application = self.application(name)?;
        application.instances.insert(instance.clone(), false);
        let family = application.family;
        let role = application.role;
        self.send(family, &format!("{instance} {role} {name} {}", self.bootstrap))?;
        Ok(instance)
    }

    /// Returns the client ids of the running instances of some applications.
    pub fn instances(&self, is_meant: impl Fn(&Application) -> bool) -> Vec<String> {
        self.applications
            .values()
            .filter(|one| is_meant(one))
            .flat_map(|one| one.instances.keys().cloned())
            .collect()
    }

    /// Stops instances. Producers await their results, and consumers commit and leave.
    pub fn stop(&mut self, instances: &[String]) -> anyhow::Result<()> {
        for instance in instances {
            let family = self.application(instance)?.family;
            self.send(family, instance)?;
        }
        self.wait_for("end", |one| !instances.iter().any(|instance| one.instances.contains_key(instance)))
    }

    /// Waits until each instance has got or written a partition.
    pub fn wait_for_instances(&mut self) -> anyhow::Result<()> {
        self.wait_for("start", |one| one.instances.values().all(|works| *works))
    }

    /// Waits until each running application has seen a record in each partition that was not yet acknowledged at this call.
    pub fn wait_for_progress(&mut self) -> anyhow::Result<()> {
        let since = Instant::now();
        let partitions = self.partitions;
        let has_all = |one: &Application, is_new: &dyn Fn(&Seen) -> bool| {
            let new = one.records.iter().rev().take_while(|seen| seen.at > since).filter(|seen| is_new(seen));
            one.instances.is_empty()
                || BTreeSet::from_iter(new.map(|seen| seen.partition)).len() == partitions
        };
        self.wait_for("write", |one| !one.is_producer() || has_all(one, &|_| true))?;
        let written = self.applications.values().filter(|one| one.is_producer()).flat_map(|one| &one.records);
        let old = BTreeSet::from_iter(written.map(|seen| &seen.value))
            .into_iter()
            .cloned()
            .collect::<BTreeSet<_>>();
        self.wait_for("progress", |one| has_all(one, &|seen| !old.contains(&seen.value)))
    }

    /// Waits until a condition holds for each application.
    pub fn wait_for(&mut self, what: &str, holds: impl Fn(&Application) -> bool) -> anyhow::Result<()> {
        let mut late = Vec::new();
        let result = wait_for(what, PATIENCE, || {
            thread::sleep(Duration::from_millis(100));
            self.read_reports()?;
            late = Vec::from_iter(
                self.applications.iter().filter(|(_, one)| !holds(one)).map(|(name, _)| name.clone()),
            );
            Ok(late.is_empty().then_some(()))
        });
        result.with_context(|| format!("waiting for {late:?}; errors: {:?}", self.errors))
    }

    fn read_reports(&mut self) -> anyhow::Result<()> {
        let mut errors = Vec::new();
        while let Ok((at, line)) = self.lines.try_recv() {
            let words = Vec::from_iter(line.split(' '));
            let (&instance, event) = words.split_first().context("an empty line")?;
            let Application { records, assignments, instances, .. } = self.application(instance)?;
            match *event {
                ["record", partition, offset, value] => {
                    records.push(Seen {
                        at,
                        partition: partition.parse()?,
                        offset: offset.parse().ok(),
                        value: value.to_owned(),
                    });
                    instances.entry(instance.to_owned()).and_modify(|works| *works = true);
                }
                ["assigned", count] => {
                    *assignments += 1;
                    instances.entry(instance.to_owned()).and_modify(|works| *works |= count != "0");
                }
                ["ended"] => drop(instances.remove(instance)),
                ["notice", ..] => self.notices.push(line),
                _ => errors.push(line),
            }
        }
        self.errors.iter_mut().for_each(|collected| collected.append(&mut errors));
        ensure!(errors.is_empty(), "applications have seen errors:\n{:.4000}", errors.join("\n"));
        for (family, process) in &mut self.processes {
            if let Some(status) = process.try_wait()? {
                bail!("the program with {family:?} has ended: {status}");
            }
        }
        Ok(())
    }

    fn application(&mut self, name_or_instance: &str) -> anyhow::Result<&mut Application> {
        let name = name_or_instance.split('.').next().unwrap_or_default();
        self.applications.get_mut(name).with_context(|| format!("no application {name}"))
    }

    fn send(&self, family: Family, line: &str) -> anyhow::Result<()> {
        let input = self.processes.get(&family).and_then(|process| process.stdin.as_ref());
        Ok(writeln!(input.context("no such program")?, "{line}")?)
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        for process in self.processes.values_mut() {
            // It may have ended already.
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}
