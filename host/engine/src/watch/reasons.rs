//! Takes the data of a record out of a module's text, before an operator sees it. The producer gets the text as it is.

const CHARS_MAX: usize = 300;
/// A shorter word counts only if the record has it as a word. In binary formats, any byte may precede a text.
const DISTINCT_LEN: usize = 4;
const OMITTED: &str = "*";

/// Returns true for the bundled validators, by the name in their description.
pub(crate) fn is_validator(described: &str) -> bool {
    ["json-schema", "schema-registry"].contains(&described)
}

/// The text of a record, in which the words of a message are searched.
pub(crate) struct Data(String);

impl Data {
    pub(crate) fn of(record: &[u8]) -> Self {
        let text = String::from_utf8_lossy(record);
        Self(unescaped(&text).to_lowercase())
    }

    /// Returns a reason that many records share: the beginning of a message, without data and without numbers except for ids.
    pub(crate) fn reason(
        &self,
        described: &str,
        message: &str,
        is_declared: impl Fn(&str) -> bool,
    ) -> String {
        let line = String::from_iter(message.chars().take_while(|char| !char.is_control()).take(CHARS_MAX));
        without(&self.hidden_in(described, &line, is_declared), |word, before| {
            word.starts_with(char::is_numeric) && !before.ends_with(" id ")
        })
    }

    /// Hides the data in the message of a refusal. The validators quote no values, so they lose only the names that no schema
    /// declares, such as the keys of maps. Another module may have decoded a number.
    pub(crate) fn hidden_in(
        &self,
        described: &str,
        message: &str,
        is_declared: impl Fn(&str) -> bool,
    ) -> String {
        if is_validator(described) {
            return without(message, |word, before| {
                before.contains('"') && self.has_name(word) && !is_declared(word)
            });
        }
        without(message, |word, _| word.contains(char::is_numeric) || self.has_value(word))
    }

    /// Hides the values in the text of a panic, which keeps its line number.
    pub(crate) fn values_hidden_in(&self, text: &str) -> String {
        without(text, |word, _| self.has_value(word))
    }

    fn has_name(&self, word: &str) -> bool {
        let word = word.to_lowercase();
        let pieces = || self.0.split('"');
        let names = pieces().zip(pieces().skip(1)).filter(|(_, after)| after.trim_start().starts_with(':'));
        // A pointer writes `~` and `/` within a name as `~0` and `~1`.
        let spellings = [Some(word.as_str()), word.strip_prefix(['0', '1']).filter(|rest| !rest.is_empty())];
        let mut parts = names.flat_map(|(name, _)| name.split(is_border));
        !word.is_ascii() || parts.any(|part| spellings.iter().flatten().any(|one| is_same_or_cut(part, one)))
    }

    fn has_value(&self, word: &str) -> bool {
        let word = word.to_lowercase();
        self.0.match_indices(&word).any(|(at, _)| {
            let before = self.0.split_at(at).0;
            let after = self.0.split_at(at + word.len()).1;
            let is_whole =
                !before.ends_with(char::is_alphanumeric) && !after.starts_with(char::is_alphanumeric);
            (is_whole || word.len() >= DISTINCT_LEN) && !(before.ends_with('"') && after.starts_with("\":"))
        })
    }
}

/// Returns true if a word is this part of a name, or its beginning in a message that was shortened.
fn is_same_or_cut(part: &str, word: &str) -> bool {
    part == word || word.len() >= 2 * DISTINCT_LEN && part.starts_with(word)
}

/// Replaces the words for which `is_data` holds. It also gets the text before the word.
fn without(text: &str, is_data: impl Fn(&str, &str) -> bool) -> String {
    let mut shown = String::new();
    for piece in text.split_inclusive(is_border) {
        let (word, border) = piece.split_at(piece.trim_end_matches(is_border).len());
        let is_hidden = !word.is_empty() && is_data(word, &shown);
        shown.extend([if is_hidden { OMITTED } else { word }, border]);
    }
    shown
}

fn is_border(char: char) -> bool {
    !char.is_alphanumeric() && char != '_'
}

/// Decodes JSON's escapes for letters, and turns the others into blanks. A backslash of binary data loses nothing.
fn unescaped(text: &str) -> String {
    let mut pieces = text.split('\\');
    let mut units = Vec::from_iter(pieces.next().unwrap_or_default().encode_utf16());
    for piece in pieces {
        let coded = piece.strip_prefix('u').and_then(|rest| rest.split_at_checked(4));
        match coded.and_then(|(digits, rest)| Some((u16::from_str_radix(digits, 16).ok()?, rest))) {
            Some((unit, rest)) => units.extend([unit].into_iter().chain(rest.encode_utf16())),
            None => {
                let rest = piece.strip_prefix(['"', 'b', 'f', 'n', 'r', 't']);
                let both =
                    rest.map(|rest| format!(" {} {rest}", piece.split('"').next().unwrap_or_default()));
                units.extend(both.unwrap_or_else(|| format!(" {piece}")).encode_utf16());
            }
        }
    }
    String::from_utf16_lossy(&units)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_names_fields_but_no_values() {
        let data = Data::of(
            r#"{"card":"4111 1111","name":"Zoë Li\nM\u00fcller","mail":"zoe@shop.example"}"#.as_bytes(),
        );
        let message = "the card 4111 1111 of ZOË Li Müller (zoe@shop.example) is blocked\nat line";
        assert_eq!(data.reason("own", message, |_| false), "the card * * of * * * (*@*.*) is blocked");
        assert_eq!(data.values_hidden_in("rule.go:21: parsing \"4111 1111\""), "rule.go:21: parsing \"* *\"");
        assert_eq!(Data::of(b"\x02AMillerB").reason("own", "unknown: Miller", |_| false), "unknown: *");
    }

    #[test]
    fn a_validator_names_only_declared_members() {
        let data = Data::of(br#"{"items":{"ann@x.org" :"not", "555/0100": 1, "say \"hi\"": 2}}"#);
        let is_declared = |word: &str| word == "items";
        let message = r#"the value with schema id 12 at "/items/3/line1" is not valid"#;
        assert_eq!(data.reason("schema-registry", message, is_declared), message.replace('3', "*"));
        assert_eq!(data.hidden_in("schema-registry", message, is_declared), message);
        for (place, shown) in [("ann@x.org", "*@*.*"), ("555~10100", "*~*"), (r#"say "hi""#, r#"* "*""#)] {
            let hidden =
                data.hidden_in("json-schema", &format!(r#"at "/items/{place}" is not valid"#), is_declared);
            assert_eq!(hidden, format!(r#"at "/items/{shown}" is not valid"#));
        }
    }
}
