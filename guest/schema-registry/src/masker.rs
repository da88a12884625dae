//! Applies a topic's masks to the records of one version of a subject, or says why that is not safe.

use std::collections::BTreeSet;
use std::sync::Arc;

use verbatim_kit::registry;

use crate::cache::Cache;
use crate::failure::Failure;
use crate::history::{self, History};
use crate::mask::keys::{Effect, Masks};
use crate::mask::output::is_too_long;
use crate::mask::selector::Selector;
use crate::mask::{advice, spots, suspects};
use crate::outline::{AnyPlan, Outline};
use crate::schema::{Checks, Schema};
use crate::wire::{MAX_BYTES, Root};

/// The number of fields that the operator is asked about at once.
const MAX_QUESTIONS: usize = 24;

thread_local! {
    static MASKERS: Cache<(Version, u64, Checks), Masker> = const { Cache::new(24 << 20) };
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Version {
    pub(crate) id: u32,
    pub(crate) fingerprint: u64,
    /// The type of the records.
    pub(crate) node: usize,
    pub(crate) subject: String,
}

/// Each text is a sentence about the schema, without its subject.
#[derive(Default)]
pub(crate) struct Masker {
    checks: Checks,
    /// It is missing if there are obstacles.
    plan: Option<AnyPlan>,
    /// The ids of all versions, if it depends on them.
    compared: Option<Vec<u32>>,
    /// The reasons why no record is stored.
    pub(crate) obstacles: Vec<String>,
    /// The questions about fields that are masked until the operator answers.
    pub(crate) questions: Vec<String>,
    /// What a deployment warns of. The readable uses of masked fields also fail a verification.
    pub(crate) remarks: Vec<String>,
    pub(crate) readable_uses: Vec<String>,
    /// The masks and readable fields that this version lacks, and the masks that all versions lack.
    pub(crate) unmatched: Vec<usize>,
    pub(crate) orphaned: Vec<usize>,
    pub(crate) masked_names: BTreeSet<String>,
    /// True for a Protobuf message that is mainly a part of another.
    pub(crate) is_part: bool,
}

impl Masker {
    pub(crate) fn cached(version: Version, masks: &Masks, checks: Checks) -> Result<Arc<Self>, Failure> {
        let key = (version, masks.serial, checks);
        if let Some(known) = MASKERS.with(|cache| cache.get(&key))
            && (known.compared.is_none() || known.compared == Some(history::ids(key.0.id, &key.0.subject)?))
        {
            return Ok(known);
        }
        let mut masker = Self { checks, ..Self::default() };
        // An answer of the host can change, so it is not cached.
        let weight = masker.prepare(&key.0, masks)?.unwrap_or_else(|flaw| {
            masker.obstacles.push(format!("cannot be masked: {flaw}"));
            0
        });
        Ok(MASKERS.with(|cache| cache.insert(key, masker, weight)))
    }

    /// Makes the plan, and returns its weight or the flaw of a schema.
    fn prepare(&mut self, version: &Version, masks: &Masks) -> Result<Result<usize, String>, Failure> {
        let outline = Outline::new(&registry::get(version.id)?).map_err(Failure::Unusable)?;
        let shape = &outline.shape;
        let message = shape.name(version.node).filter(|_| !shape.outermost.is_empty());
        self.is_part = message.is_some() && !shape.outermost.contains(&version.node);
        let may_have_moved = masks
            .with(Effect::Masks)
            .filter(|(_, mask)| !mask.path().is_some_and(|path| shape.always_has(version.node, path)));
        let doubtful = Vec::from_iter(may_have_moved.map(|(index, _)| index));
        // Usually, this version alone shows that no other one matters. In Protobuf, a name may have had another number.
        let is_settled = doubtful.is_empty()
            && message.is_none()
            && History::of(&[version.id], message, masks)?
                .is_ok_and(|alone| !suspects::has_readable_use(&alone.lineage, masks));
        self.compared = (!is_settled).then(|| history::ids(version.id, &version.subject)).transpose()?;
        let ids = self.compared.clone().unwrap_or_else(|| vec![version.id]);
        let index = ids.iter().rposition(|id| *id == version.id).unwrap_or_default();
        let history = match History::of(&ids, message, masks)? {
            Ok(history) => history,
            Err(flaw) => return Ok(Err(flaw)),
        };
        let number = history.number(index);
        self.find_matches(&history, number, masks);
        // A later version matters only if this one may have the field under another name.
        let earlier = ids.get(..index).unwrap_or_default();
        let needed = if self.orphaned.is_empty() { earlier } else { &ids };
        if let Some((id, flaw)) = history.unreadable(needed).filter(|_| !doubtful.is_empty()) {
            let when = if earlier.contains(&id) { "earlier" } else { "later" };
            return Err(Failure::Blocked(vec![format!(
                "cannot be masked: its {when} version with id {id} may have had {}, and cannot be read ({flaw}): \
                 mask only paths that this version has, without `$..`, or delete that version permanently",
                masks.names(&doubtful)
            )]));
        }
        Ok(self.plan(&outline, version.node, &history, number, masks))
    }

    fn find_matches(&mut self, history: &History, number: usize, masks: &Masks) {
        let here = history.lineage.matched_in(number);
        let anywhere = history.lineage.matched();
        for (index, mask) in
            masks.all().filter(|(_, mask)| mask.effect != Effect::Releases && !mask.is_optional)
        {
            self.unmatched.extend((!here.contains(&index)).then_some(index));
            self.orphaned
                .extend((mask.effect == Effect::Masks && !anywhere.contains(&index)).then_some(index));
        }
    }

    fn plan(
        &mut self,
        outline: &Outline,
        root: usize,
        history: &History,
        number: usize,
        masks: &Masks,
    ) -> Result<usize, String> {
        let lineage = &history.lineage;
        let suspects = suspects::find(lineage, number, masks);
        let selector = Selector::new(masks, lineage, &outline.shape, number, &suspects);
        let (plan, summary) = outline.plan(root, &selector, self.checks.formats)?;
        let spots = spots::spots(&outline.shape, root, &selector);
        let ask = |is_replacement: bool| {
            let own = suspects.iter().filter(|suspect| suspect.is_replacement == is_replacement);
            Vec::from_iter(
                own.take(MAX_QUESTIONS).map(|suspect| advice::question(suspect, &spots, lineage, masks)),
            )
        };
        self.obstacles = ask(true);
        self.questions = ask(false);
        if self.obstacles.is_empty() {
            self.obstacles.extend(summary.unfit.iter().map(|path| advice::unfit(path)));
        }
        self.remarks = advice::unknown_annotations(&spots, &outline.shape, &selector);
        self.remarks.extend(advice::partly_tagged(&spots, &outline.shape, masks));
        self.remarks.extend(summary.lacking.iter().map(|path| advice::lacking(path)));
        self.remarks.truncate(MAX_QUESTIONS);
        self.readable_uses = advice::other_records(&spots, &outline.shape, lineage);
        self.readable_uses.extend(advice::other_uses(&spots, lineage));
        self.readable_uses.truncate(MAX_QUESTIONS);
        self.masked_names = advice::masked_names(&spots, &outline.shape);
        self.plan = self.obstacles.is_empty().then_some(plan);
        Ok(summary.weight + 64 * self.masked_names.len())
    }

    /// Validates the data, and returns it masked, after the prefix. `is_certain` is false if it could have another root.
    pub(crate) fn apply(
        &self,
        schema: &Schema,
        root: Root<'_>,
        prefix: &[u8],
        data: &[u8],
        is_certain: bool,
    ) -> Result<Vec<u8>, Failure> {
        let mut out = Vec::with_capacity(prefix.len() + data.len() + 32);
        out.extend_from_slice(prefix);
        match (schema, &self.plan) {
            (Schema::Avro(avro), Some(AnyPlan::Binary(plan))) => avro.mask(plan, data, &mut out)?,
            (Schema::Protobuf(protobuf), Some(AnyPlan::Binary(plan))) => {
                protobuf.mask(plan, root, is_certain, data, &mut out)?;
            }
            (Schema::Json(json), Some(AnyPlan::Json(plan))) => {
                let unfit = json.mask(plan, self.checks.data, data, &mut out)?;
                if !unfit.is_empty() {
                    let path = if let [only] = unfit.as_slice() { only } else { "PATH" };
                    return Err(Failure::Blocked(vec![format!(
                        "does not allow a record with the replacement for {}: choose another with `--mask '{path}=VALUE'`, \
                         or mask the array or object around the field",
                        unfit.join(", ")
                    )]));
                }
            }
            _ => {
                if self.checks.data {
                    schema.validate(root, data)?;
                }
                return Err(Failure::Blocked(self.obstacles.clone()));
            }
        }
        if is_too_long(&out) {
            return Err(format!("has more than {MAX_BYTES} bytes once it is masked").into());
        }
        Ok(out)
    }
}
