//! Parses a file that a registry accepts but the library refuses, for its names or its options.

use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};

use crate::tokens::{is_in_word, tokens};

// While the library parses, these stand for a dash, and before a digit that begins a name.
const DASH: &str = "X0dash0X";
const DIGIT: &str = "X0digit0X";

pub(super) fn parse(name: &str, text: &str) -> Option<FileDescriptorProto> {
    let mut file = protox_parse::parse(name, &simplified(text)?).ok()?;
    restore(&mut file.package);
    restore_types(&mut file.message_type, &mut file.enum_type);
    Some(file)
}

/// Returns the text with plain names, and without what does not affect the encoding.
fn simplified(text: &str) -> Option<String> {
    let mut rest = tokens(text).peekable();
    let mut out = String::new();
    let mut last = ";";
    while let Some(token) = rest.next() {
        match (last, token) {
            (_, "[") => skip(&mut rest, "]")?,
            (";" | "{" | "}", "option" | "reserved")
                if !matches!(rest.peek(), Some(&("map_entry" | "="))) =>
            {
                skip(&mut rest, ";")?;
            }
            _ => {
                let is_number = last == "=" || last != "package" && token.parse::<i64>().is_ok();
                out += &if token.starts_with(is_in_word) && !is_number {
                    plain(token)
                } else {
                    token.to_owned()
                };
                out.push(' ');
                last = token;
            }
        }
    }
    Some(out)
}

/// Skips all tokens up to this one, outside of brackets.
fn skip<'a>(rest: &mut impl Iterator<Item = &'a str>, end: &str) -> Option<()> {
    let mut depth = 0_usize;
    loop {
        match rest.next()? {
            token if token == end && depth == 0 => return Some(()),
            "[" | "{" => depth += 1,
            "]" | "}" => depth = depth.checked_sub(1)?,
            _ => {}
        }
    }
}

fn plain(name: &str) -> String {
    let part = |part: &str| {
        let start = if part.starts_with(|char: char| char.is_ascii_digit()) { DIGIT } else { "" };
        start.to_owned() + &part.replace('-', DASH)
    };
    name.split('.').map(part).collect::<Vec<_>>().join(".")
}

fn restore(name: &mut Option<String>) {
    *name = name.as_ref().map(|name| name.replace(DASH, "-").replace(DIGIT, ""));
}

fn restore_types(messages: &mut [DescriptorProto], enums: &mut [EnumDescriptorProto]) {
    for choice in enums {
        restore(&mut choice.name);
        choice.value.iter_mut().for_each(|symbol| restore(&mut symbol.name));
    }
    for message in messages {
        restore(&mut message.name);
        message.field.iter_mut().flat_map(|field| [&mut field.name, &mut field.type_name]).for_each(restore);
        restore_types(&mut message.nested_type, &mut message.enum_type);
    }
}
