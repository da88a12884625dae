//! Leaves the renewal of a copy to the migration that it belongs to. Deleting it by hand would delete commits too.

use std::time::Duration;

use tokio::time::timeout;
use verbatim_client::cluster::ClusterError;

use super::config::MirrorConfig;
use super::partition_error::FatalError;
use super::state::State;
use super::task::Task;
use crate::direct::DirectConfig;
use crate::direct::renewal::Outdated;
use crate::inventory::ReasonCode;

const REPEAT: &str = "Repeat the command. Its plan renews the copy, or says what you must decide first.";
const ABORT: &str =
    "Save any records that only the copy has. Then undo the migration with --abort, and repeat the command.";
const MIGRATE: &str = "Keep the copy, because moved groups may have commits for it. The `verbatim migrate` command that \
    moves the topic renews it, and without --yes it then waits.";
const SKIP: &str = "Start the mirror again with --on-data-lost skip to continue after the gap. The copy then loses its \
    older records too, so save any that you need first.";
const FORGET: &str =
    "Start the mirror again, so that it forgets the topic. The plan of the last wave names the copy.";

/// The time for which a partition that stops waits for the state topic.
const RECORDING_MAX: Duration = Duration::from_secs(5);

impl FatalError {
    /// Returns true if only a new copy of the same topic helps.
    fn needs_renewal(&self) -> bool {
        self.has_missed_tombstones
            || matches!(self.state, State::SourceTruncated | State::Diverged) && self.code.is_none()
            || self.code == Some(ReasonCode::SourceReplaced)
    }

    /// Replaces a remedy that involves deleting the copy, if this mirror runs in a migration or between its waves.
    pub(super) fn advised(self, config: &MirrorConfig) -> Self {
        let direct = config.target_config.direct();
        let is_of_migration = config.target_config.is_of_migration();
        let remedy = match self.state {
            State::SourceDataLost | State::SourceTruncated | State::Diverged | State::SourceRecreated => {
                match is_of_migration {
                    true if direct.is_none() && self.needs_renewal() => ABORT,
                    true => REPEAT,
                    false if !direct.is_some_and(DirectConfig::had_waves) => self.remedy,
                    false if self.code == Some(ReasonCode::SourceDeleted) => FORGET,
                    false if self.state == State::SourceDataLost && !self.has_missed_tombstones => SKIP,
                    false => MIGRATE,
                }
            }
            _ => self.remedy,
        };
        Self { remedy, ..self }
    }
}

impl Task {
    /// Tells the plan of any later migration that a direct copy must be renewed, if this problem says so.
    pub(super) async fn record_outdated(&self, fatal: &FatalError) -> Result<(), ClusterError> {
        let copy = self.context.admin.direct().zip(self.topic.configured());
        let Some((direct, configured)) = copy.filter(|_| fatal.needs_renewal()) else { return Ok(()) };
        let outdated =
            Outdated { reason: fatal.reason.clone(), has_missed_tombstones: fatal.has_missed_tombstones };
        let written = direct.claims.store.put(&configured.claim, Some(self.copy.index), Some(&outdated));
        timeout(RECORDING_MAX, written).await.map_err(|late| ClusterError::Unavailable {
            what: "the state of the copy".to_owned(),
            attempts: 1,
            last: late.to_string(),
        })?
    }
}
