//! Which paths match the steps to a value.

use field_paths::{Path, Step};

use super::keys::{Effect, Mask, Masks, Target};

/// A path such as `$..name` can end anywhere, so a position does not have it until it ends. Then a recursive type has few positions.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    /// The paths from the top that continue, each with the number of steps that it has taken.
    open: Vec<(usize, usize)>,
    /// The masks that select this value.
    pub(super) ended: Vec<usize>,
}

impl Position {
    /// Returns the position of a whole value.
    pub(super) fn top(masks: &Masks) -> Self {
        let open = masks.all().filter(|(_, mask)| mask.is_from_top()).map(|(index, _)| (index, 0));
        Self { open: open.collect(), ended: Vec::new() }
    }

    /// Returns the position of a part with these names, of which an item has none. An alias makes no field readable.
    pub(super) fn step(&self, masks: &Masks, names: &[&str], aliases: &[String]) -> Self {
        let is_named = |mask: &Mask, wanted: &String| {
            let is_escaped = || wanted.contains('%') && names.iter().any(|name| spelled(name) == *wanted);
            names.contains(&wanted.as_str())
                || is_escaped()
                || mask.effect != Effect::Lists && aliases.contains(wanted)
        };
        let mut next = Self::default();
        for (index, mask, rest) in self.continuing(masks) {
            match rest {
                [Step::Member(wanted), ..] if !is_named(mask, wanted) => {}
                [_] => next.ended.push(index),
                _ => next.open.push((index, steps(mask).len() - rest.len() + 1)),
            }
        }
        for (index, mask) in masks.all() {
            if matches!(mask.path(), Some(Path::Anywhere(wanted)) if is_named(mask, wanted)) {
                next.ended.push(index);
            }
        }
        next.sorted()
    }

    /// Adds the masks of these tags.
    pub(super) fn tagged(mut self, masks: &Masks, tags: &[&String]) -> Self {
        for (index, mask) in masks.with(Effect::Masks) {
            if matches!(&mask.target, Target::Tag(tag) if tags.contains(&tag)) {
                self.ended.push(index);
            }
        }
        self.sorted()
    }

    /// Adds the masks of another position, but nothing that would make a field readable.
    pub(super) fn joined(mut self, masks: &Masks, other: &Self) -> Self {
        let is_mask = |index: usize| masks.get(index).is_some_and(|mask| mask.effect == Effect::Masks);
        self.open.extend(other.open.iter().filter(|(index, _)| is_mask(*index)));
        self.ended.extend(other.ended.iter().filter(|index| is_mask(**index)));
        self.sorted()
    }

    /// Returns true if a path from the top with this effect continues.
    pub(super) fn continues(&self, masks: &Masks, effect: Effect) -> bool {
        self.continuing(masks).any(|(_, mask, _)| mask.effect == effect)
    }

    /// Returns the names with which paths from the top continue.
    pub(super) fn next_names<'a>(&self, masks: &'a Masks) -> Vec<&'a str> {
        let mut names = Vec::new();
        for (_, _, rest) in self.continuing(masks) {
            if let [Step::Member(name), ..] = rest {
                names.push(name.as_str());
            }
        }
        names.sort_unstable();
        names.dedup();
        names
    }

    /// Returns the paths that continue, each with its index and its remaining steps.
    fn continuing<'a>(&self, masks: &'a Masks) -> impl Iterator<Item = (usize, &'a Mask, &'a [Step])> {
        self.open.iter().filter_map(|&(index, taken)| {
            let mask = masks.get(index)?;
            Some((index, mask, steps(mask).get(taken..)?))
        })
    }

    fn sorted(mut self) -> Self {
        self.open.sort_unstable();
        self.open.dedup();
        self.ended.sort_unstable();
        self.ended.dedup();
        self
    }
}

/// Returns a name as a path has it. If that cannot contain the name, its special bytes are escaped as in a URL.
pub(crate) fn spelled(name: &str) -> String {
    if !name.contains('=') && Path::parse(&format!("$..{name}")).is_some() {
        return name.to_owned();
    }
    let escape = |byte: u8| match byte {
        b'0'..=b'9' | b'A'..=b'Z' | b'a'..=b'z' | b'_' | b'-' => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    if name.is_empty() { "%".to_owned() } else { name.bytes().map(escape).collect() }
}

fn steps(mask: &Mask) -> &[Step] {
    if let Some(Path::Steps(steps)) = mask.path() { steps } else { &[] }
}
