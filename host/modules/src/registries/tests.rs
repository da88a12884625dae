//! The answers of a registry that a real one rarely gives.

mod services;

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;

use serde_json::{Value, json};
use verbatim_engine::registry::{Registries as _, Wanted};
use verbatim_protocol::clock::now_ms;

use super::*;

/// A server on loopback with responses by their paths. It knows no other schema.
struct Mock {
    url: String,
    responses: Arc<Mutex<BTreeMap<String, (u16, Value)>>>,
    registries: Registries,
}

impl Mock {
    fn start() -> Self {
        Self::with_default(|_| (404, json!({ "error_code": 40_403 })))
    }

    /// Starts one that asks `default` for the paths without a response.
    fn with_default(mut default: impl FnMut(&str) -> (u16, Value) + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let mock = Self { url, responses: Arc::default(), registries: Registries::new(None, None).unwrap() };
        let responses = Arc::clone(&mock.responses);
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head: String = lines.take_while(|line| !line.is_empty()).collect();
                let path = head.split(' ').nth(1).unwrap_or_default();
                let (status, body) = responses.lock().get(path).cloned().unwrap_or_else(|| default(path));
                let body = body.to_string();
                let response = format!("HTTP/1.1 {status} -\r\ncontent-length: {}\r\n\r\n{body}", body.len());
                _ = stream.write_all(response.as_bytes());
            }
        });
        mock
    }

    fn set(&self, id: u32, subject: &str, response: (u16, Value)) {
        self.responses.lock().extend([
            (format!("/schemas/ids/{id}"), response),
            (format!("/schemas/ids/{id}/versions?deleted=true"), (200, json!([{ "subject": subject }]))),
        ]);
    }

    fn put(&self, path: &str, body: Value) {
        self.responses.lock().insert(path.to_owned(), (200, body));
    }

    async fn ask(&self, id: u32, subject: &str) -> Result<Answer, String> {
        self.ask_for(Wanted::Schema, id, subject).await
    }

    async fn ask_for(&self, wanted: Wanted, id: u32, subject: &str) -> Result<Answer, String> {
        let registry = self.url.clone();
        let subject = Some(subject.to_owned());
        let question = Question { registry, id, subject, wanted, since_ms: now_ms(), ..Question::default() };
        // The request continues if the machine is too busy for one wait.
        loop {
            match self.registries.fetch(question.clone()).await {
                Err(text) if text.contains("has not answered within") => {}
                fetched => return fetched.map(|()| self.registries.cached(&question).unwrap()),
            }
        }
    }
}

#[tokio::test]
async fn a_schema_that_is_too_large_is_no_outage() {
    let mock = Mock::start();
    mock.set(1, "s", (200, json!({ "schema": " ".repeat(9 << 20) })));
    let answer = mock.ask(1, "s").await;
    assert!(matches!(&answer, Ok(Answer::Unusable(text)) if text.contains("more than")), "{answer:?}");
    assert!(mock.registries.problems().is_empty());
}

#[tokio::test]
async fn a_reference_that_a_lagging_server_lacks_is_asked_for_again() {
    let mock = Mock::start();
    let references = json!([{ "name": "a", "subject": "late", "version": 1 }]);
    mock.set(1, "s", (200, json!({ "schema": "a", "references": references })));
    assert!(mock.ask(1, "s").await.unwrap_err().contains("lacks a schema"));
    let path = "/subjects/late/versions/1?deleted=true".to_owned();
    mock.responses.lock().insert(path, (200, json!({ "schema": "b" })));
    assert!(matches!(mock.ask(1, "s").await, Ok(Answer::Found(_))));
}

#[tokio::test]
async fn the_failure_of_one_id_is_a_problem_until_that_id_is_answered() {
    let mock = Mock::start();
    let schema = || (200, json!({ "schema": "\"int\"" }));
    mock.set(1, "s", (403, Value::Null));
    mock.set(2, "s", schema());
    assert!(mock.ask(1, "s").await.unwrap_err().contains("403"));
    assert!(mock.ask(2, "s").await.is_ok());
    assert_eq!(mock.registries.problems().len(), 1);
    mock.set(1, "s", schema());
    assert!(mock.ask(1, "s").await.is_ok());
    assert!(mock.registries.problems().is_empty());
}

#[tokio::test]
async fn an_id_that_a_reset_registry_has_given_away_gets_its_new_schema() {
    let mock = Mock::start();
    mock.set(1, "old", (200, json!({ "schema": "\"int\"" })));
    let old = mock.ask(1, "old").await.unwrap();
    mock.set(1, "new", (200, json!({ "schema": "\"string\"" })));
    let new = mock.ask(1, "new").await.unwrap();
    assert!(matches!((&old, &new), (Answer::Found(old), Answer::Found(new)) if old != new), "{new:?}");
}

#[tokio::test]
async fn a_failed_probe_raises_no_alert() {
    let mock = Mock::start();
    assert_eq!(mock.registries.probe(&mock.url).await, Ok(()));
    mock.set(0, "s", (401, Value::Null));
    assert!(mock.registries.probe(&mock.url).await.unwrap_err().contains("401"));
    assert!(mock.registries.problems().is_empty());
}

#[tokio::test]
async fn each_context_has_its_own_ids_and_references() {
    let mock = Mock::start();
    mock.set(1, "other", (200, json!({ "schema": "default" })));
    mock.put(
        "/schemas/ids/1?subject=s",
        json!({ "schema": "own", "references": [{ "name": "n", "subject": "part", "version": 1 }] }),
    );
    mock.put("/schemas/ids/1/versions?deleted=true&subject=s", json!([{ "subject": ":.prod:s" }]));
    mock.put("/subjects/%3A.prod%3Apart/versions/1?deleted=true", json!({ "schema": "part" }));
    let found = |text: &str, references| {
        Ok(Answer::Found(Arc::new(contract::Schema::new(
            contract::Format::Avro,
            text.to_owned(),
            references,
        ))))
    };
    assert_eq!(mock.ask(1, "s").await, found("own", vec![("n".to_owned(), "part".to_owned())]));
    assert_eq!(mock.ask(1, "third").await, Ok(Answer::OtherSubject));
    assert_eq!(mock.ask(1, "other").await, found("default", Vec::new()));
    assert!(mock.ask_for(Wanted::EarlierVersions, 1, "s").await.unwrap_err().contains("does not list"));
    mock.put("/subjects/%3A.prod%3As/versions?deleted=true", json!([1]));
    mock.put("/subjects/%3A.prod%3As/versions/1?deleted=true", json!({ "id": 9 }));
    assert_eq!(mock.ask_for(Wanted::EarlierVersions, 1, "s").await, Ok(Answer::Ids(vec![9])));
    assert_eq!(mock.ask_for(Wanted::EarlierVersions, 0, "s").await, Ok(Answer::Ids(vec![9])));
    // The address ends in the context.
    mock.set(2, ":.prod:s", (200, json!({ "schema": "second" })));
    assert_eq!(mock.ask(2, "s").await, found("second", Vec::new()));
}

#[tokio::test]
async fn an_alias_and_a_deleted_version_count() {
    let mock = Mock::start();
    mock.set(1, "target", (200, json!({ "schema": "a" })));
    mock.put("/config/alias", json!({ "alias": "target" }));
    mock.put("/config/stranger", json!({ "alias": "elsewhere" }));
    mock.put("/schemas/ids/1/subjects?deleted=true&subject=deleted", json!(["deleted"]));
    for (subject, counts) in [("alias", true), ("deleted", true), ("stranger", false)] {
        mock.put(&format!("/schemas/ids/1?subject={subject}"), json!({ "schema": "a" }));
        mock.put(
            &format!("/schemas/ids/1/versions?deleted=true&subject={subject}"),
            json!([{ "subject": "target" }]),
        );
        assert_eq!(matches!(mock.ask(1, subject).await.unwrap(), Answer::Found(_)), counts, "{subject}");
    }
}

#[tokio::test]
async fn guids_and_earlier_versions_have_ids() {
    let mock = Mock::start();
    mock.put(
        "/schemas/guids/00000000-0000-0000-0000-00000000000a/ids",
        json!([{ "context": ".x", "id": 3 }, { "context": ".", "id": 4 }]),
    );
    mock.put("/subjects/s/versions?deleted=true", json!([1, 2, 3, 4]));
    (1..=4).for_each(|version| {
        mock.put(&format!("/subjects/s/versions/{version}?deleted=true"), json!({ "id": 10 - version }))
    });
    assert_eq!(mock.ask_for(Wanted::IdOfGuid(10), 0, "").await, Ok(Answer::Ids(vec![4])));
    assert_eq!(mock.ask_for(Wanted::IdOfGuid(11), 0, "").await, Ok(Answer::Ids(Vec::new())));
    assert_eq!(mock.ask_for(Wanted::EarlierVersions, 7, "s").await, Ok(Answer::Ids(vec![8, 9])));
}

#[tokio::test]
async fn a_registry_that_throttles_is_left_alone_for_a_while() {
    let mock = Mock::start();
    let begun = std::time::Instant::now();
    mock.set(1, "s", (429, Value::Null));
    assert!(mock.ask(1, "s").await.unwrap_err().contains("429"));
    mock.set(1, "s", (200, json!({ "schema": "a" })));
    while let Err(text) = mock.ask(1, "s").await {
        assert!(text.contains("429") && begun.elapsed().as_secs() < 120, "{text}");
    }
    assert!(begun.elapsed().as_secs() >= 5);
}

#[tokio::test]
async fn a_version_with_a_missing_reference_is_unusable_and_no_outage() {
    let mock = Mock::start();
    let references = json!([{ "name": "a", "subject": "gone", "version": 1 }]);
    mock.put("/subjects/s/versions?deleted=true", json!([1, 2]));
    mock.put(
        "/subjects/s/versions/1?deleted=true",
        json!({ "id": 1, "schema": "a", "references": references }),
    );
    mock.put("/subjects/s/versions/2?deleted=true", json!({ "id": 2, "schema": "b" }));
    assert_eq!(mock.ask_for(Wanted::EarlierVersions, 2, "s").await, Ok(Answer::Ids(vec![1])));
    let answer = mock.ask_for(Wanted::Version, 1, "s").await;
    assert!(matches!(&answer, Ok(Answer::Unusable(text)) if text.contains("lacks a schema")), "{answer:?}");
    assert!(mock.registries.problems().is_empty());
}

#[tokio::test]
async fn a_deleted_version_is_remembered_through_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let restart = || Registries::new(None, Some(folder.path().to_owned())).unwrap();
    let mut mock = Mock::start();
    mock.put("/subjects/s/versions?deleted=true", json!([1]));
    // A registry that was reset repeats the number and the id.
    for (schema, expected) in [("old", vec![1]), ("new", vec![1, 1 | 1 << 31]), ("new", vec![1, 1 | 1 << 31])]
    {
        mock.registries = restart();
        mock.put("/subjects/s/versions/1?deleted=true", json!({ "id": 1, "schema": schema }));
        assert_eq!(mock.ask_for(Wanted::EarlierVersions, 0, "s").await, Ok(Answer::Ids(expected)));
    }
    mock.registries = restart();
    mock.responses.lock().insert("/subjects/s/versions?deleted=true".to_owned(), (503, Value::Null));
    assert_eq!(mock.ask_for(Wanted::EarlierVersions, 1, "s").await, Ok(Answer::Ids(vec![1 | 1 << 31])));
    let old = contract::Schema::new(contract::Format::Avro, "old".to_owned(), Vec::new());
    assert_eq!(mock.ask_for(Wanted::Version, 1 | 1 << 31, "s").await, Ok(Answer::Found(Arc::new(old))));
}
