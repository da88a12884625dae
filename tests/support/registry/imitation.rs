//! An imitation of Confluent's API on a loopback port, for what a real registry does not do on request.

use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A registry with its schemas in memory.
#[derive(Debug)]
pub struct Imitation {
    /// Its address.
    pub url: String,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    /// The versions as the API shows them, the oldest first.
    versions: Vec<Value>,
    last_id: u32,
    is_down: bool,
    requests: usize,
}

impl Imitation {
    /// Starts an empty one, whose thread lasts as long as the process.
    ///
    /// # Errors
    /// Fails if it cannot listen.
    pub fn start() -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let imitation = Self { url: format!("http://{}", listener.local_addr()?), state: Arc::default() };
        let state = Arc::clone(&imitation.state);
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head: String = lines.take_while(|line| !line.is_empty()).collect();
                let (status, body) = lock(&state).answer(head.split([' ', '?']).nth(1).unwrap_or_default());
                let body = body.to_string();
                let head =
                    format!("HTTP/1.1 {status} -\r\nconnection: close\r\ncontent-length: {}", body.len());
                _ = stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes());
            }
        });
        Ok(imitation)
    }

    /// Registers an Avro or JSON Schema, and returns the bytes with which its records begin.
    pub fn register(&self, subject: &str, schema: &Value) -> Vec<u8> {
        let mut state = lock(&self.state);
        state.last_id += 1;
        let id = state.last_id;
        let version =
            state.versions.iter().filter(|one| one.get("subject") == Some(&json!(subject))).count() + 1;
        let format = if schema.get("fields").is_some() { "AVRO" } else { "JSON" };
        let schema = schema.to_string();
        state.versions.push(json!({ "subject": subject, "version": version, "id": id, "schemaType": format, "schema": schema }));
        [&[0][..], &id.to_be_bytes()].concat()
    }

    /// Deletes a subject permanently.
    pub fn delete(&self, subject: &str) {
        lock(&self.state).versions.retain(|one| one.get("subject") != Some(&json!(subject)));
    }

    /// Lets it answer with HTTP status 503, or as usual.
    pub fn set_down(&self, is_down: bool) {
        lock(&self.state).is_down = is_down;
    }

    /// Returns the number of requests so far.
    pub fn requests(&self) -> usize {
        lock(&self.state).requests
    }
}

impl State {
    fn answer(&mut self, path: &str) -> (u16, Value) {
        self.requests += 1;
        let with = |field: &str, value: &str| {
            let has =
                |one: &&Value| one.get(field).is_some_and(|own| own.to_string().trim_matches('"') == value);
            Vec::from_iter(self.versions.iter().filter(has).cloned())
        };
        let number = |one: &Value| one.get("version").cloned().unwrap_or_default();
        let listed = |all: Vec<Value>| (!all.is_empty()).then(|| Value::from(all));
        let found = match path.split('/').collect::<Vec<_>>()[..] {
            _ if self.is_down => return (503, Value::Null),
            ["", "schemas", "ids", id] => with("id", id).pop(),
            ["", "schemas", "ids", id, "versions"] => listed(with("id", id)),
            ["", "subjects", subject, "versions"] => {
                listed(with("subject", subject).iter().map(number).collect())
            }
            ["", "subjects", subject, "versions", version] => {
                with("subject", subject).into_iter().find(|one| number(one).as_u64() == version.parse().ok())
            }
            _ => None,
        };
        found.map_or_else(|| (404, json!({ "error_code": 40_403 })), |found| (200, found))
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}
