//! What a schema says about the text of a string, which its readers may parse.

use serde_json::Value;

use super::keys::{NIL_UUID, STARS};

#[derive(Clone)]
pub(crate) struct Annotation {
    pub(crate) name: String,
    /// A text that readers accept, if this annotation is known.
    pub(crate) sample: Option<String>,
}

impl Annotation {
    /// Reads the annotation of a string in Avro or JSON Schema.
    pub(crate) fn of(schema: &Value) -> Option<Box<Self>> {
        let text = |keyword: &str| schema.get(keyword)?.as_str();
        // Connect's converter for JSON Schema writes the name of a type as the title.
        let title = text("title").filter(|title| title.starts_with("io.debezium."));
        let bytes = text("connect.type").filter(|kind| *kind == "bytes");
        let keywords =
            ["contentEncoding", "format", "contentMediaType", "java-class", "connect.name", "logicalType"];
        let names =
            Vec::from_iter(bytes.into_iter().chain(keywords.into_iter().filter_map(text)).chain(title));
        let allowed = schema.pointer("/connect.parameters/allowed").and_then(Value::as_str);
        let sample_of = |name: &str| match name {
            "io.debezium.data.Enum" => allowed?.split(',').next(),
            _ => sample(name),
        };
        let sample = names.iter().find_map(|name| sample_of(name)).map(str::to_owned);
        Some(Box::new(Self { name: json_validator::shortened(names.first()?), sample }))
    }
}

/// Returns a value of a format or encoding of JSON Schema, of a type of Debezium, or of a Java class.
fn sample(name: &str) -> Option<&'static str> {
    let packages = [
        "io.debezium.time.",
        "io.debezium.data.",
        "java.lang.",
        "java.math.",
        "java.net.",
        "java.time.",
        "java.util.",
    ];
    let short = packages.into_iter().find_map(|package| name.strip_prefix(package)).unwrap_or(name);
    Some(match short {
        "date-time" | "ZonedTimestamp" | "IsoTimestamp" | "Instant" | "OffsetDateTime" | "ZonedDateTime" => {
            "1970-01-01T00:00:00Z"
        }
        "LocalDateTime" => "1970-01-01T00:00:00",
        "date" | "LocalDate" => "1970-01-01",
        "IsoDate" => "1970-01-01Z",
        "time" | "ZonedTime" | "IsoTime" | "OffsetTime" => "00:00:00Z",
        "LocalTime" => "00:00:00",
        "duration" | "Duration" => "PT0S",
        "Interval" => "P0Y0M0DT0H0M0S",
        "email" | "idn-email" | "name-email" => "masked@example.com",
        "hostname" | "idn-hostname" => "example.com",
        "ipv4" | "ipvanyaddress" => "0.0.0.0",
        "ipv4interface" | "ipv4network" | "ipvanyinterface" | "ipvanynetwork" => "0.0.0.0/32",
        "ipv6" => "::",
        "ipv6interface" | "ipv6network" => "::/128",
        "iri" | "iri-reference" | "uri" | "uri-reference" | "url" | "URI" | "URL" => "https://example.com/",
        "uuid" | "Uuid" | "UUID" => NIL_UUID,
        "uuid1" => "00000000-0000-1000-8000-000000000000",
        "uuid3" => "00000000-0000-3000-8000-000000000000",
        "uuid4" => "00000000-0000-4000-8000-000000000000",
        "uuid5" => "00000000-0000-5000-8000-000000000000",
        "uuid6" => "00000000-0000-6000-8000-000000000000",
        "uuid7" => "00000000-0000-7000-8000-000000000000",
        "uuid8" => "00000000-0000-8000-8000-000000000000",
        "byte" | "bytes" | "base64" | "base64url" => "AA==",
        "base16" => "00",
        "base32" => "AA======",
        "base32hex" => "00======",
        "application/json" | "json-string" | "Json" => "{}",
        "application/xml" | "Xml" => "<masked/>",
        "decimal" | "int32" | "int64" | "uint32" | "uint64" | "BigDecimal" | "BigInteger" => "0",
        "EnumSet" | "json-pointer" => "",
        "Ltree" | "regex" => "masked",
        "binary" | "password" | "path" | "String" | "text/plain" | "java.io.File" => STARS,
        _ => return None,
    })
}
