//! Describes items for people. Items with the same state and reason share one sentence.

use std::collections::BTreeMap;
use std::fmt;

use super::{ALL, Item, Kind, State};

/// The maximum number of names in a sentence, and of sentences for each kind.
const NAMED_MAX: usize = 20;
const NOTES_MAX: usize = 200;
/// The maximum number of sentences in an error.
const WORST_MAX: usize = 5;

/// A sentence about one or more items.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Note {
    /// The topic, if the sentence belongs to one and does not name it.
    pub topic: Option<String>,
    /// The state of the items.
    pub state: State,
    /// The sentence, with reason and remedy.
    pub text: String,
}

impl Note {
    /// Describes these items.
    pub fn all<'a>(items: impl IntoIterator<Item = &'a Item>) -> Vec<Self> {
        Self::by_kind(items, NAMED_MAX)
            .into_iter()
            .flat_map(|(kind, notes)| Self::limited(kind, notes))
            .collect()
    }

    /// Describes these items, and omits none.
    #[doc(hidden)]
    pub fn complete<'a>(items: impl IntoIterator<Item = &'a Item>) -> Vec<Self> {
        Self::by_kind(items, usize::MAX).into_values().flatten().collect()
    }

    fn by_kind<'a>(items: impl IntoIterator<Item = &'a Item>, named_max: usize) -> BTreeMap<Kind, Vec<Self>> {
        let mut same: BTreeMap<_, Vec<&Item>> = BTreeMap::new();
        for item in items {
            let setting = (item.kind == Kind::Setting).then_some(&item.name);
            let own = item.text.as_ref().map(|text| (&item.topic, text));
            same.entry((item.kind, item.state, own, setting, &item.reason, &item.remedy))
                .or_default()
                .push(item);
        }
        let mut kinds: BTreeMap<Kind, Vec<Self>> = BTreeMap::new();
        for ((kind, ..), items) in same {
            kinds.entry(kind).or_default().extend(Self::of(&items, named_max));
        }
        kinds
    }

    /// Describes the worst of these items in one text, or returns `None` if there are none.
    pub fn worst<'a>(items: impl IntoIterator<Item = &'a Item>) -> Option<String> {
        let mut notes = Self::all(items);
        notes.sort_by_key(|note| std::cmp::Reverse(note.state));
        let more = notes.len().saturating_sub(WORST_MAX);
        let texts = notes
            .iter()
            .take(WORST_MAX)
            .map(ToString::to_string)
            .chain((more > 0).then(|| format!("and {more} more")));
        texts.reduce(|all, text| format!("{}; {text}", all.trim_end_matches('.')))
    }

    fn of(items: &[&Item], named_max: usize) -> Option<Self> {
        let first = items.first()?;
        let Item { state, reason, remedy, text, .. } = first;
        if let Some(text) = text {
            let topic = first.topic.clone().filter(|_| first.kind == Kind::Setting);
            return Some(Self { topic, state: *state, text: text.clone() });
        }
        let reason = reason.iter().map(|reason| format!(": {reason}"));
        let rest: String = reason.chain(remedy.iter().map(|remedy| format!("; remedy: {remedy}"))).collect();
        Some(Self {
            topic: None,
            state: *state,
            text: format!("{} {state}{rest}", subject(first, items, named_max)),
        })
    }

    /// Keeps the worst notes, and counts the others.
    fn limited(kind: Kind, mut notes: Vec<Self>) -> Vec<Self> {
        let more = notes.len().saturating_sub(NOTES_MAX);
        if let Some(state) = notes.get(more.wrapping_sub(1)).map(|note| note.state) {
            let text = format!(
                "{more} more notes about {}s are omitted; --output json lists all items",
                kind.name()
            );
            notes.splice(..more, [Self { topic: None, state, text }]);
        }
        notes
    }
}

/// Returns the beginning of a sentence, such as `groups a, b are`.
fn subject(first: &Item, items: &[&Item], named_max: usize) -> String {
    let is_setting = first.kind == Kind::Setting;
    let name =
        |item: &&Item| if is_setting { item.topic.clone().unwrap_or_default() } else { item.name.clone() };
    let mut names = items.iter().take(named_max).map(name).collect::<Vec<_>>().join(", ");
    if items.len() > named_max {
        names = format!("{names} and {} more", items.len().saturating_sub(named_max));
    }
    match (first.kind.name(), first.name.as_str()) {
        (_, ALL) if is_setting => format!("the settings of {names} are"),
        (_, setting) if is_setting => format!("setting {setting} of {names} is"),
        (kind, _) if items.len() > 1 => format!("{kind}s {names} are"),
        (kind, ALL) => format!("{kind}s are"),
        (kind, name) => format!("{kind} {name} is"),
    }
}

impl fmt::Display for Note {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.topic.iter().try_for_each(|topic| write!(out, "{topic}: "))?;
        out.write_str(&self.text)
    }
}

impl fmt::Display for Item {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        Note::of(&[self], NAMED_MAX).iter().try_for_each(|note| note.fmt(out))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_items_share_a_sentence_and_the_number_of_sentences_is_limited() {
        let group = |number: usize| {
            Item::new(Kind::Group, format!("g{number}"), State::Denied).because("no").remedy("ask")
        };
        let setting =
            |topic| Item::new(Kind::Setting, "segment.ms", State::Different).of(topic).because("1, not 2");
        let items: Vec<Item> = (0..2).map(group).chain(["a", "b"].map(setting)).collect();
        let texts: Vec<String> = Note::all(&items).iter().map(ToString::to_string).collect();
        assert_eq!(
            texts,
            [
                "setting segment.ms of a, b is different: 1, not 2",
                "groups g0, g1 are denied: no; remedy: ask"
            ]
        );
        let many: Vec<Item> = (0..10_000).map(group).collect();
        assert!(Note::all(&many).iter().all(|note| note.text.contains("g19 and 9980 more are denied")));
        let distinct: Vec<Item> =
            (0..1_000).map(|number| group(number).because(number.to_string())).collect();
        assert_eq!(Note::all(&distinct).len(), NOTES_MAX + 1);
    }
}
