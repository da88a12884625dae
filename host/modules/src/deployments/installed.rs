//! Lets hosts and gateways list their modules, and follow the deployments of their cluster.

use std::collections::BTreeMap;

use verbatim_engine::Generation;
use verbatim_topics::loads::Install;

use super::in_service::Origin;
use super::store::Scope;
use crate::Modules;

#[doc(hidden)]
impl Modules {
    /// Returns the names by which topics select modules, each with the name in the module's description.
    pub fn described_names(&self) -> BTreeMap<String, String> {
        let said = |generation: &Generation| generation.module().inspect().description.name.clone();
        self.iter().map(|(name, generation)| (name.to_owned(), said(&generation))).collect()
    }

    /// Returns true if the module of this name is a rule.
    pub(crate) fn has_rule(&self, module: &str) -> bool {
        self.get(module).is_some_and(|named| named.slot.current().module().is_rule())
    }

    /// Takes a module that was deployed to the whole cluster out of service.
    pub fn uninstall_deployed(&self, module: &str) -> Result<(), String> {
        self.withdraw(module).map_err(|error| error.to_string())
    }

    /// Returns the names of such modules.
    pub fn deployed_names(&self) -> Vec<String> {
        let deployed = self.store.deployed().into_iter();
        deployed.filter(|(_, scope)| *scope == Scope::Cluster).map(|(name, _)| name).collect()
    }
}

impl Install for Modules {
    fn install_deployed(&self, module: &str, bytes: &[u8], is_rollback: bool) -> Result<(), String> {
        let loaded = self.load(module, bytes).map_err(|error| error.to_string())?;
        let origin = Origin::Cluster { is_rollback };
        let installed = self.put_into_service(&self.switching(), module, (bytes, loaded), origin);
        self.remove_unneeded();
        installed.map(drop).map_err(|error| error.to_string())
    }
}
