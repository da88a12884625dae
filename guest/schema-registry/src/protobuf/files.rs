//! Parses a schema and its imports into descriptors.

use prost::Message as _;
use prost_types::FileDescriptorProto;
use verbatim_kit::registry;

use super::lenient;
use crate::tokens::tokens;

const EDITIONS: &str = "uses an edition of Protobuf, but only proto2 and proto3 are supported";
/// The files of Protobuf itself. They never differ, and `descriptor.proto` is large.
const STANDARD: &str = "any api compiler/plugin descriptor duration empty field_mask source_context struct timestamp type wrappers";

/// The types that serializers import without registering them, by the beginning of the import.
const BUILT_IN: [(&str, &str); 3] = [
    ("confluent/", include_str!("built-in/confluent.proto")),
    ("google/protobuf/", include_str!("built-in/google-protobuf.proto")),
    ("google/type/", include_str!("built-in/google-type.proto")),
];

/// Returns the file whose messages records select, and then all that it can import. The first definition of a name counts.
pub(super) fn parse(source: &registry::Schema) -> Result<Vec<FileDescriptorProto>, String> {
    let mut files = vec![file("schema", &source.text)?];
    for (name, text) in &source.references {
        match name.strip_prefix("google/protobuf/").map(|name| name.trim_end_matches(".proto")) {
            Some(name) if STANDARD.split(' ').any(|known| known == name) => {}
            // It may only define options. If a field needs it, its type is reported as missing.
            Some(_) => files.extend(file(name, text)),
            None => files.push(file(name, text)?),
        }
    }
    for (folder, text) in BUILT_IN {
        // The built-in files import only those of Protobuf itself.
        let imports = |import: &String| {
            import.starts_with(folder) || folder == "google/protobuf/" && import.starts_with("google/")
        };
        if files.iter().flat_map(|file| &file.dependency).any(imports) {
            files.push(file(folder, text)?);
        }
    }
    // A file that only passes on one other file stands for it.
    for _ in 0..files.len() {
        let Some(index) = passed_on(&files) else { break };
        files.swap(0, index);
    }
    Ok(files)
}

fn passed_on(files: &[FileDescriptorProto]) -> Option<usize> {
    let root = files.first().filter(|root| root.message_type.is_empty())?;
    let &[import] = root.public_dependency.as_slice() else { return None };
    let name = root.dependency.get(usize::try_from(import).ok()?)?;
    files.iter().position(|file| file.name() == name)
}

/// Parses the text of a `.proto` file, or a descriptor in base64, as which some serializers register it.
fn file(name: &str, text: &str) -> Result<FileDescriptorProto, String> {
    let invalid = |error| format!("is not valid Protobuf: {error}");
    let mut file = match data_encoding::BASE64.decode(text.trim().as_bytes()) {
        Ok(bytes) => FileDescriptorProto::decode(bytes.as_slice())
            .map_err(|error| invalid(format!("{name}: {error}")))?,
        Err(_) if tokens(text).next() == Some("edition") => return Err(EDITIONS.to_owned()),
        // This form of the error has the line and the column.
        Err(_) => protox_parse::parse(name, text.trim_start_matches('\u{feff}'))
            .or_else(|error| lenient::parse(name, text).ok_or_else(|| invalid(format!("{error:?}"))))?,
    };
    if file.syntax() == "editions" {
        return Err(EDITIONS.to_owned());
    }
    file.name = Some(name.to_owned());
    file.source_code_info = None;
    Ok(file)
}
