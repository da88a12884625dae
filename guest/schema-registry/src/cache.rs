//! Keeps what was used most recently, within a fixed share of the module's memory.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Limits the number of entries, among which an eviction searches.
const MAX_ENTRIES: usize = 3 << 10;

struct Entry<V> {
    value: Arc<V>,
    /// An upper estimate of its bytes.
    weight: usize,
    last_use: u64,
}

pub(crate) struct Cache<K, V> {
    entries: RefCell<BTreeMap<K, Entry<V>>>,
    max_weight: usize,
    weight: Cell<usize>,
    uses: Cell<u64>,
}

impl<K: Clone + Ord, V> Cache<K, V> {
    pub(crate) const fn new(max_weight: usize) -> Self {
        Self { entries: RefCell::new(BTreeMap::new()), max_weight, weight: Cell::new(0), uses: Cell::new(0) }
    }

    pub(crate) fn get(&self, key: &K) -> Option<Arc<V>> {
        self.entries.borrow_mut().get_mut(key).map(|entry| {
            entry.last_use = self.now();
            Arc::clone(&entry.value)
        })
    }

    pub(crate) fn insert(&self, key: K, value: V, weight: usize) -> Arc<V> {
        let mut entries = self.entries.borrow_mut();
        let value = Arc::new(value);
        let weight = weight + self.max_weight / MAX_ENTRIES;
        let mut total = self.weight.get() + weight - entries.remove(&key).map_or(0, |entry| entry.weight);
        while total > self.max_weight
            && let Some(oldest) =
                entries.iter().min_by_key(|(_, entry)| entry.last_use).map(|(key, _)| key.clone())
        {
            total -= entries.remove(&oldest).map_or(0, |entry| entry.weight);
        }
        self.weight.set(total);
        entries.insert(key, Entry { value: Arc::clone(&value), weight, last_use: self.now() });
        value
    }

    fn now(&self) -> u64 {
        self.uses.replace(self.uses.get() + 1)
    }
}

/// The answers of one kind during a request. A producer chooses the questions, so at most `MAX` are kept.
pub(crate) struct Answers<K, V, const MAX: usize = 1024>(RefCell<BTreeMap<K, V>>);

impl<K: Ord, V: Clone, const MAX: usize> Answers<K, V, MAX> {
    pub(crate) fn new() -> Self {
        Self(RefCell::default())
    }

    pub(crate) fn get(&self, question: K, ask: impl FnOnce() -> V) -> V {
        if let Some(answer) = self.0.borrow().get(&question) {
            return answer.clone();
        }
        let answer = ask();
        let mut all = self.0.borrow_mut();
        if all.len() >= MAX {
            all.clear();
        }
        all.entry(question).or_insert(answer).clone()
    }
}
