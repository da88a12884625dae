//! Finds the values of a JSON text.
//!
//! The text is read once, from front to back, without building a tree of its values: a value may be as large
//! as a module's memory allows, and its writer controls the content.

use std::marker::PhantomData;
use std::ops::Range;

use crate::path::DEPTH_MAX;

/// The error for a text that is not JSON or is nested too deeply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotJson;

/// What a caller knows about the steps that lead to a value.
pub trait Place: Copy {
    /// Returns the place of the member with this name, whose escapes are decoded.
    #[must_use]
    fn member(self, name: &str) -> Self;

    /// Returns the place of the elements of an array.
    #[must_use]
    fn element(self) -> Self;
}

/// Reports the place and the bytes of each value, in the order of their ends.
///
/// # Errors
/// Fails unless the text is valid JSON (RFC 8259) with at most [`DEPTH_MAX`] levels.
pub fn scan<P: Place>(text: &str, top: P, on_value: impl FnMut(P, Range<usize>)) -> Result<(), NotJson> {
    let mut scan =
        Scan { text, bytes: text.as_bytes(), at: 0, unescaped: String::new(), on_value, place: PhantomData };
    scan.value(top, 0)?;
    scan.blanks();
    if scan.at == text.len() { Ok(()) } else { Err(NotJson) }
}

/// The state of the scanner.
struct Scan<'a, P, F> {
    text: &'a str,
    bytes: &'a [u8],
    at: usize,
    /// A member's name with its escapes decoded. The buffer is shared by all members.
    unescaped: String,
    on_value: F,
    place: PhantomData<P>,
}

impl<P: Place, F: FnMut(P, Range<usize>)> Scan<'_, P, F> {
    fn value(&mut self, here: P, depth: usize) -> Result<(), NotJson> {
        self.blanks();
        let start = self.at;
        match self.next()? {
            b'{' => self.object(here, depth)?,
            b'[' => self.array(here, depth)?,
            b'"' => drop(self.string()?),
            b't' => self.word(b"rue")?,
            b'f' => self.word(b"alse")?,
            b'n' => self.word(b"ull")?,
            b'-' => {
                let first = self.next()?;
                self.number(first)?;
            }
            first => self.number(first)?,
        }
        (self.on_value)(here, start..self.at);
        Ok(())
    }

    fn object(&mut self, here: P, depth: usize) -> Result<(), NotJson> {
        let inside = deeper(depth)?;
        self.blanks();
        if self.take(b'}') {
            return Ok(());
        }
        loop {
            self.blanks();
            self.expect(b'"')?;
            let start = self.at;
            let has_escapes = self.string()?;
            let name = self.text.get(start..self.at.saturating_sub(1)).unwrap_or_default();
            let below = if has_escapes {
                self.unescaped.clear();
                // A lone surrogate cannot occur in a path's name.
                let name = unescape(name, &mut self.unescaped).map_or("", |()| self.unescaped.as_str());
                here.member(name)
            } else {
                here.member(name)
            };
            self.blanks();
            self.expect(b':')?;
            self.value(below, inside)?;
            self.blanks();
            match self.next()? {
                b',' => {}
                b'}' => return Ok(()),
                _ => return Err(NotJson),
            }
        }
    }

    fn array(&mut self, here: P, depth: usize) -> Result<(), NotJson> {
        let inside = deeper(depth)?;
        let below = here.element();
        self.blanks();
        if self.take(b']') {
            return Ok(());
        }
        loop {
            self.value(below, inside)?;
            self.blanks();
            match self.next()? {
                b',' => {}
                b']' => return Ok(()),
                _ => return Err(NotJson),
            }
        }
    }

    /// Reads the rest of a string after its first quote. Returns true if it contains escapes.
    fn string(&mut self) -> Result<bool, NotJson> {
        let mut has_escapes = false;
        loop {
            let rest = self.bytes.get(self.at..).unwrap_or_default();
            let plain = rest.iter().take_while(|byte| **byte > 0x1F && !matches!(byte, b'"' | b'\\')).count();
            self.at = self.at.saturating_add(plain);
            match self.next()? {
                b'"' => return Ok(has_escapes),
                b'\\' => self.escape()?,
                _ => return Err(NotJson),
            }
            has_escapes = true;
        }
    }

    /// Reads the rest of an escape after its backslash.
    fn escape(&mut self) -> Result<(), NotJson> {
        match self.next()? {
            b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't' => Ok(()),
            b'u' => {
                (0..4).try_for_each(|_| if self.next()?.is_ascii_hexdigit() { Ok(()) } else { Err(NotJson) })
            }
            _ => Err(NotJson),
        }
    }

    /// Reads the rest of a number. `first` must be its first digit.
    fn number(&mut self, first: u8) -> Result<(), NotJson> {
        match first {
            b'0' => {}
            b'1'..=b'9' => self.digits(),
            _ => return Err(NotJson),
        }
        if matches!(self.peek(), Some(b'.' | b'e' | b'E')) { self.fraction() } else { Ok(()) }
    }

    /// Reads the optional parts after a number's integer digits: fraction and exponent.
    fn fraction(&mut self) -> Result<(), NotJson> {
        if self.take(b'.') {
            self.some_digits()?;
        }
        if self.take(b'e') || self.take(b'E') {
            let _sign = self.take(b'+') || self.take(b'-');
            self.some_digits()?;
        }
        Ok(())
    }

    fn some_digits(&mut self) -> Result<(), NotJson> {
        let start = self.at;
        self.digits();
        if self.at > start { Ok(()) } else { Err(NotJson) }
    }

    fn digits(&mut self) {
        while self.peek().is_some_and(|byte| byte.is_ascii_digit()) {
            self.at = self.at.saturating_add(1);
        }
    }

    fn word(&mut self, rest: &[u8]) -> Result<(), NotJson> {
        rest.iter().try_for_each(|byte| self.expect(*byte))
    }

    fn blanks(&mut self) {
        while matches!(self.peek(), Some(b' ' | b'\t' | b'\n' | b'\r')) {
            self.at = self.at.saturating_add(1);
        }
    }

    fn peek(&self) -> Option<u8> {
        self.bytes.get(self.at).copied()
    }

    fn next(&mut self) -> Result<u8, NotJson> {
        let byte = self.peek().ok_or(NotJson)?;
        self.at = self.at.saturating_add(1);
        Ok(byte)
    }

    fn take(&mut self, wanted: u8) -> bool {
        let is_there = self.peek() == Some(wanted);
        self.at = self.at.saturating_add(usize::from(is_there));
        is_there
    }

    fn expect(&mut self, wanted: u8) -> Result<(), NotJson> {
        if self.take(wanted) { Ok(()) } else { Err(NotJson) }
    }
}

fn deeper(depth: usize) -> Result<usize, NotJson> {
    depth.checked_add(1).filter(|depth| *depth <= DEPTH_MAX).ok_or(NotJson)
}

/// Decodes the escapes of a quoted text and appends the result to `name`. `None` if the text contains a lone
/// surrogate, which is not a character.
fn unescape(quoted: &str, name: &mut String) -> Option<()> {
    let mut rest = quoted;
    while let Some((plain, escape)) = rest.split_once('\\') {
        name.push_str(plain);
        let mut chars = escape.chars();
        let char = match chars.next()? {
            'b' => '\u{8}',
            'f' => '\u{c}',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'u' => {
                let first = unit(&mut chars)?;
                let second = if is_high(first) {
                    chars = chars.as_str().strip_prefix("\\u")?.chars();
                    Some(unit(&mut chars)?)
                } else {
                    None
                };
                char::decode_utf16([first].into_iter().chain(second)).next()?.ok()?
            }
            other => other,
        };
        name.push(char);
        rest = chars.as_str();
    }
    name.push_str(rest);
    Some(())
}

/// Returns true if a UTF-16 unit is the first half of a surrogate pair.
fn is_high(unit: u16) -> bool {
    (0xD800..0xDC00).contains(&unit)
}

/// Parses a UTF-16 unit from four hexadecimal digits.
fn unit(chars: &mut std::str::Chars<'_>) -> Option<u16> {
    let digits = chars.by_ref().take(4).filter_map(|digit| digit.to_digit(16));
    u16::try_from(digits.fold(0, |unit, digit| unit << 4 | digit)).ok()
}
