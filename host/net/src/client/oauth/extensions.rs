//! SASL extensions of OAUTHBEARER (KIP-342), with which a broker learns more than the token, such as a logical cluster.

use crate::properties::{JAAS, Properties, PropertyError, Secret};

/// The beginning of Java's options for extensions.
pub(super) const PREFIX: &str = "extension_";
/// The property of librdkafka, with pairs that are separated by commas.
const LIST: &str = "sasl.oauthbearer.extensions";

/// Returns the extensions by name.
pub(in crate::client) fn read(properties: &Properties) -> Result<Vec<(String, Secret)>, PropertyError> {
    let mut given = Vec::new();
    for (name, value) in properties.login_secrets(&[JAAS])? {
        given.extend(
            name.strip_prefix(PREFIX).map(|key| (format!("{name} in {JAAS}"), key.to_owned(), value)),
        );
    }
    for pair in properties.text(&[LIST]).into_iter().flat_map(pairs) {
        let malformed =
            || PropertyError::hidden(LIST, "a list such as logicalCluster=lkc-1,identityPoolId=pool-1");
        let (key, value) = pair.split_once('=').ok_or_else(malformed)?;
        given.push((LIST.to_owned(), key.trim().to_owned(), Secret(value.trim().to_owned())));
    }
    let mut extensions: Vec<(String, Secret)> = Vec::new();
    for (place, key, value) in given {
        // The rules of RFC 7628, section 3.1.
        if key.is_empty() || key == "auth" || !key.bytes().all(|byte| byte.is_ascii_alphabetic()) {
            return Err(PropertyError::hidden(
                &place,
                "an extension whose name has only letters and is not `auth`",
            ));
        }
        let is_printable = |byte: u8| byte.is_ascii_graphic() || b" \t\r\n".contains(&byte);
        if value.0.is_empty() || !value.0.bytes().all(is_printable) {
            return Err(PropertyError::hidden(
                &place,
                format!("set to printable ASCII characters for {key}"),
            ));
        }
        extensions.retain(|(earlier, _)| *earlier != key);
        extensions.push((key, value));
    }
    Ok(extensions)
}

/// Splits librdkafka's list, in which `\,` is a comma within a value.
fn pairs(list: &str) -> impl Iterator<Item = String> {
    let pairs: Vec<String> =
        list.replace("\\,", "\0").split(',').map(|pair| pair.replace('\0', ",")).collect();
    pairs.into_iter().filter(|pair| !pair.trim().is_empty())
}
