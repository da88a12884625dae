//! Resolves each `$ref` to another document among the references of the schema, and never at an address.

use std::error::Error;
use std::sync::{Arc, Mutex, PoisonError};

use json_validator::Documents;
use jsonschema::{Retrieve, Uri};
use serde_json::Value;

use super::repair;
use super::weight::Weight;
use crate::wire::MAX_NAME_BYTES;

const MAX_DOCUMENTS: usize = 500;

#[derive(Clone)]
pub(super) struct References(Arc<Shared>);

struct Shared {
    /// Names and texts.
    given: Vec<(String, String)>,
    /// A reference is copied for each URI that selects it, so the copies have a limit.
    retrieved: Mutex<(Documents, Weight)>,
}

impl References {
    pub(super) fn new(given: &[(String, String)]) -> Self {
        let given = given.iter().map(|(name, text)| (repair::as_uri(name), text.clone())).collect();
        Self(Arc::new(Shared { given, retrieved: Mutex::default() }))
    }

    /// Takes the documents that have been asked for.
    pub(super) fn retrieved(&self) -> Documents {
        std::mem::take(&mut self.0.retrieved.lock().unwrap_or_else(PoisonError::into_inner).0)
    }
}

impl Retrieve for References {
    fn retrieve(&self, uri: &Uri<String>) -> Result<Value, Box<dyn Error + Send + Sync>> {
        // A reference that refers to itself by a relative path gets a longer URI each time.
        if uri.as_str().len() > MAX_NAME_BYTES {
            return Err(format!("its URI has more than {MAX_NAME_BYTES} bytes").into());
        }
        let matching =
            self.0.given.iter().filter_map(|(name, text)| Some((matched(uri.as_str(), name)?, text)));
        let (_, text) = matching.max_by_key(|(len, _)| *len).ok_or("no reference has this name")?;
        let mut document = repair::read(text).map_err(|error| format!("it {error}"))?;
        let (documents, weight) = &mut *self.0.retrieved.lock().unwrap_or_else(PoisonError::into_inner);
        if documents.0.len() == MAX_DOCUMENTS {
            return Err(format!("the schema refers to more than {MAX_DOCUMENTS} documents").into());
        }
        weight.add(&mut document).map_err(|error| format!("it {error}"))?;
        documents.0.insert(uri.as_str().to_owned(), document.clone());
        Ok(document)
    }
}

/// Returns the length of the end of a URI that stems from this name. The library has resolved the name against a `$id`.
fn matched(uri: &str, name: &str) -> Option<usize> {
    let name = name.split('#').next()?;
    let name = name.trim_start_matches("./").trim_start_matches("../").trim_start_matches('/');
    let before = uri.strip_suffix(name)?;
    (before.is_empty() || before.ends_with('/')).then_some(name.len())
}
