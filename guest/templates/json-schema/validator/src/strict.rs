//! Rewrites what Java, and JavaScript without the flag `u`, tolerate in a pattern into the strict syntax of ECMA-262.

/// The languages disagree about a `]` at the beginning of a class.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Dialect {
    /// The bracket ends the class.
    JavaScript,
    /// The bracket is an ordinary character, as it is for the engine.
    Java,
}

/// Returns a pattern with the same meaning, without needless escapes, and with those that are missing.
pub(crate) fn strict(pattern: &str, dialect: Dialect) -> String {
    pieces(pattern, dialect).collect()
}

/// Returns the classes, counts, escapes and other characters of a pattern, each in the strict syntax.
pub(crate) fn pieces(mut rest: &str, dialect: Dialect) -> impl Iterator<Item = String> {
    std::iter::from_fn(move || {
        let mut piece = String::new();
        if rest.chars().next()? == '[' {
            class(&mut rest, dialect, &mut piece);
        } else if let Some(len) = quantifier(rest) {
            piece.push_str(take(&mut rest, len));
        } else {
            piece = atom(&mut rest, "{}]");
        }
        Some(piece)
    })
}

/// Returns the length of a `{1}`, `{1,}` or `{1,2}` at the beginning.
fn quantifier(text: &str) -> Option<usize> {
    let inner = text.strip_prefix('{')?;
    let after = inner.trim_start_matches(|char: char| char.is_ascii_digit() || char == ',');
    // `{,2}` means different things in different languages, so it stays an error.
    (after.len() < inner.len() && after.starts_with('}')).then(|| text.len() - after.len() + 1)
}

fn class(rest: &mut &str, dialect: Dialect, out: &mut String) {
    const SPECIAL: &str = "-[]";
    let opening = take(rest, if rest.starts_with("[^") { 2 } else { 1 });
    // Patterns that mix both languages have `[^]` for any character, but no use for the empty class `[]`.
    let mut has_bracket = dialect == Dialect::Java
        && rest.strip_prefix(']').is_some_and(|after| opening == "[" || next_bracket_closes(after));
    if opening == "[^" && rest.starts_with(']') && !has_bracket {
        take(rest, 1);
        return out.push_str(r"[\s\S]");
    }
    out.push_str(opening);
    while std::mem::take(&mut has_bracket) || !rest.is_empty() && !rest.starts_with(']') {
        let from = atom(rest, SPECIAL);
        out.push_str(&from);
        if let Some(after) = rest.strip_prefix('-').filter(|after| !after.starts_with(']')) {
            *rest = after;
            let to = atom(rest, SPECIAL);
            // Beside a set such as `\w`, a dash is an ordinary character.
            out.extend([if is_set(&from) || is_set(&to) { r"\-" } else { "-" }, &to]);
        }
    }
    out.push_str(take(rest, 1));
}

/// Returns true if the first square bracket without a backslash is a closing one.
fn next_bracket_closes(text: &str) -> bool {
    let mut chars = text.chars();
    loop {
        match chars.find(|char| r"\[]".contains(*char)) {
            Some('\\') => chars.next(),
            other => return other == Some(']'),
        };
    }
}

fn is_set(atom: &str) -> bool {
    atom.strip_prefix('\\').is_some_and(|name| name.starts_with(['d', 'D', 'p', 'P', 's', 'S', 'w', 'W']))
}

/// Takes one character or escape. Those in `special` get a backslash.
fn atom(rest: &mut &str, special: &str) -> String {
    let mut chars = rest.chars();
    let Some(first) = chars.next() else { return String::new() };
    let Some(escaped) = chars.next().filter(|_| first == '\\') else {
        take(rest, first.len_utf8());
        return if special.contains(first) { format!("\\{first}") } else { first.to_string() };
    };
    if let Some(char) = surrogate_pair(rest) {
        take(rest, 12);
        return char.to_string();
    }
    let after = chars.as_str();
    let run = |most, belongs: fn(&u8) -> bool| after.bytes().take(most).take_while(belongs).count();
    let argument = match escaped {
        'p' | 'P' | 'u' | 'x' if after.starts_with('{') => after.find('}').map_or(after.len(), |end| end + 1),
        'u' => run(4, u8::is_ascii_hexdigit),
        'x' => run(2, u8::is_ascii_hexdigit),
        'c' | 'p' | 'P' => run(1, u8::is_ascii_alphabetic),
        _ => 0,
    };
    let whole = take(rest, 1 + escaped.len_utf8() + argument);
    if escaped.is_ascii() && !"<>".contains(escaped) { whole.to_owned() } else { escaped.to_string() }
}

/// Returns the character of two escapes such as `\uD83D\uDE00` at the beginning.
fn surrogate_pair(text: &str) -> Option<char> {
    let unit = |at: usize| u16::from_str_radix(text.get(at..at + 6)?.strip_prefix(r"\u")?, 16).ok();
    char::decode_utf16([unit(0)?, unit(6)?]).next()?.ok().filter(|char| char.len_utf16() == 2)
}

/// Takes this many bytes, or all that are left.
fn take<'a>(rest: &mut &'a str, len: usize) -> &'a str {
    let (taken, after) = rest.split_at_checked(len).unwrap_or((rest, ""));
    *rest = after;
    taken
}
