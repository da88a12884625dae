//! Module keys of topics: who may set them, how they are stored and returned, and which of them the module
//! gets.

use std::collections::BTreeMap;
use std::sync::Arc;

use verbatim_broker::properties::DEFAULT_MODULE;
use verbatim_broker::{Judges, LocalPartition, NativeJudges};
use verbatim_contract::*;
use verbatim_engine::{Digest, Failure, Judge, Misconfigured};
use verbatim_policy::ExactMirroring;
use verbatim_protocol::messages::DescribeConfigsRequest;
use verbatim_protocol::messages::describe_configs_request::DescribeConfigsResource;

use crate::support::{APPEND, DELETE, EXACT, Host, SET, SUBTRACT, batch, text};

/// A policy named `words.of-mine` that refuses every request with the module keys that it got.
#[derive(Clone)]
struct Asked {
    /// Whether it accepts any key.
    takes_any_key: bool,
}

const ASKED: Asked = Asked { takes_any_key: false };

impl ProducePath for Asked {
    fn produce(
        &self,
        _: &Policy,
        _: &Position,
        _: &Request,
        _: &[EpochEntry],
        _: &[Batch],
        log: &mut dyn Callbacks,
    ) -> Result<(), Refusal> {
        let keys = ["words.of-mine.first", "words.of-mine.x", "retention.ms", "words.of-mine.second"];
        let reply: Vec<_> = keys.into_iter().map(|key| log.config(key)).collect();
        Err(Refusal { reason: Reason::Other(44), batch: None, expected: None, text: format!("{reply:?}") })
    }

    fn describe(&self) -> Description {
        Description { name: "words.of-mine".to_owned(), ..ExactMirroring.describe() }
    }
}

impl Membership for Asked {
    fn may_join(&self, replica: &Replica, end: i64, position: &Position) -> Result<(), String> {
        ExactMirroring.may_join(replica, end, position)
    }
}

/// Accepts a numeric `words.of-mine.number`, and refuses `words.of-mine.mistyped`.
impl Configuration for Asked {
    fn check(&self, keys: &[(String, String)]) -> Result<(), String> {
        for (name, value) in keys.iter().filter(|_| !self.takes_any_key) {
            assert!(name.starts_with("words.of-mine."), "only keys of this module: {name}");
            let is_right = match name.as_str() {
                "words.of-mine.mistyped" => false,
                "words.of-mine.number" => value.parse::<u32>().is_ok(),
                _ => true,
            };
            if !is_right {
                return Err(format!("not such a key, {name}=`{value}`, of {}", keys.len()));
            }
        }
        Ok(())
    }
}

async fn host() -> Host {
    Host::with(Arc::new(NativeJudges(ASKED))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_module_gets_only_its_own_keys() {
    let host = host().await;
    let own = [("words.of-mine.first", " a b "), ("words.of-mine.x", ""), ("retention.ms", "7")];
    assert_eq!(host.create("t", 1, &own).await, (0, String::new()));
    let asked = async |host: &Host| {
        let response = host.produce("t", &batch(0, 0, &["x"]), None).await;
        assert_eq!(response.error_code, 44);
        let message = response.error_message.unwrap().to_string();
        message.split_once(", refused by").unwrap().0.to_owned()
    };
    assert_eq!(asked(&host).await, r#"[Some("a b"), Some(""), None, None]"#);
    let changes = [
        ("words.of-mine.second", SET, Some("2")),
        ("words.of-mine.first", DELETE, None),
        ("retention.ms", SET, Some("8")),
    ];
    assert_eq!(host.alter("t", &changes, false).await, (0, String::new()));
    let reply = r#"[None, Some(""), None, Some("2")]"#;
    assert_eq!(asked(&host).await, reply);
    assert_eq!(asked(&host.restart().await).await, reply);
}

#[tokio::test(flavor = "multi_thread")]
async fn module_keys_are_described_as_strings_of_the_topic() {
    let host = host().await;
    host.create("t", 1, &[("words.of-mine.first", "$.a")]).await;
    let named = Some(vec![text("words.of-mine.first"), text("retention.ms")]);
    for (keys, version) in [(None, 1), (None, 4), (named, 4)] {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(text("t"))
            .with_configuration_keys(keys);
        let request = DescribeConfigsRequest::default()
            .with_include_synonyms(true)
            .with_include_documentation(version > 2)
            .with_resources(vec![resource]);
        let rows = host.client.send(version, &request).await.unwrap().results.remove(0).configs;
        let row = rows.iter().find(|row| row.name.as_str() == "words.of-mine.first").unwrap();
        assert_eq!((row.value.as_ref().unwrap().as_str(), row.config_source), ("$.a", 1));
        assert_eq!((row.read_only, row.is_sensitive), (false, false));
        assert_eq!((row.synonyms[0].name.as_str(), row.synonyms.len()), ("words.of-mine.first", 1));
        if version > 2 {
            assert_eq!(row.config_type, 2);
            assert!(row.documentation.as_ref().is_some_and(|doc| doc.contains("module")));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_keys_are_refused_with_the_names_of_the_modules() {
    let host = host().await;
    host.create("t", 1, &[]).await;
    let modules = "modules=`words.of-mine`";
    for name in
        ["redact.mask.json", "words.x", "words.of-mine", "words.of-mine.", "words.of-mines.x", ".x", "x", ""]
    {
        let (code, reply) = host.create("n", 1, &[(name, "1")]).await;
        assert_eq!(code, 40, "{name}");
        assert!(reply.contains(modules) && reply.contains(&format!("name=`{name}`")), "{reply}");
        for (operation, value) in [(SET, Some("1")), (DELETE, None), (APPEND, Some("1"))] {
            let (code, reply) = host.alter("t", &[(name, operation, value)], false).await;
            assert_eq!(code, 40, "{name}");
            assert!(reply.contains(modules) && reply.contains(&format!("name=`{name}`")), "{reply}");
        }
    }
    assert_eq!(host.alter("t", &[("words.of-mine.x", DELETE, None)], false).await.0, 0, "nothing to delete");
    for operation in [APPEND, SUBTRACT] {
        let (code, reply) = host.alter("t", &[("words.of-mine.x", operation, Some("1"))], false).await;
        assert_eq!(code, 40);
        assert!(reply.contains("need a config of type list") && reply.contains("words.of-mine.x"), "{reply}");
    }
    assert_eq!(host.metadata("n").await.error_code, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_with_the_configured_module_name_is_refused_with_a_hint() {
    let host = host().await;
    let name = "exact-mirroring.first";
    host.create("t", 1, &[]).await;
    for (code, reply) in
        [host.create("n", 1, &[(name, "1")]).await, host.alter("t", &[(name, SET, Some("1"))], false).await]
    {
        assert_eq!(code, 40);
        assert!(
            reply.contains("begin with `words.of-mine.`") && reply.contains(&format!("name=`{name}`")),
            "{reply}"
        );
    }
    assert_eq!(host.metadata("n").await.error_code, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_that_the_module_refuses_cannot_be_set() {
    let host = host().await;
    let number = "words.of-mine.number";
    let mistyped = "words.of-mine.mistyped";
    assert_eq!(host.create("t", 1, &[(number, "1"), ("words.of-mine.a", "1")]).await, (0, String::new()));
    for (name, value) in [(number, "one"), (number, ""), (mistyped, "1")] {
        let (code, reply) = host.create("n", 1, &[("words.of-mine.a", "1"), (name, value)]).await;
        assert_eq!(code, 40, "{name}={value}: {reply}");
        assert!(reply.contains(&format!("{name}=`{value}`, of 2")), "the module's message: {reply}");
        let changes = [(name, SET, Some(value)), ("segment.ms", SET, Some("9"))];
        let (code, reply) = host.alter("t", &changes, false).await;
        assert_eq!(code, 40, "{name}={value}: {reply}");
        assert!(reply.contains("the module `exact-mirroring`") && reply.contains(name), "{reply}");
    }
    assert_eq!(host.metadata("n").await.error_code, 3);
    let rows = host.describe("t").await;
    assert!(rows[number].0 == "1" && rows["segment.ms"].0 != "9", "nothing changed");
    assert_eq!(host.alter("t", &[(number, SET, Some("2"))], false).await, (0, String::new()));
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_keys_can_always_be_removed() {
    let host = Host::with(Arc::new(NativeJudges(Asked { takes_any_key: true }))).await;
    let number = "words.of-mine.number";
    let mistyped = "words.of-mine.mistyped";
    let wrong = [(number, "one"), (mistyped, "1"), ("words.of-mine.a", "1")];
    assert_eq!(host.create("t", 1, &wrong).await, (0, String::new()));
    let (folder, _) = host.stop().await;
    let host = Host::start_in((folder, Arc::new(NativeJudges(ASKED)))).await;
    // Other configs can still be changed. The module checks all its keys when one of them is set.
    assert_eq!(host.alter("t", &[("segment.ms", SET, Some("9"))], false).await, (0, String::new()));
    assert_eq!(host.alter("t", &[("words.of-mine.a", SET, Some("2"))], false).await.0, 40);
    assert_eq!(host.alter("t", &[(mistyped, DELETE, None)], false).await, (0, String::new()));
    assert_eq!(host.alter("t", &[("words.of-mine.a", SET, Some("2"))], false).await.0, 40);
    let both = [(number, DELETE, None), ("words.of-mine.a", SET, Some("2"))];
    assert_eq!(host.alter("t", &both, false).await, (0, String::new()));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_limits_for_module_keys_are_reported() {
    let host = host().await;
    let key = |len: usize| format!("words.of-mine.{}", "k".repeat(len - "words.of-mine.".len()));
    let longest = key(255);
    let too_long = key(256);
    let large = "v".repeat(32_767);
    let too_large = "v".repeat(32_768);
    assert_eq!(host.create("t", 1, &[(&longest, &large)]).await, (0, String::new()));
    let row = &host.describe("t").await[&longest];
    assert_eq!((row.0.as_str(), row.1), (large.as_str(), 1));
    for (name, value, parts) in [
        (&too_long, "1", ["255 bytes", "length=`256`"]),
        (&longest, too_large.as_str(), ["32767 bytes", "length=`32768`"]),
    ] {
        for (code, reply) in [
            host.create("n", 1, &[(name, value)]).await,
            host.alter("t", &[(name, SET, Some(value))], false).await,
        ] {
            assert_eq!(code, 40);
            assert!(
                parts.iter().all(|part| reply.contains(part)) && reply.contains(name.as_str()),
                "{reply}"
            );
        }
    }
    let names = ["a", "b", "c", "d"].map(|name| format!("words.of-mine.{name}"));
    let keys: Vec<(&str, &str)> = names.iter().map(|name| (name.as_str(), large.as_str())).collect();
    assert_eq!(host.create("together", 1, &keys[..3]).await, (0, String::new()));
    let (code, reply) = host.create("n", 1, &keys).await;
    assert!(code == 40 && reply.contains("131072 bytes in total"), "{reply}");
    let names: Vec<String> = (0..257).map(|number| format!("words.of-mine.{number}")).collect();
    let keys: Vec<(&str, &str)> = names.iter().map(|name| (name.as_str(), "1")).collect();
    assert_eq!(host.create("most", 1, &keys[..256]).await, (0, String::new()));
    let (code, reply) = host.create("more", 1, &keys).await;
    assert!(code == 40 && reply.contains("256") && reply.contains("`257`"), "{reply}");
    let one_more = [(names[256].as_str(), SET, Some("1"))];
    assert_eq!(host.alter("most", &one_more, false).await.0, 40);
    let instead = [(names[0].as_str(), DELETE, None), one_more[0]];
    assert_eq!(host.alter("most", &instead, false).await.0, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn mirrors_cannot_change_module_keys() {
    let host = host().await;
    host.exact("copy", &[("words.of-mine.a", "1")]).await;
    for (change, marked, code) in [
        (("words.of-mine.a", SET, Some("2")), true, 44),
        (("words.of-mine.b", SET, Some("2")), true, 44),
        (("words.of-mine.a", DELETE, None), true, 44),
        (("words.of-mine.a", SET, Some("1")), true, 0),
        (("words.of-mine.b", DELETE, None), true, 0),
        (("words.of-mine.b", SET, Some("3")), false, 0),
        (("words.of-mine.a", DELETE, None), false, 0),
    ] {
        let (found, reply) = host.alter("copy", &[change], marked).await;
        assert_eq!(found, code, "{change:?} marked {marked}: {reply}");
        assert!(found == 0 || reply.contains(change.0), "{reply}");
    }
    let rows = host.describe("copy").await;
    assert!(rows["words.of-mine.b"].0 == "3" && !rows.contains_key("words.of-mine.a"));
}

#[tokio::test(flavor = "multi_thread")]
async fn module_keys_remain_when_their_module_is_missing() {
    let host = host().await;
    let own = [EXACT, ("words.of-mine.a", "1"), ("words.of-mine.b", "2")];
    host.create("t", 1, &own).await;
    let (folder, _) = host.stop().await;
    let host = Host::start_in((folder, Arc::new(NativeJudges(ExactMirroring)))).await;
    assert_eq!(host.describe("t").await["words.of-mine.a"], ("1".to_owned(), 1));
    // Existing keys can remain unchanged or be removed.
    assert_eq!(host.alter("t", &[("segment.ms", SET, Some("9"))], false).await, (0, String::new()));
    assert_eq!(host.alter("t", &[("words.of-mine.a", SET, Some("9"))], false).await.0, 40);
    assert_eq!(host.alter("t", &[("words.of-mine.a", DELETE, None)], false).await, (0, String::new()));
    assert_eq!(host.alter("t", &[("words.of-mine.a", SET, Some("1"))], false).await.0, 40);
    assert_eq!(host.replace("t", &[("words.of-mine.b", "3")]).await.0, 40);
    assert_eq!(host.replace("t", &[("exact-mirroring.c", "4")]).await, (0, String::new()));
    let rows = host.describe("t").await;
    assert_eq!((rows["words.of-mine.b"].0.as_str(), rows["exact-mirroring.c"].0.as_str()), ("2", "4"));
}

/// Two modules: `mine`, which describes itself as `words.of-mine`, and the default module.
struct Both(NativeJudges<Asked>, NativeJudges<ExactMirroring>);

impl Both {
    fn one(&self, module: &str) -> &dyn Judges {
        if module == "mine" { &self.0 } else { &self.1 }
    }
}

impl Judges for Both {
    fn knows(&self, module: &str) -> bool {
        module == "mine" || self.1.knows(module)
    }

    fn names(&self) -> BTreeMap<String, String> {
        let mine = self.0.names().into_values().map(|described| ("mine".to_owned(), described));
        mine.chain(self.1.names()).collect()
    }

    fn check_keys(&self, module: &str, keys: &[(String, String)]) -> Result<(), Misconfigured> {
        self.one(module).check_keys(module, keys)
    }

    fn digest(&self, module: &str) -> Option<Digest> {
        self.knows(module).then(|| Digest::of(module.as_bytes()))
    }

    fn judge(&self, module: &str) -> Result<Box<dyn Judge<LocalPartition>>, Failure> {
        self.one(module).judge(DEFAULT_MODULE)
    }
}

/// A key may protect the topic, so a topic can never have one without the module that supports it, regardless
/// of the order of changes.
#[tokio::test(flavor = "multi_thread")]
async fn a_topic_only_has_keys_that_its_module_supports() {
    let host = Host::with(Arc::new(Both(NativeJudges(ASKED), NativeJudges(ExactMirroring)))).await;
    let key = "words.of-mine.a";
    let module = "produce.module";
    let is_refused = |(code, reply): (i16, String)| {
        assert_eq!(code, 40, "{reply}");
        for part in [key, "has no effect with produce.module=`exact-mirroring`", "modules=`mine`"] {
            assert!(reply.contains(part), "no {part}: {reply}");
        }
    };
    is_refused(host.create("t", 1, &[(key, "1")]).await);
    assert_eq!(host.create("t", 1, &[]).await, (0, String::new()));
    is_refused(host.alter("t", &[(key, SET, Some("1"))], false).await);
    is_refused(host.replace("t", &[(key, "1")]).await);
    let both = [(key, SET, Some("1")), (module, SET, Some("mine"))];
    assert_eq!(host.alter("t", &both, false).await, (0, String::new()));

    // Another module cannot be selected later: by name, by removing the config, or by a request with only
    // this config.
    is_refused(host.alter("t", &[(module, SET, Some("exact-mirroring"))], false).await);
    is_refused(host.alter("t", &[(module, DELETE, None)], false).await);
    is_refused(host.replace("t", &[(module, "exact-mirroring")]).await);
    assert_eq!(host.replace("t", &[("retention.ms", "1000000")]).await, (0, String::new()));
    let rows = host.describe("t").await;
    assert_eq!((rows[key].0.as_str(), rows[module].0.as_str()), ("1", "mine"));
    assert_eq!(host.alter("t", &[(key, DELETE, None), (module, DELETE, None)], false).await.0, 0);
    assert_eq!(host.produce("t", &batch(0, 0, &["x"]), None).await.error_code, 0);
}

/// Writes are refused after a start with another module, or after any other replacement of the module that
/// supports the keys.
#[tokio::test(flavor = "multi_thread")]
async fn writes_are_refused_while_another_module_is_active() {
    let host = host().await;
    host.create("ruled", 1, &[("words.of-mine.a", "1")]).await;
    host.create("free", 1, &[]).await;
    let (folder, _) = host.stop().await;
    let host = Host::start_in((folder, Arc::new(NativeJudges(ExactMirroring)))).await;
    // Retries are refused with the same error, because the batch is not at fault.
    for _ in 0..5 {
        let response = host.produce("ruled", &batch(0, 0, &["secret"]), None).await;
        let reply = response.error_message.map(|text| text.to_string()).unwrap_or_default();
        assert_eq!(response.error_code, 56, "{reply}");
        for part in ["exact-mirroring", "does not support the topic's key words.of-mine.a", "topic=`ruled`"] {
            assert!(reply.contains(part), "no {part}: {reply}");
        }
    }
    assert_eq!(host.list("ruled", -1, false).await.1, 0, "nothing is stored");
    assert_eq!(host.produce("free", &batch(0, 0, &["x"]), None).await.error_code, 0);
    let counted = host.broker().metrics_text();
    assert!(counted.contains("verbatim_module_failures_total{kind=\"unread\"} 5"), "{counted}");
    assert_eq!(host.alter("ruled", &[("words.of-mine.a", DELETE, None)], false).await.0, 0);
    assert_eq!(host.produce("ruled", &batch(0, 0, &["x"]), None).await.error_code, 0);
}
