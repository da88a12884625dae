//! Notes what a response tells about the topics in use, their ends and their leaders, and about its application.

use verbatim_protocol::ErrorCode;
use verbatim_protocol::shape::fields::Fields;

use super::Responder;
use crate::clients::ends::{self, BatchLengths};
use crate::clients::{needs, uses};
use crate::failures::{Cause, Outcome, outcomes};
use crate::messages::{api, field};
use crate::translation::{leader_epochs, producers};
use crate::upstream::forwarded::{Forwarded, Kind, Source, Write};
use crate::waves::coordinator_topics;

impl<'a> Responder<'a> {
    pub(super) fn note(&mut self, request: &Forwarded<'a>, response: &Fields) {
        let shared = self.shared;
        let application = &request.application;
        // Only a fail-over needs the ends, and only a hold the throttle times. Both need a second cluster.
        if shared.clusters.target.is_some() {
            let none = BatchLengths::default();
            let lengths = request.write().map_or(&none, |write| &write.lengths);
            ends::note(&request.eras, request.api.key, response, lengths);
            // The brokers of a joined response have other connections.
            if matches!(request.source, Source::Brokers(_)) {
                self.throttling.note_response(response.number(field::THROTTLE_TIME_MS).unwrap_or(0));
            }
        }
        let usage = &shared.clusters.switch.usage;
        match &request.kind {
            Kind::Produce(write) => {
                producers::note_stored(&shared.continued, &write.first_batches, response);
                uses::note_write(usage, application, write.producer, request.is_transacted(), response);
                self.has_refused |= write.refused.as_ref().is_some_and(|(refused, _)| refused.has_final());
            }
            Kind::Metadata { may_create_topics: true } => needs::note_created(usage, application, response),
            _ if request.api.key == api::FETCH => {
                self.fetched.note(usage, application, response);
                if let Some(pass) = &request.pass {
                    coordinator_topics::note_fetch(&shared.problems, application, pass);
                }
            }
            _ => {}
        }
        self.note_outcomes(request, response);
        if request.is_rerouted {
            leader_epochs::note_elections(&request.eras, response);
        }
    }

    fn note_outcomes(&self, request: &Forwarded<'a>, response: &Fields) {
        let noted = self.shared.outcomes();
        let Some(pass) = request.pass.as_ref().filter(|_| noted.matters(&request.application, response))
        else {
            return;
        };
        let all = outcomes(request.api, &pass.subject.names, response).into_iter();
        let own = all.filter_map(|outcome| without_rules(request.write(), outcome, self.has_refused));
        let only = pass.eras.away.is_none().then_some(&*pass.eras.rest);
        noted.note(&request.application, request.api, &pass.eras, only, own);
    }
}

/// Leaves out what the gateway's rules have caused: their refusals, the gaps that these leave in sequences, and batches
/// that masks have made too large.
fn without_rules<'a>(
    write: Option<&Write<'_>>,
    outcome: Outcome<'a>,
    has_refused: bool,
) -> Option<Outcome<'a>> {
    let cause = Cause::Code(outcome.code);
    let refused = write.and_then(|write| write.refused.as_ref());
    let answered = refused.zip(outcome.partition).and_then(|((all, _), at)| all.answer(at));
    match (answered, ErrorCode::from_number(outcome.code)) {
        _ if cause.is_denial() => Some(outcome),
        // The gateway asks for a retry while the cluster does not tell it a producer's sequence.
        (Some((index, code)), _) => (code == ErrorCode::NotLeaderOrFollower.number()).then_some(Outcome {
            partition: Some(index),
            code,
            ..outcome
        }),
        (_, Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge)) => {
            write.is_none_or(|write| write.enlarged.is_empty()).then_some(outcome)
        }
        _ => (!has_refused || !cause.is_doubtful()).then_some(outcome),
    }
}
