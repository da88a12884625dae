//! Provides a broker with the judges of the modules.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use verbatim_broker::{Judges, LocalPartition};
use verbatim_engine::{Cause, Digest, Failure, Generation, Judge, Misconfigured};

use super::service::Origin;
use super::store::Scope;
use super::{Modules, topics};

impl Judges for Modules {
    fn knows(&self, module: &str) -> bool {
        self.get(module).is_some()
    }

    fn names(&self) -> BTreeMap<String, String> {
        let said = |generation: &Generation| generation.module().inspect().description.name.clone();
        self.iter().map(|(name, generation)| (name.to_owned(), said(&generation))).collect()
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
        self.get(module).is_some_and(|named| named.slot.current().module().is_rule())
    }

    fn revision(&self) -> u64 {
        self.revision.load(Ordering::Acquire)
    }

    fn install(&self, module: &str, bytes: &[u8], is_rollback: bool) -> Result<(), String> {
        let loaded = self.load(module, bytes).map_err(|error| error.to_string())?;
        let origin = Origin::Cluster { is_rollback };
        let installed = self.put_into_service(&self.switching(), module, (bytes, loaded), origin);
        self.remove_unneeded();
        installed.map(drop).map_err(|error| error.to_string())
    }

    fn uninstall(&self, module: &str) -> Result<(), String> {
        self.withdraw(module).map_err(|error| error.to_string())
    }

    fn installed(&self) -> Vec<String> {
        let deployed = self.store.deployed().into_iter();
        deployed.filter(|(_, scope)| *scope == Scope::Cluster).map(|(name, _)| name).collect()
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
