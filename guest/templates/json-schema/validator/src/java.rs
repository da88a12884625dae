//! Rewrites the flags, anchors and classes of Java's patterns into the syntax of ECMA-262.

use crate::strict::{Dialect, pieces};

/// The classes that are not also properties of Unicode.
const CLASSES: [(&str, &str); 5] = [
    (r"\p{Alnum}", "0-9A-Za-z"),
    (r"\p{Blank}", r" \t"),
    (r"\p{Graph}", "!-~"),
    (r"\p{Print}", " -~"),
    (r"\p{XDigit}", "0-9A-Fa-f"),
];

/// Returns the rewritten pattern, if it has any such syntax.
pub(crate) fn translated(pattern: &str) -> Option<String> {
    let all: Vec<String> = pieces(pattern, Dialect::Java).collect();
    let mut rest = all.as_slice();
    let mut out = String::new();
    // Flags last until their group ends, so they become a group in each of its remaining alternatives.
    let mut flags = Vec::new();
    let mut outer = Vec::new();
    let mut dot_is_all = false;
    while let Some(piece) = rest.split_off_first() {
        match piece.as_str() {
            "(" => match take_flags(&mut rest).filter(|_| flags.len() < 8) {
                Some(letters) => {
                    if let Some((before, _)) = letters.split_once('s') {
                        dot_is_all = !before.contains('-');
                    }
                    out.extend(["(?", &letters, ":"]);
                    flags.push(format!("(?{letters}:"));
                }
                None => {
                    outer.push((std::mem::take(&mut flags), dot_is_all));
                    out.push('(');
                }
            },
            ")" => {
                out.push_str(&")".repeat(flags.len() + 1));
                (flags, dot_is_all) = outer.pop()?;
            }
            "|" => out.extend([&")".repeat(flags.len()), "|", &flags.concat()]),
            "." if dot_is_all => out.push_str(r"[\s\S]"),
            r"\A" => out.push_str("(?-m:^)"),
            r"\z" => out.push_str("(?-m:$)"),
            r"\Z" => out.push_str(r"\n?(?-m:$)"),
            other => out.push_str(&with_ranges(other)),
        }
    }
    out.push_str(&")".repeat(flags.len()));
    (out != all.concat()).then_some(out)
}

/// Takes the rest of a group such as `(?i)`, and returns its letters.
fn take_flags(rest: &mut &[String]) -> Option<String> {
    let end = rest.iter().take(6).position(|piece| piece == ")")?;
    let inner = rest.get(..end)?.concat();
    let letters = inner.strip_prefix('?').filter(|all| all.chars().all(|one| "imsu-".contains(one)))?;
    *rest = rest.get(end + 1..)?;
    // Case is always that of Unicode.
    Some(letters.replace('u', ""))
}

fn with_ranges(piece: &str) -> String {
    CLASSES.iter().fold(piece.to_owned(), |piece, (name, ranges)| match piece {
        _ if piece == *name => format!("[{ranges}]"),
        _ if piece == name.replacen('p', "P", 1) => format!("[^{ranges}]"),
        _ => piece.replace(name, ranges),
    })
}
