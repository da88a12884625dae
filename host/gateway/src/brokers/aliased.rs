//! The ports and names of aliases. They exist only from the first wave on.
//!
//! Before that wave, it finds their obstacles: a port in use or above the last, a name that the certificate lacks, or a broker
//! with an alias as its id.

use std::time::Instant;

use verbatim_net::server::Protection;
use verbatim_switch::{Aliases, Location};

use super::{Brokers, Entrance, PORTS_END, State, bind, ids, slots};
use crate::clusters::Role;
use crate::clusters::table::Slots;

impl Brokers {
    /// Lets the next assignment give a port to the alias of each running broker in this cluster.
    pub(crate) fn give_aliases(&self, role: Option<Role>) {
        let state = &mut *self.state();
        let ids = role.map(|role| state.aliases(role)).unwrap_or_default();
        state.seen.extend(ids.into_iter().map(|id| (id, Instant::now())));
        state.aliased = role;
    }

    pub(crate) fn is_alias(&self, home: Role, entrance: Entrance) -> bool {
        let state = self.state();
        state
            .id_of(entrance)
            .is_some_and(|id| ids::real(id).is_some() && !state.nodes.contains_key(&(home, id)))
    }

    /// Returns the id of a port or a name if no broker of this cluster is listed under it. Those of a cluster that is
    /// away are listed under their aliases.
    pub(crate) fn former_id(&self, role: Role, location: Location, entrance: Entrance) -> Option<i32> {
        let state = self.state();
        let id = state.id_of(entrance)?;
        let own = if location == Location::Away { ids::real(id)? } else { id };
        (!state.nodes.contains_key(&(role, own))).then_some(id)
    }

    /// Returns the id of the broker that answers for an alias after the last wave, unless any broker does.
    pub(crate) fn behind_alias(&self, role: Role, alias: i32) -> Option<i32> {
        ids::real(alias).filter(|real| self.state().nodes.contains_key(&(role, *real)))
    }

    /// Finds out which addresses a first wave to this cluster would add, without opening a port.
    pub(crate) fn foresee_aliases(&self, role: Role, listener: &Protection) -> Aliases {
        let state = self.state();
        let mut found = Aliases::default();
        let ids = state.aliases(role);
        for (slot, id) in
            slots::assign(&state.slots, &Slots::new(), &ids).into_iter().filter(|(_, id)| ids.contains(id))
        {
            let host = self.host_of(id);
            let real = ids::real(id).unwrap_or(id);
            if state.nodes.keys().any(|(_, other)| *other == id) {
                found.problems.push(format!(
                    "the alias {id} of broker {real} is the id of another broker; migrate without --wave"
                ));
            } else if self.names.is_some() {
                let lacks_name = !listener.has_name(&host) && listener.has_name(&self.host_of(real));
                found.problems.extend(
                    lacks_name
                        .then(|| format!("its certificate lacks the name {host}; add that or a wildcard")),
                );
                found.addresses.push(host.into_owned());
            } else if !self.has_any_ports {
                let Some(address) = self.address_of_slot(slot) else {
                    found.problems.push(format!(
                        "waves need a further port for broker {real}, but {PORTS_END}; let it listen on and advertise a lower port"
                    ));
                    continue;
                };
                let error = (self.sockets.is_some() && !state.ports.contains_key(&slot))
                    .then(|| bind(address).err())
                    .flatten();
                found.problems.extend(
                    error.map(|error| {
                        format!("waves need {address} for broker {real}; free that port: {error}")
                    }),
                );
                found.addresses.extend(self.shifted(address.port()).map(|port| format!("{host}:{port}")));
            }
        }
        found
    }
}

impl State {
    fn aliases(&self, role: Role) -> Vec<i32> {
        let running = self.nodes.iter().filter(|((its, _), node)| *its == role && node.is_running);
        running.map(|((_, id), _)| ids::alias(*id)).collect()
    }
}

#[cfg(test)]
mod tests {
    use verbatim_client::cluster::Broker;
    use verbatim_net::server::Listener;

    use super::*;

    #[test]
    fn a_wave_is_refused_if_its_ports_would_not_open() -> anyhow::Result<()> {
        // The real port, the advertised one, and whether a broker and its alias fit.
        let cases = [(65_533, 65_533, true), (65_534, 9_092, false), (9_092, 65_534, false)];
        for (port, advertised, fits) in cases {
            let mut listener = Listener::new(([127, 0, 0, 1], port).into());
            listener.advertise = Some(("gateway".to_owned(), advertised));
            let brokers = Brokers::listen(&listener, None, None)?;
            for role in [Role::Bootstrap, Role::Target] {
                brokers.update(role, vec![Broker { id: 1, address: "broker:9092".to_owned() }]);
            }
            let slots = brokers.assign(&Slots::new());
            let found = brokers.foresee_aliases(Role::Target, &listener.protection);
            assert_eq!(found.problems.is_empty(), fits, "{port}: {:?}", found.problems);

            brokers.give_aliases(Some(Role::Target));
            brokers.assign(&slots);
            assert_eq!(brokers.open_ports(Role::Bootstrap).is_ok(), fits, "{port}");
        }
        Ok(())
    }
}
