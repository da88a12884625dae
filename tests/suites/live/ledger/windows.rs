//! Judges the reports of a run window by window. A window has at most one fault, which excuses nothing in any other.

use super::permitted::{Anomaly, Permit};
use super::records::{Sent, Stored, application_of};
use anyhow::Context as _;
use std::collections::{BTreeMap, BTreeSet};
use verbatim_tests::migration::live::Application;

/// What earlier windows have dealt with.
#[derive(Default)]
pub(in crate::live) struct Judge(BTreeMap<String, Account>);

/// All that was irregular in a window, as lines for people.
#[derive(Debug, Default)]
pub(in crate::live) struct Verdict {
    pub(in crate::live) excused: Vec<String>,
    pub(in crate::live) offences: Vec<String>,
}

#[derive(Default)]
struct Account {
    /// The number of the application's reports that are judged.
    reports: usize,
    /// The partitions and offsets of the records that it has reported, or that it was found to have left out.
    settled: BTreeSet<(usize, u64)>,
    /// The highest offset that it has reported in each partition. A producer has one for each instance.
    highest: BTreeMap<(usize, Option<String>), u64>,
}

/// The offset and the writing instance of each record in the input, by its partition and value.
type Places<'a> = BTreeMap<(usize, &'a str), (u64, &'a str)>;

impl Judge {
    /// Judges these errors, and the records that were reported since the last call. The input must have all of them.
    pub(super) fn close_window(
        &mut self,
        fault: Option<&str>,
        input: &[Stored],
        applications: &BTreeMap<String, Application>,
        errors: &[String],
    ) -> anyhow::Result<Verdict> {
        let mut places = Places::new();
        let mut verdict = Verdict::default();
        for Stored { key, offset, value } in input {
            places.insert((*key, value), (*offset, serde_json::from_str::<Sent>(value)?.id));
        }
        let mut used = BTreeMap::<_, Vec<_>>::new();
        for error in errors {
            let name = application_of(error);
            let permit = applications
                .get(name)
                .and_then(|application| Permit::all(fault, application).find(|permit| permit.lists(error)));
            used.entry(name).or_default().extend(permit);
            verdict.add(error, permit);
        }
        for (name, application) in applications {
            let silent = Permit::all(fault, application).filter(|permit| permit.errors.is_empty());
            let permits = Vec::from_iter(silent.chain(used.remove(name.as_str()).unwrap_or_default()));
            let account = self.0.entry(name.clone()).or_default();
            for (anomaly, records) in account.update(name, application, &places)? {
                let finding =
                    format!("{name}: {anomaly:?}: {} records, {:.300}", records.len(), records.join(", "));
                verdict.add(&finding, permits.iter().copied().find(|permit| permit.excuses == Some(anomaly)));
            }
        }
        Ok(verdict)
    }
}

impl Verdict {
    fn add(&mut self, finding: &str, permit: Option<&Permit>) {
        match permit {
            Some(permit) => self.excused.push(format!("{finding} (permitted: {})", permit.reason)),
            None => self.offences.push(finding.to_owned()),
        }
    }
}

impl Account {
    /// Takes in the application's new reports, and returns the records with which something is wrong.
    fn update(
        &mut self,
        name: &str,
        application: &Application,
        places: &Places<'_>,
    ) -> anyhow::Result<BTreeMap<Anomaly, Vec<String>>> {
        let mut found = BTreeMap::<_, Vec<_>>::new();
        let is_producer = application.is_producer();
        let mut note = |anomaly, partition, offset| {
            found.entry(anomaly).or_default().push(format!("{offset} of partition {partition}"));
        };
        let lane = |partition, writer: &str| (partition, is_producer.then(|| writer.to_owned()));
        for seen in application.records.iter().skip(self.reports) {
            let place = places.get(&(seen.partition, seen.value.as_str()));
            let &(offset, writer) = place.with_context(|| format!("{name}: lost {seen:?}"))?;
            let highest = self.highest.entry(lane(seen.partition, writer)).or_default();
            if !self.settled.insert((seen.partition, offset)) {
                note(Anomaly::Repeated, seen.partition, offset);
            } else if offset < *highest && !is_producer {
                // A producer can learn of a retried batch after a later one.
                note(Anomaly::Reordered, seen.partition, offset);
            }
            *highest = offset.max(*highest);
        }
        self.reports = application.records.len();
        for (&(partition, _), &(offset, writer)) in places {
            if is_producer && application_of(writer) != name {
                continue;
            }
            // The reports of later records may still be on their way.
            let is_due = self.highest.get(&lane(partition, writer)).is_some_and(|highest| offset < *highest)
                || is_producer && !application.instances.contains_key(writer);
            if is_due && self.settled.insert((partition, offset)) {
                note(Anomaly::Unreported, partition, offset);
            }
        }
        Ok(found)
    }
}
