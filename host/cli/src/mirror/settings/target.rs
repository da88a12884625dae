//! The options that describe the copies.

use verbatim_mirror::direct::DirectConfig;
use verbatim_mirror::mirror::TargetConfig;
use verbatim_protocol::topic_properties::COMPACTION;

use super::MirrorOptions;
use crate::Usage;
use crate::values::{key_value, wrong};

impl MirrorOptions {
    /// Parses configs in the format KEY=VALUE. Everything after the first equals sign is the value.
    pub(super) fn target_config(&self, place: &str) -> Result<TargetConfig, Usage> {
        let mut config = TargetConfig::default();
        for text in self.compact.then(|| format!("{COMPACTION}=true")).iter().chain(&self.target_config) {
            let invalid = |expected: &str| wrong(place, "target-config", text, expected);
            let (key, value) = key_value(text).ok_or_else(|| invalid("KEY=VALUE"))?;
            config.set(key, value).map_err(|expected| invalid(&expected.to_string()))?;
        }
        config.skip_old_formats(match self.on_old_format.as_deref() {
            None | Some("stop") => false,
            Some("skip") => true,
            Some(other) => return Err(wrong(place, "on-old-format", other, "stop or skip")),
        });
        self.direct(place)?.into_iter().for_each(|direct| config.set_direct(direct));
        Ok(config)
    }

    /// Returns the options for direct copies, and refuses those for the other kind of target.
    fn direct(&self, place: &str) -> Result<Option<DirectConfig>, Usage> {
        let only_direct =
            [("continue-existing", self.continue_existing), ("markers-max", self.markers_max.is_some())];
        let only_exact = [
            ("compact", self.compact, "a direct copy is compacted from its promotion on"),
            (
                "on-divergence follow",
                self.on_divergence.as_deref() == Some("follow"),
                "a client cannot truncate a log",
            ),
            (
                "on-old-format skip",
                self.on_old_format.as_deref() == Some("skip"),
                "old messages are converted",
            ),
        ];
        if !self.direct {
            let given = only_direct.iter().find(|(_, is_given)| *is_given);
            return given
                .map_or(Ok(None), |(name, _)| Err(Usage(format!("{place}: --{name} requires --direct"))));
        } else if let Some((name, _, why)) = only_exact.iter().find(|(_, is_given, _)| *is_given) {
            return Err(Usage(format!(
                "{place}: --{name} is not possible with --direct, because {why}; remove it"
            )));
        }
        let mut direct = DirectConfig::default();
        direct.continues_existing = self.continue_existing;
        direct.markers_max = self.markers_max.unwrap_or(direct.markers_max);
        Ok(Some(direct))
    }
}
