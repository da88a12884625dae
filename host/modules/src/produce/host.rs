//! Provides a broker with the judges of the modules.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use verbatim_broker::{Judges, LocalPartition};
use verbatim_engine::{Cause, Digest, Failure, Judge, Misconfigured};
use verbatim_topics::loads::Install as _;

use crate::Modules;
use crate::deployments::topics;

impl Judges for Modules {
    fn knows(&self, module: &str) -> bool {
        self.get(module).is_some()
    }

    fn names(&self) -> BTreeMap<String, String> {
        self.described_names()
    }

    fn check_keys(&self, module: &str, keys: &[(String, String)]) -> Result<(), Misconfigured> {
        let named = self.get(module);
        named.map_or(Ok(()), |named| named.slot.current().module().check_configuration(keys))
    }

    fn judges(&self, module: &str, exact: bool) -> bool {
        let named = self.get(module);
        named.is_some_and(|named| topics::judges(named.slot.current().module(), exact))
    }

    fn is_rule(&self, module: &str) -> bool {
        self.has_rule(module)
    }

    fn revision(&self) -> u64 {
        self.revision.load(Ordering::Acquire)
    }

    fn install(&self, module: &str, bytes: &[u8], is_rollback: bool) -> Result<(), String> {
        self.install_deployed(module, bytes, is_rollback)
    }

    fn uninstall(&self, module: &str) -> Result<(), String> {
        self.uninstall_deployed(module)
    }

    fn installed(&self) -> Vec<String> {
        self.deployed_names()
    }

    fn can_roll_back(&self, module: &str) -> bool {
        let Some(named) = self.get(module) else { return false };
        match named.slot.current().cause() {
            Cause::Start => named.was_swapped,
            Cause::Swap => true,
            Cause::Rollback(_) => false,
        }
    }

    fn generation(&self, module: &str) -> Option<u64> {
        self.get(module).map(|named| named.slot.current().stamp().generation)
    }

    fn digest(&self, _: &str) -> Option<Digest> {
        // Each of these judges reports its digest itself.
        None
    }

    fn judge(&self, module: &str) -> Result<Box<dyn Judge<LocalPartition>>, Failure> {
        match self.get(module) {
            Some(found) => Ok(Box::new(found.slot.follower())),
            None => {
                Err(Failure::Start { text: format!("there is no module with this name, name=`{module}`") })
            }
        }
    }
}
