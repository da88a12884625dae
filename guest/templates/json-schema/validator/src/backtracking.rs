//! Patterns for the backtracking engine, and the size of a pattern in either engine.

use jsonschema_regex::{Search, search_form, to_rust_regex};
use regex_syntax::hir::{Class, Hir, HirKind, Look};

use crate::strict::{Dialect, pieces};

/// Stands for what only backtracking can match. It is parsed as [`Look::StartCRLF`].
const MARK: &str = "(?mR:^)";

fn meaning(pattern: &str) -> Option<Hir> {
    regex_syntax::parse(&to_rust_regex(pattern).ok()?).ok()
}

/// Returns a pattern that needs backtracking, with marks in the place of its look-around and backreferences.
pub(crate) fn marked(pattern: &str) -> Option<Hir> {
    let mark = |piece: String| match piece.as_bytes() {
        [b'\\', b'1'..=b'9' | b'k'] => MARK.to_owned(),
        _ => piece,
    };
    let text: String = pieces(pattern, Dialect::Java).map(mark).collect();
    let group = format!("(?:{MARK}");
    let text = ["(?=", "(?!", "(?<=", "(?<!"].iter().fold(text, |text, start| text.replace(start, &group));
    if text.contains(MARK) && meaning(pattern).is_none() { meaning(&text) } else { None }
}

/// Returns a pattern with the same meaning, in which backtracking counts repeated classes. An automaton needs a copy for each time.
pub fn counted(pattern: &str) -> String {
    let mut rest = pieces(pattern, Dialect::Java).peekable();
    let mut out = String::new();
    while let Some(piece) = rest.next() {
        let is_class = ["[", ".", r"\p", r"\P", r"\S", r"\w"].iter().any(|start| piece.starts_with(start));
        if is_class && rest.peek().is_some_and(|next| next.starts_with('{')) {
            out.extend(["(?:(?=", &piece, r")[\s\S])"]);
        } else {
            out.push_str(&piece);
        }
    }
    out
}

/// Estimates the states of the automata for a pattern. A flawed one has none.
pub fn states(pattern: &str) -> usize {
    let form = to_rust_regex(pattern).ok().and_then(|translated| search_form(pattern, &translated));
    match (form, marked(pattern)) {
        // The library counts the characters itself.
        (Some(Search::RepeatedClass(_)), _) => 0,
        (_, Some(marked)) => count(&marked, true),
        _ => meaning(pattern).map_or(0, |meaning| count(&meaning, false)),
    }
}

fn count(pattern: &Hir, backtracks: bool) -> usize {
    let is_loop = backtracks && pattern.properties().look_set().contains(Look::StartCRLF);
    match pattern.kind() {
        HirKind::Literal(literal) => literal.0.len(),
        // A character beyond ASCII has up to four bytes.
        HirKind::Class(Class::Unicode(class)) => {
            1 + 4 * class.iter().filter(|range| !range.end().is_ascii()).count()
        }
        HirKind::Repetition(repeated) if !is_loop => {
            let copies = repeated.max.unwrap_or(repeated.min).max(1) as usize;
            count(&repeated.sub, backtracks).saturating_add(1).saturating_mul(copies)
        }
        other => other.subs().iter().map(|inner| count(inner, backtracks)).fold(1, usize::saturating_add),
    }
}
