//! Proposes strings and numbers that could satisfy the keywords of one subschema.

use regex_syntax::hir::{Class, Hir, HirKind};
use serde_json::{Value, json};

use crate::mask::keys::STARS;

/// The limit for the length of a proposed string.
const MAX_LEN: usize = 1024;

/// Returns values that may fit, the plainest first.
pub(super) fn of(schema: &Value) -> Vec<Value> {
    let listed = |keyword| schema.get(keyword).and_then(Value::as_array).into_iter().flatten().take(3);
    let given = schema
        .get("const")
        .into_iter()
        .chain(schema.get("default"))
        .chain(listed("enum"))
        .chain(listed("examples"));
    strings(schema).into_iter().map(Value::from).chain(numbers(schema)).chain(given.cloned()).collect()
}

pub(super) fn count(schema: &Value, keyword: &str) -> Option<usize> {
    usize::try_from(schema.get(keyword)?.as_u64()?).ok().filter(|count| *count <= MAX_LEN)
}

fn strings(schema: &Value) -> Vec<String> {
    let least = count(schema, "minLength").unwrap_or(0);
    let len = STARS.len().min(count(schema, "maxLength").unwrap_or(MAX_LEN)).max(least);
    let mut all = vec!["*".repeat(len)];
    for pattern in json_validator::repair_patterns(&mut json!({ "pattern": schema.get("pattern") })) {
        if let Ok(meaning) = pattern.parse() {
            all.extend(matching(
                &meaning,
                &mut least.max(1).saturating_sub(meaning.properties().minimum_len().unwrap_or(0)),
            ));
        }
        all.extend(["0", "x", "X"].map(|char| char.repeat(least.max(1))));
    }
    all
}

/// Returns a short text that matches a pattern. Repetitions add the `missing` characters.
fn matching(pattern: &Hir, missing: &mut usize) -> Option<String> {
    let text = match pattern.kind() {
        HirKind::Literal(literal) => String::from_utf8(literal.0.to_vec()).ok()?,
        HirKind::Class(Class::Unicode(class)) => {
            let is_in = |char: &char| class.iter().any(|range| (range.start()..=range.end()).contains(char));
            "0xX* ".chars().find(is_in).or(class.iter().next().map(|range| range.start()))?.into()
        }
        HirKind::Repetition(repeated) => {
            let once = matching(&repeated.sub, &mut 0)?;
            let least = repeated.min as usize;
            let room = repeated.max.map_or(MAX_LEN, |most| (most as usize).saturating_sub(least));
            let more = missing.div_ceil(once.len().max(1)).min(room);
            *missing = missing.saturating_sub(more * once.len());
            once.repeat(least.min(MAX_LEN) + more)
        }
        HirKind::Alternation(all) => matching(all.first()?, missing)?,
        other => other.subs().iter().map(|part| matching(part, missing)).collect::<Option<_>>()?,
    };
    (text.len() <= MAX_LEN).then_some(text)
}

/// Returns numbers at and between the bounds.
fn numbers(schema: &Value) -> Vec<Value> {
    let number = |keyword| schema.get(keyword).and_then(Value::as_f64);
    let low = number("exclusiveMinimum").or(number("minimum"));
    let high = number("exclusiveMaximum").or(number("maximum"));
    let step = number("multipleOf").unwrap_or(1.0);
    let above = low.map(|low| [0.0, 1.0].map(|more| ((low / step).ceil() + more) * step));
    let below = high.map(|high| [0.0, 1.0].map(|less| ((high / step).floor() - less) * step));
    let all =
        above.into_iter().chain(below).flatten().chain(low.zip(high).map(|(low, high)| low.midpoint(high)));
    // As text, a whole number has no fraction, which readers of integers would refuse.
    all.filter_map(|number| number.to_string().parse().ok()).collect()
}
