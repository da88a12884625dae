//! Parses the options of a login module in `sasl.jaas.config` like Java.
//!
//! Unlike Java, it also finds the options in a value with a mistake, as earlier releases did.

use std::iter::Peekable;
use std::str::Chars;

use super::{PropertyError, Secret};

const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// A token of a login module's configuration.
#[derive(PartialEq, Eq)]
enum Token {
    Word(String),
    Quoted(String),
    Equals,
    End,
}

/// The configuration of a login module.
#[derive(Default)]
pub(super) struct Module {
    pub(super) options: Vec<(String, Secret)>,
    /// The reason why Java would refuse or misread it. It contains nothing of the value.
    pub(super) mistake: Option<&'static str>,
}

impl Module {
    /// Parses a configuration. A reference in the value of an option is resolved afterwards, so that a secret may contain quotes. Any
    /// other reference stands for a part of the configuration.
    pub(super) fn parse(
        jaas: &str,
        resolve: impl Fn(&str) -> Result<String, PropertyError>,
    ) -> Result<Self, PropertyError> {
        let mut all = Vec::new();
        for token in tokens(jaas) {
            match (token, all.last() == Some(&Token::Equals)) {
                (Token::Word(value) | Token::Quoted(value), true) => {
                    all.push(Token::Quoted(resolve(&value)?))
                }
                (Token::Word(part), false) => all.extend(tokens(&resolve(&part)?)),
                (other, _) => all.push(other),
            }
        }
        let first = all.split(|token| *token == Token::End).next().unwrap_or_default();
        let mut options = Vec::new();
        let mut rest = first;
        while let Some((_, next)) = rest.split_first() {
            rest = match option(rest) {
                Some((name, value, after)) => {
                    options.push((name.to_owned(), Secret(value.to_owned())));
                    after
                }
                None => next,
            };
        }
        Ok(Self { mistake: mistake(&all, first.len(), &options), options })
    }
}

/// Returns true if a semicolon ends the options.
pub(super) fn is_terminated(jaas: &str) -> bool {
    tokens(jaas).any(|token| token == Token::End)
}

/// Returns the name and the value of the option at the beginning, and the remaining tokens.
fn option(tokens: &[Token]) -> Option<(&str, &str, &[Token])> {
    let [name, Token::Equals, value, rest @ ..] = tokens else { return None };
    Some((name.text()?, value.text()?, rest))
}

/// Checks the tokens in the order of Kafka's `JaasConfig`. `end` is the number of tokens before the first semicolon.
fn mistake(tokens: &[Token], end: usize, options: &[(String, Secret)]) -> Option<&'static str> {
    let word = |index| tokens.get(index).and_then(Token::text);
    Some(if word(0).is_none() || option(tokens).is_some() {
        "the login module is not specified"
    } else if !word(1).is_some_and(|flag| FLAGS.iter().any(|known| known.eq_ignore_ascii_case(flag))) {
        "the login module is not followed by a control flag such as `required`"
    } else if end != options.len().saturating_mul(3).saturating_add(2) {
        "a value is not specified for a key, or a value with spaces is not in quotes"
    } else if end == tokens.len() {
        "it is not terminated by a semicolon, or a quote is not closed"
    } else if end.saturating_add(1) < tokens.len() {
        "text follows the semicolon, but only one login module is allowed"
    } else if options.iter().any(|(_, value)| value.0.starts_with(['\u{201c}', '\u{201e}', '\u{2018}'])) {
        "a value begins with a typographic quote, which is a part of it"
    } else {
        return None;
    })
}

impl Token {
    fn text(&self) -> Option<&str> {
        match self {
            Self::Word(text) | Self::Quoted(text) => Some(text),
            Self::Equals | Self::End => None,
        }
    }
}

fn tokens(jaas: &str) -> impl Iterator<Item = Token> {
    let mut chars = jaas.chars().peekable();
    std::iter::from_fn(move || next(&mut chars))
}

fn next(chars: &mut Peekable<Chars<'_>>) -> Option<Token> {
    loop {
        match chars.next()? {
            '=' => return Some(Token::Equals),
            ';' => return Some(Token::End),
            quote @ ('"' | '\'') => return Some(Token::Quoted(quoted(chars, quote))),
            '/' if chars.next_if_eq(&'*').is_some() => {
                let mut last = ' ';
                while let Some(char) = chars.next()
                    && (last, char) != ('*', '/')
                {
                    last = char;
                }
            }
            '/' if chars.next_if_eq(&'/').is_some() => while chars.next_if(|char| *char != '\n').is_some() {},
            char if char.is_whitespace() => {}
            first => return Some(Token::Word(word(chars, first))),
        }
    }
}

/// Parses a text without quotes. A reference in it may contain any character.
fn word(chars: &mut Peekable<Chars<'_>>, first: char) -> String {
    let mut word = String::from(first);
    let mut is_reference = false;
    let ends = |char: char| char.is_whitespace() || "=;\"'".contains(char);
    while let Some(char) = chars.next_if(|char| is_reference || !ends(*char)) {
        word.push(char);
        is_reference = is_reference && char != '}' || word.ends_with("${env:") || word.ends_with("${file:");
    }
    word
}

/// Parses a quoted text with the escape sequences of Java's tokenizer.
fn quoted(chars: &mut Peekable<Chars<'_>>, quote: char) -> String {
    let mut text = String::new();
    while let Some(char) = chars.next().filter(|char| *char != quote) {
        if char != '\\' {
            text.push(char);
            continue;
        }
        let Some(escaped) = chars.next() else { break };
        text.push(match escaped {
            'a' => '\u{7}',
            'b' => '\u{8}',
            'f' => '\u{c}',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\u{b}',
            '0'..='7' => octal(chars, escaped),
            other => other,
        });
    }
    text
}

/// Parses up to three octal digits. If there are three, the first one is at most 3.
fn octal(chars: &mut Peekable<Chars<'_>>, first: char) -> char {
    let mut value = first.to_digit(8).unwrap_or_default();
    for _ in 0..if first <= '3' { 2 } else { 1 } {
        let Some(digit) = chars.next_if(|char| char.is_digit(8)) else { break };
        value = value * 8 + digit.to_digit(8).unwrap_or_default();
    }
    char::from_u32(value).unwrap_or_default()
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::Module;

    fn parsed(jaas: &str) -> Module {
        Module::parse(jaas, |text| Ok(text.to_owned())).unwrap()
    }

    #[test]
    fn options_are_read_as_java_reads_them() {
        let module = "org.apache.kafka.common.security.scram.ScramLoginModule required";
        for (options, password) in [
            (r#"username="a=b" password="s\"e;c ret";"#, Some("s\"e;c ret")),
            ("password = plain ;", Some("plain")),
            (r#"password='a\\b\nc\101d';"#, Some("a\\b\ncAd")),
            (r#"/* password="old" */ password="new" // password="last""#, Some("new")),
            (r#"password="one" password="two";"#, Some("two")),
            (r#"password="never closed"#, Some("never closed")),
            (r#"username="password=x";"#, None),
            ("password", None),
            ("password=", None),
        ] {
            let found = parsed(&format!("{module} {options}")).options;
            let found = found.iter().rev().find(|(name, _)| name == "password");
            assert_eq!(found.map(|(_, value)| value.0.as_str()), password, "{options}");
        }
    }

    #[test]
    fn mistakes_are_named() {
        assert_eq!(parsed("M Required useKeyTab=true keyTab=\"/a b\"; // c").mistake, None);
        for (jaas, expected) in [
            ("a=b;", "module is not specified"),
            ("M a=b;", "control flag"),
            ("KafkaClient { M required a=b; };", "control flag"),
            ("M required a=;", "value is not specified"),
            ("M required a=b c;", "value is not specified"),
            ("M required a=b", "semicolon"),
            ("M required a=\"b;", "quote is not closed"),
            ("M required; N required;", "only one"),
            ("M required a=\u{201c}b\u{201d};", "typographic"),
        ] {
            assert!(parsed(jaas).mistake.unwrap().contains(expected), "{jaas}");
        }
    }
}
