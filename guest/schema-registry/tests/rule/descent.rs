//! Evolves random schemas whose true descent is known. The operator does what the messages say, and nothing else.

mod formats;
mod model;

use std::collections::BTreeSet;

use fastrand::Rng;
use verbatim_kit::registry::{self, Format, Schema, Severity};
use verbatim_kit::rule::{Keys, Verdict};

use self::model::{Leaf, Version};
use super::{framed, random, record};

const VERSIONS: usize = 7;
/// A remembered version of a subject that was deleted permanently has such an id.
const REMEMBERED: u32 = 1 << 31;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Style {
    Paths,
    List,
    Tags,
}

struct Story {
    format: Format,
    style: Style,
    versions: Vec<Version>,
    /// The ids that the subject lists.
    registered: Vec<u32>,
    /// The origins of the fields that are masked in some version.
    protected: BTreeSet<usize>,
    keys: Keys,
    answers: usize,
}

fn index(id: u32) -> usize {
    (id % REMEMBERED) as usize - 1
}

impl Story {
    /// Lets the operator protect a few fields of the first `known` versions.
    fn new(rng: &mut Rng, format: Format, style: Style, known: usize) -> Self {
        let mut versions = model::evolve(rng, VERSIONS);
        let mut protected = BTreeSet::new();
        let mut keys = Keys::new();
        for _ in 0..rng.u8(1..4) {
            let base = rng.usize(..known);
            let leaves = versions[base].leaves();
            let Some(chosen) = rng.choice(&leaves).filter(|leaf| protected.insert(leaf.origin)) else {
                continue;
            };
            let uses =
                leaves.iter().filter(|leaf| leaf.origin == chosen.origin).map(|leaf| leaf.path.clone());
            let paths = match style {
                Style::Paths if rng.bool() => vec![format!("$..{}", chosen.name)],
                Style::Paths => uses.collect(),
                Style::List => Vec::new(),
                Style::Tags => {
                    model::tag(rng, &mut versions[base..], chosen.origin);
                    // A new field with the tag of one that has just gone would count as its successor.
                    vec![format!("tag:T{}", chosen.origin)]
                }
            };
            keys.extend(paths.into_iter().map(|path| (format!("mask.{path}"), "auto".to_owned())));
        }
        if style == Style::List {
            let harmless =
                versions[known - 1].leaves().into_iter().filter(|leaf| !protected.contains(&leaf.origin));
            let paths = Vec::from_iter(harmless.map(|leaf| leaf.path).chain(["$.id".to_owned()]));
            keys.insert("readable".to_owned(), paths.join(","));
        }
        let registered = (1..=u32::try_from(known).unwrap()).collect();
        Self { format, style, versions, registered, protected, keys, answers: 0 }
    }

    fn schema(&self, id: u32) -> Schema {
        Schema::new(self.format, formats::schema(self.format, &self.versions[index(id)]))
    }

    /// Deletes the subject, softly or permanently. Some producers register their schemas again, in any order.
    fn delete_subject(&mut self, rng: &mut Rng) {
        let mut again =
            Vec::from_iter(self.registered.iter().copied().filter(|id| *id < REMEMBERED && rng.bool()));
        rng.shuffle(&mut again);
        if rng.bool() {
            self.registered.iter_mut().for_each(|id| *id |= REMEMBERED);
        }
        self.registered.extend(again);
    }

    /// Repeats a record until it is stored and the operator has nothing more to do.
    fn produce(&mut self, id: u32) {
        let all = self.registered.iter().map(|id| (*id, "orders-value", self.schema(*id)));
        registry::simulate("orders", all);
        let version = self.versions[index(id)].clone();
        let value = framed(id, &formats::value(self.format, &version));
        let mut said = Vec::new();
        for _ in 0..2_000 {
            let config = schema_registry::configure(self.keys.clone()).unwrap();
            let stored = match schema_registry::judge(&config, record(None, Some(value.clone()))) {
                Verdict::Change(changed) => changed.value,
                Verdict::Accept => Some(value.clone()),
                _ => None,
            };
            let reports = registry::take_reports();
            let is_readable = |leaf: &Leaf| {
                let bytes = formats::sought(self.format, leaf);
                stored.iter().any(|stored| stored.windows(bytes.len()).any(|part| part == bytes))
            };
            for leaf in version.leaves() {
                let is_protected = self.protected.contains(&leaf.origin);
                assert!(
                    !is_protected || !is_readable(&leaf),
                    "{} of {id} is readable\n{}",
                    leaf.path,
                    self.shown()
                );
                let must_be_readable = !is_protected && reports.is_empty() && self.style != Style::List;
                assert!(
                    !must_be_readable || is_readable(&leaf),
                    "{} of {id} is lost\n{}",
                    leaf.path,
                    self.shown()
                );
            }
            assert_eq!(stored.is_none(), reports.iter().any(|(severity, _)| *severity == Severity::Blocking));
            if reports.is_empty() {
                return;
            }
            assert_ne!(self.style, Style::List, "{reports:?}");
            // An operator may answer one question at a time.
            self.answer(&version, &reports[0].1);
            said = reports;
        }
        assert!(said.is_empty(), "the advice does not end: {said:?}\n{}", self.shown());
    }

    fn answer(&mut self, version: &Version, text: &str) {
        let offered = |option: &str| {
            let after = text.split(option).skip(1);
            Vec::from_iter(after.map(|rest| rest.split('\'').nth(1).unwrap().to_owned()))
        };
        let paths = offered("`--unmask ").concat();
        let is_meant = |leaf: &Leaf| {
            paths.split(',').any(|path| {
                leaf.path.trim_end_matches("[*]") == path.trim_end_matches("[*]")
                    || path == format!("$..{}", leaf.name)
            })
        };
        let meant = Vec::from_iter(version.leaves().into_iter().filter(is_meant));
        assert!(!meant.is_empty(), "{text}\n{}", self.shown());
        let answer = if self.protected.contains(&meant[0].origin) {
            let is_origin = |offer: &&String| {
                let mask = offer.split_once('=').unwrap().1;
                let mut all = self
                    .versions
                    .iter()
                    .flat_map(Version::leaves)
                    .filter(|leaf| leaf.origin == meant[0].origin);
                all.any(|leaf| {
                    [format!("tag:T{}", leaf.origin), format!("$..{}", leaf.name), leaf.path]
                        .iter()
                        .any(|name| name == mask)
                })
            };
            // It may hold other protected data than the rule suspects.
            offered("`--mask ").iter().find(is_origin).cloned().unwrap_or_else(|| format!("{paths}=auto"))
        } else {
            format!("{paths}=off")
        };
        let (paths, value) = answer.split_once('=').unwrap();
        self.keys.extend(paths.split(',').map(|path| (format!("mask.{path}"), value.to_owned())));
        self.answers += 1;
    }

    fn shown(&self) -> String {
        let schemas = self
            .registered
            .iter()
            .map(|id| format!("{id}: {}\n", formats::schema(Format::Protobuf, &self.versions[index(*id)])));
        format!("{}{:?}", String::from_iter(schemas), self.keys)
    }
}

/// Tells `VERBATIM_STORIES` stories, and returns the number of answers that they have needed.
fn tell(format: Format, style: Style) -> usize {
    let mut rng = random();
    let mut answers = 0;
    for _ in 0..std::env::var("VERBATIM_STORIES").map_or(60, |count| count.parse().unwrap()) {
        let known = rng.usize(1..=VERSIONS);
        let mut story = Story::new(&mut rng, format, style, known);
        for next in known + 1..=VERSIONS + 1 {
            if rng.u8(..5) == 0 {
                story.delete_subject(&mut rng);
            }
            for _ in 0..rng.u8(..4) {
                let usable = Vec::from_iter(story.registered.iter().copied().filter(|id| *id < REMEMBERED));
                rng.choice(usable).into_iter().for_each(|id| story.produce(id));
            }
            story.registered.extend((next <= VERSIONS).then(|| u32::try_from(next).unwrap()));
        }
        answers += story.answers;
    }
    answers
}

const FORMATS: [Format; 3] = [Format::Avro, Format::Protobuf, Format::JsonSchema];

#[test]
fn paths_follow_their_fields() {
    assert!(FORMATS.into_iter().all(|format| tell(format, Style::Paths) > 10));
}

#[test]
fn tags_follow_their_fields() {
    assert!(FORMATS.into_iter().all(|format| tell(format, Style::Tags) > 10));
}

#[test]
fn a_list_of_readable_fields_needs_no_answer() {
    assert!(FORMATS.into_iter().all(|format| tell(format, Style::List) == 0));
}
