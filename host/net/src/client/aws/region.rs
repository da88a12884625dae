//! Finds the region in a broker's host name.

/// The prefixes of region names.
const AREAS: [&str; 11] = ["us", "eu", "ap", "sa", "ca", "me", "af", "il", "mx", "cn", "eusc"];
const DIRECTIONS: [&str; 5] = ["north", "south", "east", "west", "central"];

/// Returns the region in a host name: the last label that is a region, as in `kafka.eu-west-1.amazonaws.com`,
/// or else the first part of a label that looks like one, as in `kafka-eu-west-1.example.com`.
pub(super) fn of_host(host: &str) -> Option<String> {
    let host = host.to_ascii_lowercase();
    let whole = host.rsplit('.').find(|label| within(label).as_deref() == Some(*label));
    whole.map(str::to_owned).or_else(|| host.split('.').find_map(within))
}

/// Returns the first region in a label.
fn within(label: &str) -> Option<String> {
    let words: Vec<&str> = label.split('-').collect();
    // Some regions have an additional word, such as us-gov-west-1.
    let mut candidates =
        (0..words.len()).flat_map(|at| [3, 4].map(|len| words.get(at..at.saturating_add(len))));
    candidates.find_map(|words| words.filter(|words| is_region(words)).map(|words| words.join("-")))
}

fn is_region(words: &[&str]) -> bool {
    let [area, between @ .., direction, number] = words else { return false };
    let is_number = !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit());
    let is_known = between.iter().all(|word| *word == "gov" || *word == "de" || word.starts_with("iso"));
    AREAS.contains(area) && is_known && is_number && is_direction(direction)
}

/// Returns true for a direction, or for two combined ones such as `northeast`.
fn is_direction(word: &str) -> bool {
    let rest = DIRECTIONS.iter().find_map(|direction| word.strip_prefix(direction));
    rest.is_some_and(|rest| rest.is_empty() || DIRECTIONS.contains(&rest))
}

#[cfg(test)]
mod tests {
    use super::of_host;

    #[test]
    fn regions_are_found_where_amazons_client_finds_them() {
        for (host, region) in [
            ("b-1.demo.abc123.c2.kafka.eu-west-1.amazonaws.com", Some("eu-west-1")),
            ("boot-x1.c2.kafka-serverless.us-gov-west-1.amazonaws.com", Some("us-gov-west-1")),
            ("b-2.us-west-1-demo.abc123.c2.kafka.ap-northeast-2.amazonaws.com", Some("ap-northeast-2")),
            ("b-1.us-east-1.abc123.c2.kafka.cn-northwest-1.amazonaws.com.cn", Some("cn-northwest-1")),
            ("b-1.demo.kafka.eusc-de-east-1.amazonaws.eu", Some("eusc-de-east-1")),
            ("b-1.demo.kafka.us-isob-east-1.sc2s.sgov.gov", Some("us-isob-east-1")),
            ("b-1.Demo.Kafka.MX-Central-1.amazonaws.com", Some("mx-central-1")),
            ("msk.us-east-1.customer.com", Some("us-east-1")),
            ("demo-us-west-2-app.example.com", Some("us-west-2")),
            ("kafka-prod-1.example.com", None),
            ("us-prod-1.example.com", None),
            ("127.0.0.1", None),
            ("", None),
        ] {
            assert_eq!(of_host(host).as_deref(), region, "{host}");
        }
    }
}
