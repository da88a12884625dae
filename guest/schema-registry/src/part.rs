//! Checks the keys or the values of one request, and asks the host each question only once.

use std::sync::{Arc, Mutex};

use json_validator::shortened;
use verbatim_kit::registry::{self, Missing, Severity};
use verbatim_kit::rule::Record;

use crate::cache::Answers;
use crate::failure::Failure;
use crate::frame::Frame;
use crate::mask::keys::Masks;
use crate::masker::{Masker, Version};
use crate::reports::{self, Reader, Sightings, report};
use crate::schema::{Checks, Schema};
use crate::strategy::Strategy;
use crate::wire::{MAX_BYTES, Root};

/// The noun for a part, and the header that can have its id.
type Names = (&'static str, &'static str);
pub(crate) const KEY: Names = ("key", "__key_schema_id");
pub(crate) const VALUE: Names = ("value", "__value_schema_id");

/// The masked value, if it differs from the original.
type Checked<E> = Result<Option<Vec<u8>>, E>;
type Answer<T> = Result<T, Failure>;

/// A masker, and what the other types of record have shown if the topic has several subjects.
type Masking = (Arc<Masker>, Option<Arc<Mutex<Sightings>>>);

/// Why a record is not stored.
pub(crate) struct Refusal {
    pub(crate) message: String,
    /// Whether the record itself is at fault.
    pub(crate) is_invalid: bool,
}

/// The keys or the values.
pub(crate) struct Part {
    noun: &'static str,
    header: &'static str,
    strategy: Strategy,
    checks: Checks,
    refuses_unusable: bool,
    masks: Option<Arc<Masks>>,
    pub(crate) reader: Reader,
    guids: Answers<u128, Result<u32, Missing>>,
    /// The fingerprint of each id, if its schema is needed.
    ids: Answers<u32, Answer<Option<u64>>>,
    /// Whether an id belongs to the subject of a root.
    roots: Answers<(u32, usize), Answer<()>>,
    /// Few are kept, because their cache cannot free them meanwhile.
    maskers: Answers<(u32, usize), Answer<Masking>, 8>,
    /// The ids whose problem has been reported.
    reported: Answers<u32, ()>,
}

impl Part {
    pub(crate) fn new(
        (noun, header): Names,
        strategy: Strategy,
        checks: Checks,
        refuses_unusable: bool,
        masks: Option<Arc<Masks>>,
    ) -> Self {
        Self {
            noun,
            header,
            strategy,
            checks,
            refuses_unusable,
            masks,
            reader: Reader::Operator,
            guids: Answers::new(),
            ids: Answers::new(),
            roots: Answers::new(),
            maskers: Answers::new(),
            reported: Answers::new(),
        }
    }

    /// Checks the key or value of this record.
    pub(crate) fn check(&self, bytes: &[u8], record: &Record) -> Checked<Refusal> {
        let Self { noun, header: name, .. } = self;
        let by_frame = |frame: Frame<'_>| self.conclude(frame.id, self.validate(frame, record));
        let by_prefix = || Frame::prefixed(bytes).map(by_frame);
        let invalid = |message| Err(Refusal { message, is_invalid: true });
        // Deserializers prefer the last such header to the prefix.
        let Some((_, Some(header))) = record.headers.iter().rfind(|(key, _)| key == name) else {
            return by_prefix().unwrap_or_else(|| invalid(format!(
                "the {noun} does not begin with a zero byte and a schema id: write it with a schema registry's serializer"
            )));
        };
        let id_of_guid = |guid| self.guids.get(guid, || registry::id_of_guid(guid));
        let checked = match Frame::with_header(header, bytes, id_of_guid) {
            None => invalid(format!("the header {name} has neither a schema id nor a GUID")),
            Some(Err(missing)) => Err(Refusal {
                message: format!("the {noun} with a GUID in the header {name} cannot be checked: {missing}"),
                is_invalid: missing != Missing::Pending,
            }),
            Some(Ok(frame)) => by_frame(frame),
        };
        // An application may have copied the header from the record that it read.
        let is_invalid = matches!(checked, Err(Refusal { is_invalid: true, .. }));
        let may_pass = |other: &Checked<Refusal>| !matches!(other, Err(Refusal { is_invalid: true, .. }));
        is_invalid.then(by_prefix).flatten().filter(may_pass).unwrap_or(checked)
    }

    /// Tells the producer or the operator about a failure.
    fn conclude(&self, id: u32, checked: Checked<Failure>) -> Checked<Refusal> {
        let is_invalid = matches!(checked, Err(Failure::Invalid(_)));
        let refusal = |sentence: &str| {
            Err(Refusal { message: format!("the {} with schema id {id} {sentence}", self.noun), is_invalid })
        };
        let sentences = match checked {
            Ok(masked) => return Ok(masked),
            Err(Failure::Invalid(sentence)) => return refusal(&sentence),
            Err(Failure::Pending) => return refusal(&format!("cannot be checked: {}", Missing::Pending)),
            Err(Failure::Unusable(reason)) if self.masks.is_none() => {
                let effect = match self.strategy {
                    _ if self.refuses_unusable => "refused",
                    Strategy::Topic => "checked only by id and subject",
                    _ => "checked only by id",
                };
                let sentence = format!("cannot be used, so records are {effect}: {reason}");
                self.reported.get(id, || report(Severity::Problem, id, &sentence));
                return if self.refuses_unusable {
                    refusal(&format!("cannot be checked: {reason}"))
                } else {
                    Ok(None)
                };
            }
            Err(Failure::Unusable(reason)) => {
                vec![format!("cannot be used, so its records cannot be masked: {reason}")]
            }
            Err(Failure::Blocked(sentences)) => sentences,
        };
        sentences.iter().for_each(|sentence| report(Severity::Blocking, id, sentence));
        refusal(&format!("is not stored, because its schema {}", sentences.join("; it ")))
    }

    fn validate(&self, frame: Frame<'_>, record: &Record) -> Checked<Failure> {
        let id = frame.id;
        let reads_data = self.checks.data || self.masks.is_some();
        if reads_data && frame.payload.len() > MAX_BYTES {
            return Err(format!("has more than {MAX_BYTES} bytes").into());
        }
        let fingerprint = self.ids.get(id, || {
            // The schemas of other subjects are not even compiled.
            if self.strategy == Strategy::Topic {
                self.belongs(id, None)?;
            }
            Ok((reads_data || self.strategy != Strategy::Topic)
                .then(|| registry::fingerprint(id))
                .transpose()?)
        })?;
        let Some(fingerprint) = fingerprint else { return Ok(None) };
        let compiled = Schema::cached(id, fingerprint, self.checks.formats)?;
        let schema = compiled.as_ref().as_ref().map_err(|flaw| Failure::Unusable(flaw.clone()))?;
        if let Some(masks) = &self.masks {
            if frame.is_probe() {
                let roots = schema.roots().into_iter().filter(|root| self.admits(id, *root).is_ok());
                let maskers = roots.map(|root| Ok(self.masking(id, fingerprint, root, masks)?.0));
                let key = record.key.as_deref().and_then(Frame::prefixed).filter(|key| key.is_probe());
                reports::describe(id, key.map(|key| key.id), masks, &maskers.collect::<Answer<Vec<_>>>()?)?;
            }
            return self.mask(frame, fingerprint, schema, masks);
        }
        let (first, second, data) = schema.select(frame)?;
        let check = |root| {
            self.admits(id, root)?;
            if reads_data { Ok(schema.validate(root, data)?) } else { Ok(()) }
        };
        check(first).or_else(|error: Failure| second.and_then(|root| check(root).ok()).ok_or(error))?;
        Ok(None)
    }

    fn masking(&self, id: u32, fingerprint: u64, root: Root<'_>, masks: &Masks) -> Answer<Masking> {
        self.maskers.get((id, root.index), || {
            self.admits(id, root)?;
            let version = Version { id, fingerprint, subject: self.subject(root.name)?, node: root.node };
            let masker = Masker::cached(version, masks, self.checks)?;
            let sightings = (self.strategy != Strategy::Topic).then(|| Sightings::note(masks, &masker));
            Ok((masker, sightings))
        })
    }

    fn mask(&self, frame: Frame<'_>, fingerprint: u64, schema: &Schema, masks: &Masks) -> Checked<Failure> {
        let id = frame.id;
        let (first, second, data) = schema.select(frame)?;
        let prefix = frame.whole.get(..frame.whole.len() - data.len()).unwrap_or_default();
        let apply = |root, data: &[u8], is_certain| {
            let masking = self.masking(id, fingerprint, root, masks)?;
            let masked = masking.0.apply(schema, root, prefix, data, is_certain)?;
            if !frame.is_probe() {
                self.note_stored(id, masks, &masking);
            }
            Ok::<_, Failure>(masked)
        };
        let fits = |root, data: &[u8]| self.admits(id, root).is_ok() && schema.validate(root, data).is_ok();
        let masked = match second.filter(|second| fits(*second, data)) {
            None => apply(first, data, true)?,
            Some(second) if !fits(first, data) => apply(second, data, true)?,
            // Consumers could read the data as either message, so the fields of both are masked.
            Some(second) => [first, second].into_iter().try_fold(frame.whole.to_vec(), |value, root| {
                let masked = apply(root, value.get(prefix.len()..).unwrap_or_default(), false)?;
                let data = masked.get(prefix.len()..).unwrap_or_default();
                let conflict = "has two nested messages with the same indexes, and no masked record fits both: \
                                move them to the top level of the file";
                if fits(first, data) && fits(second, data) { Ok(masked) } else { Err(Failure::Blocked(vec![conflict.to_owned()])) }
            })?,
        };
        Ok((masked != frame.whole).then_some(masked))
    }

    fn note_stored(&self, id: u32, masks: &Masks, (masker, sightings): &Masking) {
        let sentences =
            if self.reader == Reader::Operator { &masker.questions } else { &masker.readable_uses };
        if sentences.is_empty() && masker.orphaned.is_empty() {
            return;
        }
        let overdue =
            sightings.as_ref().map(|sightings| Sightings::overdue(sightings, &masker.orphaned, self.reader));
        let orphaned = overdue.as_ref().unwrap_or(&masker.orphaned);
        if !sentences.is_empty() || !orphaned.is_empty() {
            self.reported.get(id, || reports::stored(id, masks, sentences, orphaned));
        }
    }

    /// Checks the subject if it depends on the name of the record.
    fn admits(&self, id: u32, root: Root<'_>) -> Answer<()> {
        if self.strategy == Strategy::Topic {
            return Ok(());
        }
        self.roots.get((id, root.index), || self.belongs(id, root.name))
    }

    fn belongs(&self, id: u32, name: Option<&str>) -> Answer<()> {
        let subject = self.subject(name)?;
        if registry::has_subject(id, &subject)? {
            return Ok(());
        }
        Err(format!("does not belong to the subject \"{}\"", shortened(&subject)).into())
    }

    fn subject(&self, name: Option<&str>) -> Result<String, String> {
        let name = if self.strategy == Strategy::Topic { Some(self.noun) } else { name };
        Ok(self.strategy.subject(name.ok_or("has no subject, because its schema has no name or `title`")?))
    }
}
