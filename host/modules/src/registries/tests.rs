//! The answers of a registry that a real one rarely gives.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;

use serde_json::{Value, json};
use verbatim_engine::registry::Registries as _;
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
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let mock = Self { url, responses: Arc::default(), registries: Registries::new(None, None).unwrap() };
        let responses = Arc::clone(&mock.responses);
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head: String = lines.take_while(|line| !line.is_empty()).collect();
                let found = head.split(' ').nth(1).and_then(|path| lock(&responses).get(path).cloned());
                let (status, body) = found.unwrap_or_else(|| (404, json!({ "error_code": 40_403 })));
                let body = body.to_string();
                let response = format!("HTTP/1.1 {status} -\r\ncontent-length: {}\r\n\r\n{body}", body.len());
                _ = stream.write_all(response.as_bytes());
            }
        });
        mock
    }

    fn set(&self, id: u32, subject: &str, response: (u16, Value)) {
        lock(&self.responses).extend([
            (format!("/schemas/ids/{id}"), response),
            (format!("/schemas/ids/{id}/versions"), (200, json!([{ "subject": subject }]))),
        ]);
    }

    async fn ask(&self, id: u32, subject: &str) -> Result<Answer, String> {
        let (registry, subject) = (self.url.clone(), Some(subject.to_owned()));
        let question = Question { registry, id, subject, since_ms: now_ms(), ..Question::default() };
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
    let (mock, references) = (Mock::start(), json!([{ "name": "a", "subject": "late", "version": 1 }]));
    mock.set(1, "s", (200, json!({ "schema": "a", "references": references })));
    assert!(mock.ask(1, "s").await.unwrap_err().contains("lacks a schema"));
    let path = "/subjects/late/versions/1?deleted=true".to_owned();
    lock(&mock.responses).insert(path, (200, json!({ "schema": "b" })));
    assert!(matches!(mock.ask(1, "s").await, Ok(Answer::Found(_))));
}

#[tokio::test]
async fn the_failure_of_one_id_is_a_problem_until_that_id_is_answered() {
    let (mock, schema) = (Mock::start(), || (200, json!({ "schema": "\"int\"" })));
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
