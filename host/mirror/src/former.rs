//! Lets a [`Plan`] act as the list of topics that `plan` returns in earlier releases.

use std::ops::{Deref, DerefMut};
use std::{slice, vec};

use crate::mirror::{Plan, PlannedTopic};

impl Deref for Plan {
    type Target = Vec<PlannedTopic>;

    fn deref(&self) -> &Self::Target {
        &self.topics
    }
}

impl DerefMut for Plan {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.topics
    }
}

impl IntoIterator for Plan {
    type Item = PlannedTopic;
    type IntoIter = vec::IntoIter<PlannedTopic>;

    fn into_iter(self) -> Self::IntoIter {
        self.topics.into_iter()
    }
}

impl<'a> IntoIterator for &'a Plan {
    type Item = &'a PlannedTopic;
    type IntoIter = slice::Iter<'a, PlannedTopic>;

    fn into_iter(self) -> Self::IntoIter {
        self.topics.iter()
    }
}
