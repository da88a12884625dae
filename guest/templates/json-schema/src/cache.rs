//! Compiles and caches schemas.

use std::cell::RefCell;
use std::rc::Rc;

use json_validator::{Documents, Schema};

const MAX_CACHED: usize = 16;

thread_local! {
    /// Schemas by their text, the most recently used first. The host calls `configure` whenever it turns to a
    /// topic with other keys.
    static CACHE: RefCell<Vec<(String, Rc<Schema>)>> = const { RefCell::new(Vec::new()) };
}

/// Returns the schema with this text, from the cache if possible.
pub fn schema(text: &str) -> Result<Rc<Schema>, String> {
    CACHE.with_borrow_mut(|cache| {
        let (text, schema) = match cache.iter().position(|(known, _)| known == text) {
            Some(index) => cache.remove(index),
            None => (text.to_owned(), Rc::new(compile(text).map_err(|error| format!("`schema` {error}"))?)),
        };
        cache.insert(0, (text, Rc::clone(&schema)));
        cache.truncate(MAX_CACHED);
        Ok(schema)
    })
}

fn compile(text: &str) -> Result<Schema, String> {
    let options = json_validator::options().should_validate_formats(true);
    Schema::new(json_validator::read_schema(text)?, Documents::default(), &options)
}
