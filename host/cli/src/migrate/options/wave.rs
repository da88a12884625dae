//! Reads the values of `--wave`.

use verbatim_admin::migration::{WaveChoice, WaveMember};

use super::{PLACE, Usage, wrong};

const EXPECTED: &str = "the number of one wave, or the names of applications, such as `billing,mail`";

pub(super) fn choice(values: &[String]) -> Result<Option<WaveChoice>, Usage> {
    // The name in a certificate has commas of its own.
    let words = values.iter().flat_map(|value| value.split(move |char| char == ',' && !value.contains('=')));
    let words = Vec::from_iter(words.map(str::trim));
    let invalid = || wrong(PLACE, "wave", &values.join(","), EXPECTED);
    let is_number = |word: &str| word.bytes().all(|byte| byte.is_ascii_digit());
    let member = |word: &&str| match word.split_once(':') {
        Some(("topic" | "group" | "application", "")) => None,
        Some(("topic", name)) => Some(WaveMember::Topic(name.to_owned())),
        Some(("group", name)) => Some(WaveMember::Group(name.to_owned())),
        Some(("application", name)) => Some(WaveMember::Application(name.to_owned())),
        _ => (!is_number(word)).then(|| WaveMember::Seen((*word).to_owned())),
    };
    let chosen = match words[..] {
        [] => return Ok(None),
        [word] if is_number(word) => word.parse().ok().filter(|number| *number > 0).map(WaveChoice::Number),
        _ => words.iter().map(member).collect::<Option<_>>().map(WaveChoice::Named),
    };
    chosen.map(Some).ok_or_else(invalid)
}

#[cfg(test)]
mod tests {
    use super::WaveMember::{Application, Seen, Topic};
    use super::*;

    fn read(values: &[&str]) -> Option<WaveChoice> {
        choice(&Vec::from_iter(values.iter().map(|value| (*value).to_owned()))).ok()?
    }

    #[test]
    fn a_wave_is_one_number_or_names() {
        assert_eq!(read(&[" 2"]), Some(WaveChoice::Number(2)));
        let members = vec![
            Seen("shop".into()),
            Topic("dead".into()),
            Application("7".into()),
            Seen("CN=a,OU=b".into()),
        ];
        assert_eq!(
            read(&["shop, topic:dead", "application:7", "CN=a,OU=b"]),
            Some(WaveChoice::Named(members))
        );
        for invalid in ["", "0", "1,2", "1,shop", "shop,", "topic:", "99999999999999999999999"] {
            assert_eq!(read(&[invalid]), None, "{invalid}");
        }
    }
}
