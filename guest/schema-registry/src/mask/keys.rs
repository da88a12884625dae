//! The keys of a topic that say which fields are masked, and which may stay readable.

use std::cell::Cell;
use std::sync::Arc;

use field_paths::Path;
use verbatim_kit::rule::Keys;

use crate::cache::Cache;

pub(crate) const PREFIX: &str = "mask.";
pub(crate) const OPTIONAL: &str = "optional.";
pub(crate) const READABLE: &str = "readable";
const TAG: &str = "tag:";
/// The limit for masks, releases and readable fields together.
const MAX_MASKS: usize = 4_096;

/// The automatic replacement of a string.
pub(crate) const STARS: &str = "***";
pub(crate) const NIL_UUID: &str = "00000000-0000-0000-0000-000000000000";

thread_local! {
    static PARSED: Cache<Keys, Masks> = const { Cache::new(8 << 20) };
    static SERIAL: Cell<u64> = const { Cell::new(0) };
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Replacement {
    Auto,
    Null,
    /// A string, which was written in quotes.
    Literal(String),
    /// A text that is read according to the type of the field.
    Text(String),
}

/// What the operator has said about some fields.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    Masks,
    /// They do not hold the data of a masked field. The key has the value `off`.
    Releases,
    /// They are in the list of readable fields, with all their parts.
    Lists,
}

pub(crate) enum Target {
    Path(Path),
    Tag(String),
}

pub(crate) struct Mask {
    /// The path or tag as it was written.
    pub(crate) name: String,
    pub(crate) target: Target,
    pub(crate) effect: Effect,
    pub(crate) replacement: Replacement,
    /// The mask of the field whose data this one holds under another name.
    pub(crate) ancestor: Option<usize>,
    /// Whether the operator has confirmed that a subject may lack the field.
    pub(crate) is_optional: bool,
}

pub(crate) struct Masks {
    /// Identifies these masks in caches.
    pub(crate) serial: u64,
    /// A mask is known by its index. If several match one field, the first counts.
    list: Vec<Mask>,
}

impl Mask {
    fn new(key: &str, name: &str, value: &str) -> Result<Self, String> {
        let tag = name.strip_prefix(TAG).filter(|tag| !tag.is_empty() && tag.trim() == *tag);
        let target =
            tag.map(|tag| Target::Tag(tag.to_owned())).or_else(|| Path::parse(name).map(Target::Path));
        let target = target.ok_or_else(|| {
            format!(
                "`{key}` must end with a path such as `$.card.number`, `$.items[*].owner` or `$..card`, or with a tag such as `tag:PII`"
            )
        })?;
        let replacement = match value.trim() {
            "auto" | "off" => Replacement::Auto,
            "null" => Replacement::Null,
            quoted if quoted.starts_with('"') => {
                Replacement::Literal(serde_json::from_str(quoted).map_err(|error| {
                    format!("`{key}` begins with a quote, but is not a JSON string: {error}")
                })?)
            }
            text => Replacement::Text(text.to_owned()),
        };
        let effect = if value.trim() == "off" { Effect::Releases } else { Effect::Masks };
        Ok(Self { name: name.to_owned(), target, effect, replacement, ancestor: None, is_optional: false })
    }

    fn listed(name: &str) -> Result<Self, String> {
        let path = Path::parse(name).ok_or_else(|| {
            format!("`{READABLE}` must be `off`, or have paths with commas, such as `$.id,$.items[*].price`, not `{name}`")
        })?;
        Ok(Self {
            name: name.to_owned(),
            target: Target::Path(path),
            effect: Effect::Lists,
            replacement: Replacement::Auto,
            ancestor: None,
            is_optional: false,
        })
    }

    pub(crate) fn path(&self) -> Option<&Path> {
        if let Target::Path(path) = &self.target { Some(path) } else { None }
    }

    /// Returns true for a path such as `$.a.b`, unlike `$..b` or a tag.
    pub(crate) fn is_from_top(&self) -> bool {
        matches!(self.path(), Some(Path::Steps(_)))
    }
}

/// Returns true for the keys that [`Masks::of`] reads.
pub(crate) fn is_for_masks(key: &str) -> bool {
    key.starts_with(PREFIX) || key.starts_with(OPTIONAL) || key == READABLE
}

impl Masks {
    /// Returns the masks of these keys, if they mask anything.
    pub(crate) fn of(keys: Keys) -> Result<Option<Arc<Self>>, String> {
        if keys.is_empty() {
            return Ok(None);
        }
        let masks = match PARSED.with(|cache| cache.get(&keys)) {
            Some(masks) => masks,
            None => {
                let weight: usize = keys.iter().map(|(key, value)| 16 * (key.len() + value.len())).sum();
                let masks = Self::new(&keys)?;
                PARSED.with(|cache| cache.insert(keys, masks, weight))
            }
        };
        Ok(masks.list.iter().any(|mask| mask.effect != Effect::Releases).then_some(masks))
    }

    fn new(keys: &Keys) -> Result<Self, String> {
        let mut list = Vec::new();
        for (key, value) in keys {
            if let Some(name) = key.strip_prefix(PREFIX) {
                list.push(Mask::new(key, name, value)?);
            } else if key == READABLE && value.trim() != "off" {
                for name in value.trim().trim_end_matches(',').split(',') {
                    list.push(Mask::listed(name.trim())?);
                }
            }
        }
        if list.len() > MAX_MASKS {
            return Err(format!(
                "a topic may have at most {MAX_MASKS} masks, including those that are `off` and the readable fields"
            ));
        }
        list.sort_by_key(|mask| (mask.path().is_none(), !mask.is_from_top(), mask.name.matches('*').count()));
        let mut masks = Self { serial: SERIAL.replace(SERIAL.get() + 1), list };
        masks.find_ancestors();
        for (key, value) in keys {
            key.strip_prefix(OPTIONAL).map_or(Ok(()), |name| masks.set_optional(name, value))?;
        }
        Ok(masks)
    }

    /// Gives each mask whose value names another mask the replacement of that one.
    fn find_ancestors(&mut self) {
        let named = |mask: &Mask| match &mask.replacement {
            Replacement::Text(name) => self.index_of(name),
            _ => None,
        };
        let ancestors = Vec::from_iter(self.list.iter().map(named));
        let parent = |index: &usize| ancestors.get(*index).copied().flatten();
        let inherited = Vec::from_iter(ancestors.iter().map(|ancestor| {
            // Masks may name each other in a circle.
            let mut line = std::iter::successors(*ancestor, parent).take(ancestors.len());
            let first = line.find(|index| parent(index).is_none()).and_then(|index| self.get(index));
            first.map_or(Replacement::Auto, |first| first.replacement.clone())
        }));
        for ((mask, ancestor), replacement) in self.list.iter_mut().zip(ancestors).zip(inherited) {
            if ancestor.is_some() {
                mask.ancestor = ancestor;
                mask.replacement = replacement;
            }
        }
    }

    fn set_optional(&mut self, name: &str, value: &str) -> Result<(), String> {
        let mask = self.index_of(name).and_then(|index| self.list.get_mut(index));
        let mask =
            mask.ok_or_else(|| format!("`{OPTIONAL}{name}` must end with the path of one of the masks"))?;
        mask.is_optional = value
            .trim()
            .parse()
            .map_err(|_| format!("`{OPTIONAL}{name}` must be `true` or `false`, not `{value}`"))?;
        Ok(())
    }

    fn index_of(&self, name: &str) -> Option<usize> {
        self.list.iter().position(|mask| mask.name == name && mask.effect != Effect::Lists)
    }

    pub(crate) fn get(&self, index: usize) -> Option<&Mask> {
        self.list.get(index)
    }

    /// Returns all entries with their indexes.
    pub(crate) fn all(&self) -> impl Iterator<Item = (usize, &Mask)> {
        self.list.iter().enumerate()
    }

    /// Returns the entries that have this effect, with their indexes.
    pub(crate) fn with(&self, effect: Effect) -> impl Iterator<Item = (usize, &Mask)> {
        self.all().filter(move |(_, mask)| mask.effect == effect)
    }

    /// Returns those of these entries that have this effect.
    pub(crate) fn among<'a>(
        &'a self,
        indexes: &'a [usize],
        effect: Effect,
    ) -> impl Iterator<Item = (usize, &'a Mask)> {
        let found = indexes.iter().filter_map(|index| Some((*index, self.get(*index)?)));
        found.filter(move |(_, mask)| mask.effect == effect)
    }

    /// Returns true if a mask follows one of these tags.
    pub(crate) fn has_any_tag(&self, tags: &[&String]) -> bool {
        self.with(Effect::Masks)
            .any(|(_, mask)| matches!(&mask.target, Target::Tag(tag) if tags.contains(&tag)))
    }

    pub(crate) fn name(&self, index: usize) -> &str {
        self.get(index).map_or("", |mask| &mask.name)
    }

    /// Returns the names of these masks, for a message.
    pub(crate) fn names(&self, indexes: &[usize]) -> String {
        Vec::from_iter(indexes.iter().map(|index| self.name(*index))).join(", ")
    }
}
