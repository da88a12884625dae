//! Lists the versions of a subject, with one request for each version that is not known yet.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde::{Deserialize, Serialize};

use super::{
    Api, CONCURRENT_MAX, Failure, Kind, Reference, Referenced, Registered, Usable, VERSIONS_MAX, encoded,
    split_context,
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::registries) struct Version {
    pub(in crate::registries) number: i32,
    pub(in crate::registries) id: u32,
    /// Without it, the schema is fetched by its id.
    pub(in crate::registries) schema: Option<Usable>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Listed {
    id: u32,
    subject: Option<String>,
    schema: Option<String>,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
}

impl Api {
    /// Returns the numbers of a subject's versions, the latest first. Without any, an associated subject counts, whose name it
    /// then returns.
    pub(in crate::registries) async fn numbers(
        &self,
        subject: &str,
        deleted: bool,
    ) -> Result<(String, Vec<i32>), Failure> {
        let own = self.own_numbers(subject, deleted).await?;
        if own.is_empty()
            && let Some(associated) = self.associated(subject).await?.first()
        {
            return Ok((associated.clone(), self.own_numbers(associated, deleted).await?));
        }
        Ok((subject.to_owned(), own))
    }

    async fn own_numbers(&self, subject: &str, deleted: bool) -> Result<Vec<i32>, Failure> {
        let Some(encoded) = encoded(subject) else { return Ok(Vec::new()) };
        let all = self
            .patiently::<BTreeSet<i32>>(&format!("/subjects/{encoded}/versions?deleted={deleted}"))
            .await?;
        Ok(all.into_iter().flatten().rev().take(VERSIONS_MAX).collect())
    }

    /// Returns all versions, also those that were deleted softly, the latest first. `known` gets each one that is fetched.
    pub(in crate::registries) async fn versions(
        &self,
        subject: &str,
        known: &mut BTreeMap<i32, Version>,
    ) -> Result<Vec<Version>, Failure> {
        let (subject, numbers) = self.numbers(subject, true).await?;
        let referenced = Referenced::default();
        // A subject that was deleted permanently counts its versions from the start again.
        let mut kept = numbers.iter().filter(|number| known.contains_key(number));
        for number in [kept.next(), kept.next_back()].into_iter().flatten().copied() {
            let found = self.fetch_version(&subject, number, &referenced).await?;
            let has_changed = known.get(&number).is_some_and(|old| {
                found
                    .as_ref()
                    .is_none_or(|new| new.id != old.id || old.schema.is_some() && new.schema != old.schema)
            });
            if has_changed {
                known.clear();
            }
            known.extend(found.map(|version| (number, version)));
        }
        let missing = Vec::from_iter(numbers.iter().copied().filter(|number| !known.contains_key(number)));
        let fetching = stream::iter(missing).map(|number| self.fetch_version(&subject, number, &referenced));
        let mut fetching = fetching.buffer_unordered(CONCURRENT_MAX);
        while let Some(found) = fetching.try_next().await? {
            known.extend(found.map(|version| (version.number, version)));
        }
        Ok(numbers.iter().filter_map(|number| known.get(number)).cloned().collect())
    }

    async fn fetch_version(
        &self,
        subject: &str,
        number: i32,
        referenced: &Referenced,
    ) -> Result<Option<Version>, Failure> {
        let Some(listed) = self.version::<Listed>(subject, number).await? else { return Ok(None) };
        let Listed { id, schema, schema_type, references, .. } = listed;
        let Some(schema) = schema else { return Ok(Some(Version { number, id, schema: None })) };
        let context = split_context(listed.subject.as_deref().unwrap_or(subject)).0;
        let schema = match self
            .with_references(Registered { schema, schema_type, references }, context, referenced)
            .await
        {
            Err(Failure { text, kind: Kind::TooLarge | Kind::Incomplete }) => Err(text),
            other => Ok(other?),
        };
        Ok(Some(Version { number, id, schema: Some(schema) }))
    }
}
