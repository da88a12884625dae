//! The options that limit the time and memory of modules.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use serde::Deserialize;
use verbatim_engine::Compiler;
use verbatim_modules::ModulesConfig;

use super::Usage;
use super::values::{Millis, RecordTime, Size, wrong};

const HEADING: &str = "Budgets of modules";
/// The default budgets for compiling, which suffice for a rule that contains an interpreter.
const COMPILE_TIME: Duration = Duration::from_secs(300);
const COMPILE_BYTES: usize = 4 << 30;
/// The minimum of both budgets for memory. A smaller number is probably meant in another unit.
const MEMORY_BYTES_MIN: usize = 1 << 20;

/// The flags, and the table `[budgets]` of the configuration file.
#[derive(Clone, Copy, Debug, Default, Args, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Budgets {
    /// Processor time that a module may use for each record, such as 500us or 5ms; the limits for a whole request grow with it
    /// [default: 1ms for rules, 200ns for other modules]
    #[arg(long, env = "VERBATIM_MODULE_RECORD_TIME", value_name = "TIME", help_heading = HEADING)]
    module_record_time: Option<RecordTime>,
    /// Memory of each instance of a module [default: 256MiB for rules, 64MiB for other modules]
    #[arg(long, env = "VERBATIM_MODULE_MEMORY", value_name = "BYTES", help_heading = HEADING)]
    module_memory: Option<Size>,
    /// Processor time for compiling a module [default: 5m]
    #[arg(long, visible_alias = "module-compile-time-ms", env = "VERBATIM_MODULE_COMPILE_TIME", value_name = "TIME", help_heading = HEADING)]
    module_compile_time: Option<Millis>,
    /// Memory for compiling a module [default: 4GiB]
    #[arg(long, env = "VERBATIM_MODULE_COMPILE_MEMORY", value_name = "BYTES", help_heading = HEADING)]
    module_compile_memory: Option<Size>,
}

impl Budgets {
    /// Combines flags with the table of the configuration file. Flags take precedence.
    pub(super) fn or(self, file: Self) -> Self {
        Self {
            module_record_time: self.module_record_time.or(file.module_record_time),
            module_memory: self.module_memory.or(file.module_memory),
            module_compile_time: self.module_compile_time.or(file.module_compile_time),
            module_compile_memory: self.module_compile_memory.or(file.module_compile_memory),
        }
    }

    /// Returns the settings for modules in this data folder, which this program compiles in a separate process.
    pub(super) fn config(self, data: Option<&Path>) -> Result<ModulesConfig, Usage> {
        let bytes = |field, size: Option<Size>, default| match size.map_or(default, Size::get) {
            bytes @ ..MEMORY_BYTES_MIN => Err(wrong("budgets", field, &bytes.to_string(), "1MiB or more")),
            bytes => Ok(bytes),
        };
        let time = self.module_compile_time.map_or(COMPILE_TIME, Millis::duration);
        if time.as_secs() == 0 {
            return Err(wrong(
                "budgets",
                "module-compile-time",
                &format!("{}ms", time.as_millis()),
                "1s or more",
            ));
        }
        let memory = bytes("module-compile-memory", self.module_compile_memory, COMPILE_BYTES)?;
        let seconds = time.as_secs();
        let memory_bytes = u64::try_from(memory).unwrap_or(u64::MAX);
        let mut config = ModulesConfig::default();
        config.data = data.map(Path::to_owned);
        config.compiler =
            Some(Compiler { seconds, memory_bytes, ..Compiler::this_program(&["module", "compile"]) });
        config.limits.memory_bytes = bytes("module-memory", self.module_memory, config.limits.memory_bytes)?;
        config.budgets.rule_memory_bytes =
            bytes("module-memory", self.module_memory, config.budgets.rule_memory_bytes)?;
        config.budgets.record_time = self.module_record_time.map(|time| time.0);
        Ok(config)
    }

    /// Works like [`Self::config`], with the file of --registry-config.
    pub(super) fn config_with(
        self,
        data: Option<&Path>,
        login: Option<PathBuf>,
    ) -> Result<ModulesConfig, Usage> {
        let mut config = self.config(data)?;
        config.registry_config = login;
        config.check_login().map(|()| config).map_err(Usage)
    }
}
