//! Divides the text of a schema into strings, words and other characters.

/// Returns the tokens of a text, without its blanks and comments.
pub(crate) fn tokens(mut rest: &str) -> impl Iterator<Item = &str> {
    let all = std::iter::from_fn(move || {
        rest = rest.trim_start_matches(|char: char| char.is_whitespace() || char == '\u{feff}');
        let len = match rest.chars().next()? {
            '/' if rest.starts_with("//") => rest.find('\n'),
            '/' if rest.starts_with("/*") => rest.get(2..)?.find("*/").map(|end| end + 4),
            quote @ ('"' | '\'') => string_len(rest, quote),
            first if is_in_word(first) => rest.find(|char| !is_in_word(char)),
            other => Some(other.len_utf8()),
        };
        let (token, after) = rest.split_at_checked(len.unwrap_or(rest.len()))?;
        rest = after;
        Some(token)
    });
    all.filter(|token| !token.starts_with("//") && !token.starts_with("/*"))
}

pub(crate) fn is_in_word(char: char) -> bool {
    char.is_alphanumeric() || "_.-+".contains(char)
}

fn string_len(text: &str, quote: char) -> Option<usize> {
    let mut chars = text.char_indices().skip(1);
    loop {
        match chars.next()? {
            (_, '\\') => drop(chars.next()),
            (at, char) if char == quote => return Some(at + 1),
            _ => {}
        }
    }
}
