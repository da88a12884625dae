//! The options for the modules of a direct mirror.

use serde::Deserializer;

use super::super::modules::ModuleSettings;
use super::MirrorOptions;
use crate::Usage;
use crate::control::server::Remote;
use crate::values::path::{self, NamedFiles};

impl MirrorOptions {
    /// Returns the options for modules, and refuses them without `--direct`.
    pub(super) fn modules(&self, place: &str) -> Result<ModuleSettings, Usage> {
        let given = [
            ("module", !self.module.is_empty()),
            ("data", self.data.is_some()),
            ("control-listen", self.control_listen.is_some()),
            ("control-token-file", self.control_token_file.is_some()),
            ("registry-config", self.registry_config.is_some()),
        ];
        if let Some((name, _)) = given.iter().find(|(_, is_given)| *is_given && !self.direct) {
            return Err(Usage(format!(
                "{place}: --{name} requires --direct; a host runs the modules of its copies"
            )));
        }
        let listen = self.control_listen.as_deref();
        let token_file = self.control_token_file.as_deref();
        let remote = Remote::new(place, listen, token_file, false)?;
        if remote.is_some() && self.data.is_none() {
            return Err(Usage(format!(
                "{place}: --control-listen requires --data, where swapped modules are stored"
            )));
        }
        let data = self.data.clone();
        let registry_config = self.registry_config.clone();
        Ok(ModuleSettings { files: self.module.concat(), data, remote, registry_config })
    }
}

/// Reads the table `[mirror.module]`.
pub(super) fn table<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<NamedFiles>, D::Error> {
    Ok(path::named(deserializer)?.into_iter().map(|named| vec![named]).collect())
}
