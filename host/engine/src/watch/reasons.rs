//! Turns the message of a refusal into a reason that many records share, and that shows none of them.

const CHARS_MAX: usize = 300;
/// A shorter word counts only if the record has it as a word. In binary formats, any byte may precede a text.
const DISTINCT_LEN: usize = 4;
const OMITTED: &str = "*";

/// Returns true for the bundled validators, by the name in their description.
pub(crate) fn is_validator(described: &str) -> bool {
    ["json-schema", "schema-registry"].contains(&described)
}

/// Replaces the numbers of a module's message, and the words that the record has other than as the name of a JSON member. The
/// validators quote no values, so their messages keep the schema id, and lose only the names that no schema declares: the keys of maps.
pub(crate) fn without_data(
    described: &str,
    message: &str,
    record: &[u8],
    is_declared: impl Fn(&str) -> bool,
) -> String {
    let is_trusted = is_validator(described);
    let data = String::from_utf8_lossy(record).to_lowercase();
    let line = String::from_iter(message.chars().take_while(|char| !char.is_control()).take(CHARS_MAX));
    let mut reason = String::new();
    for piece in line.split_inclusive(is_border) {
        let (word, border) = piece.split_at(piece.trim_end_matches(is_border).len());
        let is_data = match is_trusted {
            true if word.starts_with(char::is_numeric) => !reason.ends_with(" id "),
            true => {
                reason.contains('"')
                    && !word.is_empty()
                    && is_in_name(&word.to_lowercase(), &data)
                    && !is_declared(word)
            }
            false => {
                word.contains(char::is_numeric) || !word.is_empty() && is_value(&word.to_lowercase(), &data)
            }
        };
        reason.extend([if is_data { OMITTED } else { word }, border]);
    }
    reason
}

fn is_border(char: char) -> bool {
    !char.is_alphanumeric() && char != '_'
}

fn is_in_name(word: &str, json: &str) -> bool {
    let names =
        json.split('"').zip(json.split('"').skip(1)).filter(|(_, after)| after.trim_start().starts_with(':'));
    // The text may have escapes for other characters.
    !word.is_ascii() || names.flat_map(|(name, _)| name.split(is_border)).any(|part| part == word)
}

fn is_value(word: &str, data: &str) -> bool {
    data.match_indices(word).any(|(at, _)| {
        let (before, after) = (data.split_at(at).0, data.split_at(at + word.len()).1);
        let is_whole = !before.ends_with(char::is_alphanumeric) && !after.starts_with(char::is_alphanumeric);
        (is_whole || word.len() >= DISTINCT_LEN) && !(before.ends_with('"') && after.starts_with("\":"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_names_fields_but_no_values() {
        let record = r#"{"card":"4111 1111","name":"Zoë Li","mail":"zoe@shop.example"}"#.as_bytes();
        let reason = without_data(
            "own",
            "the card 4111 1111 of ZOË Li (zoe@shop.example) is blocked\nat line",
            record,
            |_| false,
        );
        assert_eq!(reason, "the card * * of * * (*@*.*) is blocked");
        assert_eq!(without_data("own", "unknown: Miller", b"\x02AMillerB", |_| false), "unknown: *");
        let message = r#"the value with schema id 12 at "/items/3/line1" is not valid"#;
        let of_validator = |message| {
            without_data("schema-registry", message, br#"{"items":{"ann@x.org" :"not"}}"#, |word| {
                word == "items"
            })
        };
        assert_eq!(of_validator(message), message.replace('3', "*"));
        assert_eq!(
            of_validator(r#"at "/items/ann@x.org" is not valid"#),
            r#"at "/items/*@*.*" is not valid"#
        );
    }
}
