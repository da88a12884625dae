//! Compares the effective configs of a topic with those that its copy will have after a promotion.

mod limits;
mod read;
#[cfg(test)]
mod tests;
mod translation;

use std::collections::BTreeMap;

use verbatim_client::cluster::{Setting, TopicSettings};
use verbatim_protocol::topic_properties::{
    COMPACTION, EXACT, MODULE, PREFIX, REPORT, REWIND, REWRITE, RULES,
};

use crate::inventory::{Inventory, Item, Kind, State};
pub(crate) use read::{Reader, cluster_defaults, is_protected, read, values};
pub(crate) use translation::{AFTER_MAX, BEFORE_MAX, DIFFERENCE_MAX, TOMBSTONES, UNLIMITED};

/// The configs that decide which records a topic accepts and keeps. A copy without them is incomplete.
const ESSENTIAL: [&str; 12] = [
    CLEANUP_POLICY,
    COMPRESSION_TYPE,
    TOMBSTONES,
    "max.compaction.lag.ms",
    "max.message.bytes",
    AFTER_MAX,
    BEFORE_MAX,
    DIFFERENCE_MAX,
    "message.timestamp.type",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];
/// Further configs that a copy follows whatever their origin. All others are only copied if the topic overrides them,
/// because they belong to the operation of a cluster.
const FOLLOWED: [&str; 6] = [
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.zstd.level",
    "min.cleanable.dirty.ratio",
    "segment.bytes",
    "segment.ms",
];
/// Configs that name the brokers of one cluster.
const THROTTLES: [&str; 2] =
    ["follower.replication.throttled.replicas", "leader.replication.throttled.replicas"];
/// The prefixes of Kafka's own configs, which determine how a log is stored but not its contents.
const KEEPING: [&str; 17] = [
    "cleanup.",
    "compression.",
    "delete.",
    "file.",
    "flush.",
    "follower.",
    "index.",
    "leader.",
    "local.",
    "max.",
    "message.",
    "min.",
    "preallocate",
    "remote.",
    "retention.",
    "segment.",
    "unclean.",
];

const CLEANUP_POLICY: &str = "cleanup.policy";
const COMPRESSION_TYPE: &str = "compression.type";
pub(crate) const MIN_INSYNC: &str = "min.insync.replicas";
/// The name of the item for the replication factor.
pub(crate) const REPLICATION_FACTOR: &str = "replication.factor";

/// The values of a config at both sides.
#[derive(Clone, Copy)]
struct Values<'a> {
    source: &'a str,
    target: &'a str,
}

/// A topic at one side.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Topic<'a> {
    pub(crate) configs: &'a TopicSettings,
    /// Its replication factor, for a copy the one after the promotion.
    pub(crate) replicas: Option<i16>,
}

impl<'a> Topic<'a> {
    /// Describes a copy with these configs at its host. `cluster` is that of its [`AtTarget`].
    pub(crate) fn copy(configs: &'a TopicSettings, cluster: Option<&TopicSettings>) -> Self {
        Self {
            configs,
            replicas: configs.recorded.map(|copy| copy.replicas).or(cluster.is_none().then_some(1)),
        }
    }
}

/// The circumstances of a copy.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AtTarget<'a> {
    /// The defaults of the Kafka cluster that the host has joined, as far as they are known. `None` for a standalone
    /// host.
    pub(crate) cluster: Option<&'a TopicSettings>,
    /// The configs that the user has chosen.
    pub(crate) chosen: &'a BTreeMap<String, String>,
    /// The replication factor that the user has chosen.
    pub(crate) chosen_replicas: Option<i16>,
}

/// A config with its new value, or `None` to remove the override.
pub(crate) type Change = (String, Option<String>);

/// The result of a comparison.
#[derive(Debug, Default)]
pub(crate) struct Comparison {
    /// The changes with which the copy follows its source.
    pub(crate) changes: Vec<Change>,
    /// The differences that remain after these changes.
    pub(crate) differences: Vec<Item>,
    /// A note about a change that may undo a choice of the operator.
    pub(crate) note: Option<String>,
}

/// Compares a topic with its copy.
pub(crate) fn compare(source: Topic<'_>, copy: Topic<'_>, target: AtTarget<'_>) -> Comparison {
    let mut chosen = chosen_earlier(copy.configs);
    chosen.extend(target.chosen.clone());
    let mut found = Comparison::default();
    let target = AtTarget { chosen: &chosen, ..target };
    let mut effective = effective(source.configs);
    if let Some((name, theirs, ours)) = translation::to_target(&mut effective, copy.configs) {
        let why = "the target has one limit for earlier and later timestamps";
        found.differs(name, Values { source: &theirs.to_string(), target: &ours.to_string() }, why);
    }
    for (name, theirs) in effective.iter().filter(|(name, _)| !target.chosen.contains_key(*name)) {
        match theirs.value.as_deref() {
            Some(value) if name == MIN_INSYNC => found.min_insync(value, theirs.is_override, copy, target),
            Some(value) => found.setting(name, value, theirs.is_override, copy.configs, target),
            None if theirs.is_override => {
                let item =
                    Item::new(Kind::Setting, name, State::Different).because("the source hides its value");
                found
                    .differences
                    .push(item.worded(format!("setting {name} is not copied: the source hides its value")));
            }
            None => {}
        }
    }
    for (name, wanted) in target.chosen {
        found.chosen(
            name,
            wanted.trim(),
            effective.get(name).and_then(|one| one.value.as_deref()),
            copy.configs,
        );
    }
    found.rules(source.configs, copy.configs, target);
    found.replicas(source.replicas, copy.replicas, target);
    if target.cluster.is_none() {
        found.standalone(source.configs, copy.configs, target);
    }
    found
}

/// Returns the values that the user of an earlier mirror has chosen, and that the copy still has.
fn chosen_earlier(copy: &TopicSettings) -> BTreeMap<String, String> {
    let report = copy.value(REPORT).and_then(Inventory::from_report).unwrap_or_default();
    let chosen = report.items.into_iter().filter_map(|item| Some((item.name, item.target_value?)));
    chosen.filter(|(name, value)| copy.value(name) == Some(value)).collect()
}

/// Returns true if a change only makes an override of a default that both topics have.
///
/// A broker hides the default of `retention.ms` while a copy overrides it. If a tool keeps removing that override, the mirror
/// sees the default and needs no change, while any look just after its repair would ask for this one.
pub(crate) fn pins_default((name, value): &Change, source: &TopicSettings, copy: &TopicSettings) -> bool {
    let inherits = |topic: &TopicSettings| {
        let inherited = topic.all.get(name).filter(|one| !one.is_override).and_then(|one| one.value.as_ref());
        inherited.zip(value.as_ref()).is_some_and(|(inherited, value)| is_same(inherited, value))
    };
    inherits(source) && inherits(copy)
}

/// Returns the `min.insync.replicas` that an operator may have set at a copy. Only mirrors set those of a direct copy, which
/// reports the defaults of its cluster itself.
fn own_min_insync(copy: Topic<'_>, at: AtTarget<'_>) -> Option<i32> {
    let own =
        copy.configs.all.get(MIN_INSYNC).filter(|own| own.is_override && at.cluster != Some(copy.configs))?;
    own.value.as_deref()?.parse().ok()
}

impl Comparison {
    fn setting(
        &mut self,
        name: &str,
        value: &str,
        is_override: bool,
        copy: &TopicSettings,
        at: AtTarget<'_>,
    ) {
        let ours = copy.all.get(name);
        let default = ours.and_then(|ours| ours.default.as_deref());
        let is_followed = ours.is_some() && (ESSENTIAL.contains(&name) || FOLLOWED.contains(&name));
        let is_needed = is_override || is_followed && default.is_none_or(|default| !is_same(default, value));
        self.set(name, is_needed.then_some(value), copy);
        let default = at.cluster.and_then(|cluster| cluster.all.get(name)?.default.as_deref()).or(default);
        if let Some(default) =
            default.filter(|default| !is_needed && !is_followed && !is_same(default, value))
        {
            self.differs(name, Values { source: value, target: default }, "each cluster has its own default");
        }
    }

    fn min_insync(&mut self, value: &str, is_override: bool, copy: Topic<'_>, at: AtTarget<'_>) {
        // Hosts of earlier releases do not report the replicas of a copy.
        let (Ok(theirs), Some(replicas)) = (value.parse::<i32>(), copy.replicas) else { return };
        let default =
            at.cluster.and_then(|cluster| cluster.all.get(MIN_INSYNC)?.default.as_deref()?.parse().ok());
        let possible = theirs.min(replicas.into());
        // The default of the source does not weaken that of the target.
        let ours = if is_override { possible } else { possible.max(default.unwrap_or(1)) };
        match own_min_insync(copy, at).filter(|own| *own <= replicas.into()) {
            Some(own) if own > ours => {
                let why = "a mirror never lowers the value of a copy; delete this config at the host to follow the source";
                return self.differs(MIN_INSYNC, Values { source: value, target: &own.to_string() }, why);
            }
            Some(own) if own < ours => {
                self.note = Some(format!(
                    "{MIN_INSYNC} of the copy rises from {own} to {ours}; to prevent this, set it at the host and pass \
                     --target-config {MIN_INSYNC}={own}"
                ));
            }
            _ => {}
        }
        let is_needed = at.cluster.is_some() && (is_override || ours != default.unwrap_or(1));
        self.set(MIN_INSYNC, is_needed.then(|| ours.to_string()).as_deref(), copy.configs);
        let why =
            if ours < theirs { "the copy has too few replicas" } else { "the target's default is higher" };
        if ours != theirs {
            self.differs(MIN_INSYNC, Values { source: value, target: &ours.to_string() }, why);
        }
    }

    /// Reports the effect of a config that the user has chosen.
    fn chosen(&mut self, name: &str, wanted: &str, theirs: Option<&str>, copy: &TopicSettings) {
        let ours = copy.value(name).unwrap_or("unknown");
        let source_value = theirs.map(str::to_owned);
        let target_value = is_same(ours, wanted).then(|| ours.to_owned());
        let item = Item { source_value, target_value, ..Item::new(Kind::Setting, name, State::Different) };
        let mut reasons = Vec::new();
        if name == COMPACTION {
            return self.set(name, Some(wanted), copy);
        } else if !is_same(ours, wanted) {
            let text = format!("the target's topic has {name}={ours}, not {wanted}, and is not changed");
            let item = item.because(&text).remedy("Change it at the host, or delete the copy.");
            return self.differences.push(item.worded(text));
        } else if let Some(theirs) = theirs.filter(|theirs| !is_same(theirs, ours)) {
            reasons.push(format!("{theirs} at the source, {ours} at the copy because of --target-config"));
        }
        if name.starts_with("retention.") || name == CLEANUP_POLICY {
            reasons.push(
                "it has no effect until the promotion: a copy deletes the records that its source deletes. From then on, it can delete copied records at once"
                    .to_owned(),
            );
        } else if is_kafkas(name)
            && !["segment.", "index.", MIN_INSYNC].iter().any(|applied| name.starts_with(applied))
        {
            reasons.push("it has no effect on a copy before its promotion".to_owned());
        }
        let item = item.dangerous(theirs.is_some_and(|theirs| limits::keeps_less(name, ours, theirs)));
        self.differences.extend((!reasons.is_empty()).then(|| item.because(reasons.join("; "))));
    }

    /// Reports the rules of a source that is a host. They are not copied, because each host has its own modules.
    fn rules(&mut self, source: &TopicSettings, copy: &TopicSettings, at: AtTarget<'_>) {
        let [theirs, ours] = [source, copy].map(|topic| topic.value(RULES).filter(|list| !list.is_empty()));
        if let Some(theirs) = theirs.filter(|_| theirs != ours && !at.chosen.contains_key(RULES)) {
            let why = "rules are not copied; apply them with `verbatim module deploy`";
            let item = difference(RULES, Values { source: theirs, target: ours.unwrap_or("none") }, why);
            let is_applied =
                |rule: &str| ours.is_some_and(|ours| ours.split(',').any(|own| own.trim() == rule.trim()));
            self.differences.push(item.dangerous(!theirs.split(',').all(is_applied)));
        }
    }

    fn replicas(&mut self, theirs: Option<i16>, ours: Option<i16>, at: AtTarget<'_>) {
        let Some(ours) = ours else { return };
        let why = match at.chosen_replicas {
            _ if at.cluster.is_none() => "a standalone host has one replica",
            Some(chosen) if chosen == ours => "--replication-factor says so",
            Some(_) => "--replication-factor does not change an existing copy",
            None if theirs < Some(ours) => "the target's default is higher",
            None => {
                "the target had too few brokers when the copy was created, or another number was requested"
            }
        };
        let is_ignored = at.chosen_replicas.is_some_and(|chosen| chosen != ours);
        if let Some(theirs) = theirs.filter(|theirs| *theirs != ours || is_ignored) {
            self.differs(
                REPLICATION_FACTOR,
                Values { source: &theirs.to_string(), target: &ours.to_string() },
                why,
            );
        }
    }

    /// Reports the configs that a standalone host stores but does not apply.
    fn standalone(&mut self, source: &TopicSettings, copy: &TopicSettings, at: AtTarget<'_>) {
        let value = |name: &str| source.value(name).filter(|_| !at.chosen.contains_key(name));
        if let Some(codec) = value(COMPRESSION_TYPE).filter(|codec| *codec != "producer") {
            self.differs(
                COMPRESSION_TYPE,
                Values { source: codec, target: "producer" },
                "a standalone host stores new batches as it receives them",
            );
        }
        let compacts =
            at.chosen.get(COMPACTION).map(String::as_str).or(copy.value(COMPACTION)) == Some("true");
        if let Some(policy) = value(CLEANUP_POLICY).filter(|_| is_compacted(source) && !compacts) {
            let item = Item {
                source_value: Some(policy.to_owned()),
                ..Item::new(Kind::Setting, "compaction", State::Different)
            };
            let item = item.because("the source is compacted, but the copy keeps all records");
            self.differences.push(item.remedy("Start the mirror with --compact."));
        }
    }

    /// Adds the change that gives the copy this override, or none, unless it already has it.
    fn set(&mut self, name: &str, wanted: Option<&str>, copy: &TopicSettings) {
        let present =
            copy.all.get(name).filter(|ours| ours.is_override).and_then(|ours| ours.value.as_deref());
        let is_done =
            present.zip(wanted).map_or(present == wanted, |(present, wanted)| is_same(present, wanted));
        if !is_done {
            self.changes.push((name.to_owned(), wanted.map(str::to_owned)));
        }
    }

    fn differs(&mut self, name: &str, values: Values<'_>, why: &str) {
        self.differences.push(difference(name, values, why));
    }
}

fn difference(name: &str, Values { source: theirs, target: ours }: Values<'_>, why: &str) -> Item {
    let item =
        Item { source_value: Some(theirs.to_owned()), ..Item::new(Kind::Setting, name, State::Different) };
    item.because(format!("{theirs} at the source, {ours} at the target: {why}"))
}

pub(crate) fn is_essential(name: &str) -> bool {
    ESSENTIAL.contains(&name)
}

/// Returns the configs that a topic sets itself, unless their values are hidden.
pub(crate) fn overrides(topic: &TopicSettings) -> BTreeMap<String, String> {
    let own = topic.all.iter().filter(|(_, one)| one.is_override);
    own.filter_map(|(name, one)| Some((name.clone(), one.value.clone()?))).collect()
}

/// Returns the item of a change that the target refuses.
pub(crate) fn refused((name, value): &Change, reason: &str) -> Item {
    let state = if is_essential(name) || name == COMPACTION { State::Failed } else { State::Different };
    let item = Item { source_value: value.clone(), ..Item::new(Kind::Setting, name, state) };
    let text = format!("setting {} is not copied: {reason}", words(&[(name.clone(), value.clone())]));
    item.because(format!("the target refuses it: {reason}"))
        .remedy("Change it at the source, or choose a value for new copies with --target-config.")
        .worded(text)
}

/// Returns the item of a change that has not been made. It is [`State::Copied`] if only the origin of the value differs.
pub(crate) fn pending(
    (name, value): &Change,
    source: &TopicSettings,
    copy: &TopicSettings,
    state: State,
) -> Item {
    let ours = copy.all.get(name);
    let wanted = value
        .as_deref()
        .or(ours.and_then(|ours| ours.default.as_deref()))
        .or(source.value(name))
        .unwrap_or("unknown");
    let ours = copy.value(name).unwrap_or("unknown");
    let source_value = source.value(name).map(str::to_owned);
    let target_value = copy.value(name).map(str::to_owned);
    let item = Item { source_value, target_value, ..Item::new(Kind::Setting, name, State::Copied) };
    if is_same(wanted, ours) {
        return item;
    }
    Item { state, ..item.because(format!("{wanted} at the source, {ours} at the target")) }
}

/// Returns the configs of a source that matter for another cluster, under the names of today's Kafka.
pub(crate) fn effective(source: &TopicSettings) -> BTreeMap<String, Setting> {
    let mut all = source.all.clone();
    all.retain(|name, _| !name.starts_with(PREFIX) && !THROTTLES.contains(&name.as_str()));
    translation::to_current(&mut all);
    all
}

/// Returns the values of a source that a copy gets whatever the target's defaults are.
pub(crate) fn followed(source: &TopicSettings) -> BTreeMap<String, String> {
    let is_followed = |name: &str| ESSENTIAL.contains(&name) || FOLLOWED.contains(&name);
    let all = effective(source).into_iter().filter(|(name, one)| one.is_override || is_followed(name));
    all.filter_map(|(name, one)| Some((name, one.value?))).collect()
}

/// Returns true if two texts are the same value.
pub(crate) fn is_same(one: &str, other: &str) -> bool {
    let words = |text: &str| {
        text.split(',').map(|word| word.trim().to_owned()).collect::<std::collections::BTreeSet<_>>()
    };
    let fraction = |text: &str| text.parse::<f64>().ok().filter(|number| (0.0..=1.0).contains(number));
    one == other
        || [one, other].into_iter().all(translation::is_unlimited)
        || words(one) == words(other)
        || fraction(one).is_some_and(|one| Some(one) == fraction(other))
}

/// Describes changes, as in `retention.ms=1, segment.ms removed`.
pub(crate) fn words(changes: &[Change]) -> String {
    let word = |(name, value): &Change| match value {
        Some(value) => format!("{name}={value}"),
        None => format!("{name} removed"),
    };
    changes.iter().map(word).collect::<Vec<_>>().join(", ")
}

/// Returns true if the topic is exact. It is then a copy, although it may be the source of another one.
pub(crate) fn is_copy(topic: &TopicSettings) -> bool {
    topic.value(EXACT) == Some("true")
}

pub(crate) fn is_compacted(topic: &TopicSettings) -> bool {
    topic
        .value(CLEANUP_POLICY)
        .is_some_and(|policies| policies.split(',').any(|policy| policy.trim() == "compact"))
}

/// Returns true for configs that determine the stored records, such as a module and its rules. These are all
/// configs that are not known to be harmless.
pub(crate) fn shapes_records(name: &str) -> bool {
    name != REWIND && name != COMPACTION && !is_kafkas(name)
}

/// Returns the configs of a copy that select its modules, and their keys.
pub(crate) fn module_configs(copy: &TopicSettings) -> BTreeMap<String, String> {
    let is_of_modules = |name: &str| {
        [MODULE, RULES, REWRITE].contains(&name) || shapes_records(name) && !name.starts_with(PREFIX)
    };
    let own = copy.all.iter().filter(|(name, setting)| setting.is_override && is_of_modules(name));
    own.filter_map(|(name, setting)| Some((name.clone(), setting.value.clone()?))).collect()
}

fn is_kafkas(name: &str) -> bool {
    KEEPING.iter().any(|beginning| name.starts_with(beginning))
}
