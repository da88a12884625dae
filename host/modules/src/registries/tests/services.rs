//! Imitations of what the sources of Redpanda, Karapace and Confluent's registry answer.

use std::time::{Duration, Instant};

use super::*;

fn schema(text: &str, references: &[(&str, i32)]) -> Value {
    let references =
        references.iter().map(|(name, version)| json!({ "name": name, "subject": name, "version": version }));
    json!({ "schema": text, "references": Vec::from_iter(references) })
}

fn is_found(answer: &Result<Answer, String>) -> bool {
    matches!(answer, Ok(Answer::Found(_)))
}

#[tokio::test]
async fn redpanda_forbids_unknown_ids() {
    let mock = Mock::with_default(|path| match path.matches('/').count() {
        3 => (403, json!({ "error_code": 403 })),
        _ => (404, json!({ "error_code": 40_403 })),
    });
    assert_eq!(mock.registries.probe(&mock.url).await, Ok(()));
    assert_eq!(mock.ask(1, "s").await, Ok(Answer::Unknown));
    // The login may not read the schema of another team, nor does it need it.
    mock.set(2, "foreign", (403, Value::Null));
    assert_eq!(mock.ask(2, "s").await, Ok(Answer::Unknown));
    mock.put("/schemas/ids/3?subject=s", schema("a", &[]));
    mock.put("/schemas/ids/3/versions?deleted=true&subject=s", json!([{ "subject": ":.prod:s" }]));
    assert!(is_found(&mock.ask(3, "s").await));
    assert!(mock.registries.problems().is_empty());

    assert!(mock.ask(2, "foreign").await.unwrap_err().contains("403"));
    mock.responses.lock().insert("/schemas/ids/0/versions?deleted=true".to_owned(), (403, Value::Null));
    assert!(mock.registries.probe(&mock.url).await.unwrap_err().contains("describe the registry"));
}

#[tokio::test]
async fn karapace_conceals_what_the_login_may_not_read() {
    let mut mock = Mock::with_default(|path| match path.starts_with("/schemas/ids/") {
        true if path.contains("/versions") => (200, json!([])),
        true => (404, json!({ "error_code": 40_403 })),
        false => (404, json!({ "error_code": 40_401 })),
    });
    // Without a login, there are no permissions.
    assert_eq!(mock.ask(1, "s").await, Ok(Answer::Unknown));
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("login");
    let login = "basic.auth.credentials.source=USER_INFO\nbasic.auth.user.info=a:b";
    std::fs::write(&file, format!("schema.registry.url={}\n{login}", mock.url)).unwrap();
    let restart = || Registries::new(Some(&file), Some(folder.path().to_owned())).unwrap();
    mock.registries = restart();
    assert_eq!(mock.registries.probe(&mock.url).await, Ok(()));
    assert!(mock.ask(1, "s").await.unwrap_err().contains("read all subjects"));
    assert_eq!(mock.registries.problems().len(), 1);

    mock.set(1, "s", (200, schema("a", &[])));
    mock.put("/subjects/s/versions?deleted=true", json!([1]));
    assert!(is_found(&mock.ask(1, "s").await));
    assert_eq!(mock.ask(2, "s").await, Ok(Answer::Unknown));
    assert!(mock.registries.problems().is_empty());

    // The permission is revoked. After a restart, the saved schema is the only one.
    mock.responses.lock().clear();
    mock.registries = restart();
    assert!(is_found(&mock.ask(1, "s").await));
    assert_eq!(mock.registries.problems().len(), 1);
}

#[tokio::test]
async fn versions_outlast_a_rate_limit() {
    let mut window = (Instant::now(), 0);
    let mock = Mock::with_default(move |path| {
        if window.0.elapsed() > Duration::from_secs(4) {
            window = (Instant::now(), 0);
        }
        window.1 += 1;
        let version = path.trim_start_matches("/subjects/s/versions/").trim_end_matches("?deleted=true");
        if window.1 > 12 {
            (429, Value::Null)
        } else {
            (200, json!({ "id": version.parse::<u32>().unwrap() }))
        }
    });
    mock.put("/subjects/s/versions?deleted=true", json!(Vec::from_iter(1..=20)));
    let earlier = mock.ask_for(Wanted::EarlierVersions, 20, "s").await;
    assert_eq!(earlier, Ok(Answer::Ids((1..20).rev().collect())));
}

#[tokio::test]
async fn references_with_one_name_are_resolved_depth_first() {
    let mock = Mock::start();
    mock.set(1, "s", (200, schema("root", &[("part", 1), ("common", 2)])));
    mock.put("/subjects/part/versions/1?deleted=true", schema("part", &[("common", 1)]));
    mock.put("/subjects/common/versions/1?deleted=true", schema("deep", &[]));
    mock.put("/subjects/common/versions/2?deleted=true", schema("shallow", &[]));
    let references =
        [("common", "deep"), ("part", "part")].map(|(name, text)| (name.to_owned(), text.to_owned()));
    let expected = contract::Schema::new(contract::Format::Avro, "root".to_owned(), references.into());
    assert_eq!(mock.ask(1, "s").await, Ok(Answer::Found(Arc::new(expected))));
}

#[tokio::test]
async fn an_associated_subject_counts_for_its_topic() {
    let mock = Mock::start();
    let associations = "/associations/resources/-/orders?resourceType=topic&associationType=value";
    mock.put(associations, json!([{ "subject": "shared" }]));
    mock.set(1, "shared", (200, schema("a", &[])));
    for (subject, counts) in [("orders-value", true), ("orders-key", false), ("other-value", false)] {
        mock.put(&format!("/schemas/ids/1?subject={subject}"), schema("a", &[]));
        let versions = format!("/schemas/ids/1/versions?deleted=true&subject={subject}");
        mock.put(&versions, json!([{ "subject": "shared" }]));
        assert_eq!(is_found(&mock.ask(1, subject).await), counts, "{subject}");
    }
    mock.put("/subjects/shared/versions?deleted=true", json!([1]));
    mock.put("/subjects/shared/versions/1?deleted=true", json!({ "id": 1 }));
    assert_eq!(mock.ask_for(Wanted::EarlierVersions, 2, "orders-value").await, Ok(Answer::Ids(vec![1])));
}
