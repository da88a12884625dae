//! Checks a module against the topics that select it, and against the module that it replaces.
//!
//! It also lists the topics and mirrors that a module judges, for the result of a command.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use serde::Serialize;
use verbatim_engine::{LoadError, Module};
use verbatim_protocol::names::first_of;
use verbatim_topics::patterns::{Pattern, Patterns};
use verbatim_topics::{MirrorClient, TopicKeys, module_keys};

use super::site::Site;
use super::store::described;
use crate::SwapError;
use crate::topic_configs::Properties;

/// Provides the topics of a host that select a module.
pub trait Topics {
    /// Returns the exact topics (true) or the normal topics (false) that select a module by this name.
    fn of_mode(&self, module: &str, exact: bool) -> Vec<String>;

    /// Returns the topics that select a module by this name and have configuration keys of modules, as seen by a
    /// module with this description.
    fn keys(&self, module: &str, described: &str) -> Vec<TopicKeys>;

    /// Returns the mirrors that write to topics that select a module by this name, with the number of these topics.
    /// They are only listed in the result of a swap. By default, there are none.
    fn mirrors(&self, _module: &str) -> BTreeMap<MirrorClient, usize> {
        BTreeMap::new()
    }

    /// Returns the host that has these topics, through which modules are applied to them and reach the other hosts of its
    /// cluster. By default, there is none.
    #[cfg(feature = "host")]
    fn host(&self) -> Option<&verbatim_broker::ModuleUsage> {
        None
    }

    /// Returns the host, or the gateway that takes its place.
    #[doc(hidden)]
    fn site(&self) -> Option<&dyn Site> {
        cfg_select! {
            feature = "host" => Some(self.host()?),
            _ => None,
        }
    }

    /// Returns the topics of all hosts of the cluster, if these are the topics of a host.
    #[doc(hidden)]
    fn of_all_hosts(&self) -> Option<Box<dyn Topics>> {
        cfg_select! {
            feature = "host" => Some(Box::new(self.host()?.of_cluster())),
            _ => None,
        }
    }

    /// Returns the configs of all topics by name. By default, these are the topics of the host.
    fn configs(&self) -> BTreeMap<String, BTreeMap<String, String>> {
        self.site().map(Site::properties).unwrap_or_default()
    }

    /// Returns the latest batches of some partitions of a topic.
    #[doc(hidden)]
    fn latest_batches(&self, topic: &str, partitions: usize) -> Vec<bytes::Bytes> {
        self.site().map(|site| site.latest_batches(topic, partitions)).unwrap_or_default()
    }

    /// Returns the name of the topic whose id has these high and low 64 bits. By default, the host is asked.
    fn name_of(&self, id: (u64, u64)) -> Option<String> {
        self.site()?.topic_name(id)
    }
}

/// The maximum number of listed topics.
const LISTED_MAX: usize = 1_000;

/// The topics that a module judges.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Judged {
    /// The number of topics.
    pub topics: usize,
    /// The exact topics, which mirrors write to; the first 1,000 by name.
    pub exact: Vec<String>,
    /// The normal topics; the first 1,000 by name.
    pub normal: Vec<String>,
    /// The mirrors and other clients that wrote to the exact topics in the last minute.
    pub mirrors: Vec<JudgedMirror>,
}

/// A mirror or another writer of exact topics, whose batches a module judges.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct JudgedMirror {
    /// The client id. That of a mirror is `verbatim-mirror`, followed by the name of the mirror if it runs inside a host.
    pub client: String,
    /// The address that it connects from.
    pub address: IpAddr,
    /// The number of topics that it writes to.
    pub topics: usize,
}

impl Judged {
    /// Collects the topics that select a module by this name.
    pub(crate) fn by(name: &str, topics: &dyn Topics) -> Self {
        let [mut exact, mut normal] = [true, false].map(|exact| topics.of_mode(name, exact));
        let count = exact.len().saturating_add(normal.len());
        for names in [&mut exact, &mut normal] {
            names.sort();
            names.truncate(LISTED_MAX);
        }
        let mirror =
            |(MirrorClient { name: client, address }, topics)| JudgedMirror { client, address, topics };
        Self { topics: count, exact, normal, mirrors: topics.mirrors(name).into_iter().map(mirror).collect() }
    }
}

impl fmt::Display for Judged {
    /// Formats the topics, as in `12 topics (a, b, c and 9 more), including writes of these clients: verbatim-mirror
    /// at 127.0.0.1 (10 topics)`.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = |count: usize| format!("{count} topic{}", if count == 1 { "" } else { "s" });
        if self.topics == 0 {
            return out.write_str("no topics yet");
        }
        write!(
            out,
            "{} ({})",
            count(self.topics),
            first_of(self.exact.iter().chain(&self.normal), self.topics)
        )?;
        let mirror = |JudgedMirror { client, address, topics }: &JudgedMirror| {
            format!("{client} at {address} ({})", count(*topics))
        };
        match self.mirrors.as_slice() {
            [] => Ok(()),
            mirrors => write!(
                out,
                ", including writes of these clients: {}",
                first_of(mirrors.iter().map(mirror), mirrors.len())
            ),
        }
    }
}

/// Checks that a module can take the place of another one. Topics select rules by another config, and their keys belong to
/// the name in a rule's description.
pub(crate) fn can_replace(module: &Module, current: &Module) -> Result<(), LoadError> {
    let name = &module.inspect().description.name;
    let expected = &current.inspect().description.name;
    let remedy = "add it under another name with `verbatim module deploy`";
    match (current.is_rule(), module.is_rule()) {
        (true, false) => Err(LoadError::MissingExport {
            symbol: format!("record-path, because it would replace a rule: {remedy}"),
        }),
        (false, true) => Err(LoadError::MissingExport {
            symbol: format!(
                "produce-path, because it is a rule and would replace an admission module: {remedy}"
            ),
        }),
        (true, true) if name != expected => Err(LoadError::Description {
            text: format!(
                "expected the name {expected} of the rule that it would replace: {remedy}, name=`{name}`"
            ),
        }),
        _ => Ok(()),
    }
}

/// Checks that a module judges the modes of the topics that select it. Otherwise, the host would refuse writes to
/// them.
pub(crate) fn judges_modes(name: &str, module: &Module, topics: &dyn Topics) -> Result<(), SwapError> {
    for (exact, mode) in [(true, "exact"), (false, "normal")] {
        if judges(module, exact) {
            continue;
        }
        let mut choosing = topics.of_mode(name, exact);
        if topics.site().and_then(mode_of_future) == Some((exact, mode)) {
            choosing.extend(future(name, topics).into_keys());
        }
        if !choosing.is_empty() {
            let name = name.to_owned();
            let described = described(module);
            let topics = first_of(&choosing, choosing.len());
            return Err(SwapError::Mode { name, described, mode, topics });
        }
    }
    Ok(())
}

/// Returns true and `exact` if all future topics are exact, and the opposite if none is. A standalone host has both kinds.
pub(crate) fn mode_of_future(site: &dyn Site) -> Option<(bool, &'static str)> {
    site.is_in_cluster().then(|| if site.forwards() { (false, "normal") } else { (true, "exact") })
}

pub(crate) fn patterns(topics: &dyn Topics) -> Patterns {
    topics.site().map(Site::patterns).unwrap_or_default()
}

/// Returns the patterns of a module as topics, so that each check of these covers them.
pub(crate) fn future(name: &str, topics: &dyn Topics) -> BTreeMap<String, Properties> {
    patterns(topics).of(name).map(Pattern::as_topic).collect()
}

/// Returns the keys that a module would get under this name, from topics and from patterns.
pub(crate) fn keys(name: &str, module: &Module, topics: &dyn Topics) -> Vec<TopicKeys> {
    let described = &module.inspect().description.name;
    let patterns = patterns(topics);
    let future =
        patterns.of(name).filter(|pattern| pattern.is_rule || !pattern.keys.is_empty()).map(|pattern| {
            let read = module_keys::read(&pattern.keys, &BTreeMap::new(), described);
            let unread =
                pattern.keys.keys().filter(|key| read.iter().all(|(own, _)| own != *key)).cloned().collect();
            TopicKeys { topic: pattern.as_topic().0, read, unread }
        });
    topics.keys(name, described).into_iter().chain(future).collect()
}

/// Returns true if the module judges exact topics or normal topics, respectively.
pub(crate) fn judges(module: &Module, exact: bool) -> bool {
    let description = &module.inspect().description;
    if exact { description.supports_exact } else { description.supports_normal }
}

/// Checks that a module reads and accepts the keys of the topics that select it. Otherwise, the data protected by
/// these keys would be stored unprotected, so the broker refuses writes to such topics.
pub(crate) fn takes_keys(name: &str, module: &Module, topics: &dyn Topics) -> Result<(), SwapError> {
    let all = keys(name, module, topics);
    let unread: Vec<&TopicKeys> = all.iter().filter(|topic| !topic.unread.is_empty()).collect();
    if let Some(key) = unread.first().and_then(|topic| topic.unread.first()) {
        let topics: Vec<String> = unread.iter().map(|topic| topic.topic.clone()).collect();
        let name = name.to_owned();
        let described = described(module);
        let topics = first_of(&topics, topics.len());
        return Err(SwapError::Unread { name, described, key: key.clone(), topics });
    }
    for TopicKeys { topic, read, .. } in all {
        if let Err(source) = module.check_configuration(&read) {
            let name = name.to_owned();
            let described = described(module);
            return Err(SwapError::Keys { name, described, topic, source });
        }
    }
    Ok(())
}
