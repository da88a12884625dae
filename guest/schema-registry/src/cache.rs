//! Keeps compiled schemas, and failures to compile, within a fixed share of the module's memory.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use verbatim_kit::registry::{self, Missing};

use crate::schema::Schema;

/// The rest of the module's 256 MiB is for compiling one schema, or for checking one record.
const MAX_WEIGHT: usize = 96 << 20;
/// Limits the number of entries, among which an eviction searches.
const MIN_WEIGHT: usize = 32 << 10;

/// A schema, or the reason why it is unusable.
type Compiled = Rc<Result<Schema, String>>;

struct Entry {
    compiled: Compiled,
    /// An upper estimate of its bytes.
    weight: usize,
    last_use: u64,
}

#[derive(Default)]
struct Cache {
    entries: BTreeMap<u64, Entry>,
    weight: usize,
    uses: u64,
}

thread_local! {
    static CACHE: RefCell<Cache> = RefCell::default();
}

/// Returns the schema with this fingerprint. Compiles the result of `get` if it is not in the cache.
pub(crate) fn compiled(
    fingerprint: u64,
    get: impl FnOnce() -> Result<registry::Schema, Missing>,
) -> Result<Compiled, Missing> {
    CACHE.with_borrow_mut(|cache| {
        cache.uses += 1;
        if let Some(entry) = cache.entries.get_mut(&fingerprint) {
            entry.last_use = cache.uses;
            return Ok(Rc::clone(&entry.compiled));
        }
        let compiled = Rc::new(Schema::new(&get()?));
        cache.insert(fingerprint, Rc::clone(&compiled));
        Ok(compiled)
    })
}

impl Cache {
    fn insert(&mut self, fingerprint: u64, compiled: Compiled) {
        let weight = MIN_WEIGHT + compiled.as_ref().as_ref().map_or(0, Schema::weight);
        self.weight += weight;
        while self.weight > MAX_WEIGHT
            && let Some((&oldest, _)) = self.entries.iter().min_by_key(|(_, entry)| entry.last_use)
        {
            self.weight -= self.entries.remove(&oldest).map_or(0, |entry| entry.weight);
        }
        self.entries.insert(fingerprint, Entry { compiled, weight, last_use: self.uses });
    }
}
