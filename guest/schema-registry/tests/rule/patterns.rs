//! The patterns of JSON Schema, with the rule `json-schema`. Both rules share their code.

use serde_json::{Value, json};
use verbatim_kit::rule::Verdict;

use super::{keys, random, record};

const DRAFTS: [&str; 2] =
    ["http://json-schema.org/draft-07/schema#", "https://json-schema.org/draft/2020-12/schema"];

fn is_valid(schema: &Value, value: &Value) -> Result<bool, String> {
    let config = json_schema::configure(keys(&[("schema", &schema.to_string())]))?;
    Ok(json_schema::judge(&config, record(None, Some(value.to_string().into()))) == Verdict::Accept)
}

#[test]
fn lenient_syntax_has_the_meaning_that_javascript_or_java_gives_it() {
    for (pattern, matching, other) in [
        (r"^[\w-.]+$", "a-b.c", "a,b"),
        (r"^[\w-\.]+@([\w-]+\.)+[\w-]{2,4}$", "a-b.c@d-e.org", "a b@c.org"),
        (r"^[.-\d]+$", "-.1", "/"),
        (r"^[\s-\d]+$", " -1", "a"),
        (r"^[^\w-.]$", ",", "-"),
        (r"^[\w-.-~]+$", "-.~", "="),
        (r"^[a-c\d-x]+$", "b-x", "d"),
        (r"^\_\@\:\ \'\é\§$", "_@: 'é§", "_"),
        (r"^\<\d\>$", "<1>", "1"),
        (r"^[\<-\>\€]+$", "<=>€", "a"),
        (r"^{\d{2}}]$", "{12}]", "12"),
        (r"^\${[a-z]+}$", "${a}", "$a"),
        (r"^(?!\s*$)[\w-. ]+", "a", " "),
        (r"(?<!a)b", "cb", "ab"),
        (r"(a|b)\1", "aa", "ab"),
        (r"(?<a>a|b)\k<a>", "bb", "ab"),
        (r"^(a(?i)b|c)d$", "Cd", "aBD"),
        (r"(?i)^(?!no)[a-z]+$", "YES", "NO"),
        (r"(?s)\Aa.b\z", "a\nb", "a\nbc"),
        (r"^[\p{XDigit}-]+\P{Alnum}$", "a-1!", "a-1g"),
        (r"^[^]$", "\n", "ab"),
        (r"\A[^]\z", "\n", "ab"),
        (r"(?i)^[^][a]$", "\nA", "b"),
        (r"(?i)^[^]\[]+$", "ab", "a["),
        (r"\A[](?i)-[]\z", "?", "a"),
        (r"\A[]a]+\z", "a]", "b"),
        (r"(?i)^\[[^]]+]$", "[ab]", "[]]]"),
        (r"^(?!b)[^]]\p{Alnum}$", "a1", "a]1"),
        (r"^\uD83D\uDE00$", "😀", "a"),
    ] {
        for draft in DRAFTS {
            let text = json!({"$schema": draft, "pattern": pattern});
            let names = json!({"$schema": draft, "patternProperties": {pattern: false}});
            for (sample, matches) in [(matching, true), (other, false)] {
                assert_eq!(is_valid(&text, &json!(sample)), Ok(matches), "{text}: {sample}");
                assert_eq!(is_valid(&names, &json!({sample: 1})), Ok(!matches), "{names}: {sample}");
            }
        }
    }
}

#[test]
fn only_patterns_are_repaired() {
    let data = json!({"pattern": r"[\w-.]"});
    assert_eq!(is_valid(&json!({"const": data}), &data), Ok(true));
    assert_eq!(is_valid(&json!({"properties": {"const": data}}), &json!({"const": ","})), Ok(false));
    let twice = json!({"patternProperties": {r"[\w-.]": {"minimum": 1}, r"[\w\-.]": {"maximum": 1}}});
    assert_eq!(
        [0, 1, 2].map(|number| is_valid(&twice, &json!({"a": number})).unwrap()),
        [false, true, false]
    );
}

#[test]
fn a_refusal_says_what_is_wrong() {
    for (pattern, expected) in [
        (r"[\w-.][z-a]", "`z-a`: invalid character class range"),
        (r"(a", "unclosed group"),
        (r"[a", "unclosed character class"),
        (r"*a", "repetition operator missing expression"),
        (r"a\y", r"`\y`: unrecognized escape"),
        (r"\p{Nope}", "Unicode property not found"),
        (r"((a+b){999}){999}", "too large"),
    ] {
        for draft in DRAFTS {
            for (place, inner) in [("pattern", json!(pattern)), ("patternProperties", json!({pattern: {}}))] {
                let error =
                    is_valid(&json!({"$schema": draft, "items": {place: inner}}), &json!(1)).unwrap_err();
                assert!(
                    error.contains(expected) && error.contains(&format!("at \"/items/{place}")),
                    "{pattern}: {error}"
                );
            }
        }
    }
    let error = is_valid(&json!({"$schema": DRAFTS[0], "pattern": "(?x)a"}), &json!(1)).unwrap_err();
    assert!(error.contains("syntax that ECMA-262 lacks"), "{error}");
}

#[test]
fn a_pattern_that_the_library_accepts_keeps_its_meaning() {
    let parts = [
        "[", "[", "]", "]", "^", "-", "-", "\\", r"\w", r"\d", ".", "a", "z", "é", "{", "}", "1", ",", "&",
        "(", ")", "*", ":", "[]", "[^]", "|", "(?i)", r"\A", r"\z",
    ];
    let mut rng = random();
    let options = jsonschema::options().with_pattern_options(jsonschema::PatternOptions::regex());
    for _ in 0..1_500 {
        let mut text = |most| (0..rng.usize(1..most)).map(|_| rng.choice(parts).unwrap()).collect::<String>();
        let schema = json!({"pattern": text(8)});
        let samples: Vec<Value> = (0..8).map(|_| text(4).into()).collect();
        let reference = options.build(&schema);
        for sample in samples {
            let verdict = is_valid(&schema, &sample);
            let Ok(reference) = &reference else { break };
            assert_eq!(verdict, Ok(reference.is_valid(&sample)), "{schema}: {sample}");
        }
    }
}
