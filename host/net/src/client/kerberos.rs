//! GSSAPI: authenticates with Kerberos (RFC 4752). The system's library obtains and renews the tickets.

mod gssapi;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::{Mutex, oneshot};

use super::failure::Failure;
use crate::properties::{JAAS, Properties, PropertyError};
use gssapi::{Context, Credential, Library, Name, NameType, Status};

pub(super) const SERVICE: &str = "sasl.kerberos.service.name";
/// The options of Java's `Krb5LoginModule` that are applied, or whose values make no difference to a client.
pub(super) const OPTIONS: [&str; 14] = [
    "principal",
    "serviceName",
    "useKeyTab",
    "keyTab",
    "useTicketCache",
    "ticketCache",
    "client",
    "debug",
    "doNotPrompt",
    "isInitiator",
    "refreshKrb5Config",
    "renewTGT",
    "renewTicket",
    "storeKey",
];
/// The keytab of a Java client that names none.
const DEFAULT_KEYTAB: &str = "/etc/krb5.keytab";
/// The library's option for a keytab.
const KEYTAB: &str = "client_keytab";
/// The bit for sessions whose messages Kerberos does not protect. Kafka supports no others.
const NO_SECURITY_LAYER: u8 = 1;

/// The error codes of Kerberos, as differences to the first one.
const FIRST_CODE: u32 = 0x96c7_3a00;
const SERVER_UNKNOWN: u32 = 7;
const TICKET_EXPIRED: u32 = 32;
/// There is no ticket cache, or it is empty.
const NO_TICKETS: [u32; 2] = [195, 141];
/// The client or its ticket is not yet valid, the service is unavailable, the request seems replayed, no KDC is reached.
const TEMPORARY: [u32; 5] = [21, 29, 33, 34, 156];

/// A client's identity, and the name of the brokers' service.
#[derive(Debug)]
pub(super) struct Kerberos {
    library: &'static Library,
    service: String,
    principal: Option<String>,
    /// The places with credentials in the order in which they are tried, each as options of `gss_acquire_cred_from`.
    stores: Vec<Vec<(&'static str, String)>>,
    /// Held while the library runs, so that a KDC without responses occupies only one thread.
    turn: Arc<Mutex<()>>,
}

/// One authentication.
#[derive(Debug)]
pub(super) struct Exchange(Context);

impl Kerberos {
    /// Returns true if properties without a mechanism are meant for GSSAPI, the default of Kafka's clients.
    pub(super) fn is_meant(properties: &Properties) -> bool {
        let names = [SERVICE, "sasl.kerberos.principal", "sasl.kerberos.keytab"];
        names.iter().any(|name| !properties.shown(name).is_empty())
            || properties.secret(&[JAAS]).is_some_and(|jaas| jaas.0.contains("Krb5LoginModule"))
    }

    pub(super) fn new(properties: &Properties) -> Result<Self, PropertyError> {
        let option = |name| Ok::<_, PropertyError>(properties.login(name)?.map(|value| value.0));
        let service = match (properties.text(&[SERVICE]), option("serviceName")?) {
            (Some(one), Some(other)) if one != other => {
                return Err(properties.wrong(SERVICE, &format!("the same as serviceName in {JAAS}")));
            }
            (one, other) => other.unwrap_or_else(|| one.unwrap_or("kafka").to_owned()),
        };
        let principal =
            properties.text(&["sasl.kerberos.principal"]).map(str::to_owned).or(option("principal")?);
        let is_on = |name| {
            Ok::<_, PropertyError>(option(name)?.is_some_and(|value| value.eq_ignore_ascii_case("true")))
        };
        let mut keytab = properties.path(&["sasl.kerberos.keytab"]);
        if is_on("useKeyTab")? {
            let file = option("keyTab")?.unwrap_or_else(|| DEFAULT_KEYTAB.to_owned());
            keytab = Some(PathBuf::from(file.trim_start_matches("file:").trim_start_matches("FILE:")));
        }
        if keytab.is_none() && option("keyTab")?.is_some() && !is_on("useTicketCache")? {
            return Err(PropertyError::hidden(
                &format!("keyTab in {JAAS}"),
                "given together with useKeyTab=true",
            ));
        }
        let mut stores = Vec::new();
        if keytab.is_none() || is_on("useTicketCache")? {
            stores.push(option("ticketCache")?.map(|cache| ("ccache", cache)).into_iter().collect());
        }
        if let Some(keytab) = keytab {
            // Java needs no keytab either while the cache has a ticket.
            if let (Err(error), true) = (std::fs::File::open(&keytab), stores.is_empty()) {
                return Err(PropertyError::file("the keytab", &keytab, error));
            }
            stores.push(vec![(KEYTAB, format!("FILE:{}", keytab.display())), ("ccache", own_cache())]);
        }
        let library = Library::get().map_err(|problem| {
            let why = format!(
                "GSSAPI needs it, but it cannot be loaded ({problem}); install the package libgssapi-krb5-2 (Debian, Ubuntu) \
                 or krb5-libs (Red Hat)"
            );
            PropertyError::missing("the library of MIT Kerberos", why)
        })?;
        Ok(Self { library, service, principal, stores, turn: Arc::default() })
    }

    /// Returns the configured principal. It is empty if the ticket cache or the keytab decides.
    pub(super) fn principal(&self) -> &str {
        self.principal.as_deref().unwrap_or_default()
    }

    /// Obtains a ticket for a broker, and returns the first message.
    pub(super) async fn begin(self: &Arc<Self>, host: &str) -> Result<(Exchange, Vec<u8>), Failure> {
        let turn = Arc::clone(&self.turn).lock_owned().await;
        let (sender, begun) = oneshot::channel();
        let this = Arc::clone(self);
        let host = host.to_owned();
        // The library blocks. A thread of the runtime would delay the end of the program.
        let thread = std::thread::Builder::new().name("kerberos".to_owned());
        thread
            .spawn(move || drop((sender.send(this.first_message(&host)), turn)))
            .map_err(Failure::temporary)?;
        begun.await.map_err(Failure::temporary)?
    }

    fn first_message(&self, host: &str) -> Result<(Exchange, Vec<u8>), Failure> {
        let mut begun = Err(Failure::from("there are no credentials"));
        for store in &self.stores {
            // librdkafka lets the library look up the canonical name of the host. Java uses the advertised one.
            let attempt = match self.attempt(store, &format!("{}@{host}", self.service), NameType::Service) {
                Err(unknown) if code(&unknown) == SERVER_UNKNOWN => {
                    let exact = format!("{}/{}", self.service, host.to_ascii_lowercase());
                    self.attempt(store, &exact, NameType::Principal).map_err(|_| unknown)
                }
                attempt => attempt,
            };
            let has_keytab = store.iter().any(|(key, _)| *key == KEYTAB);
            begun = attempt.map_err(|status| match code(&status) {
                // The library hides the reason why it could not renew a ticket with a keytab, and tries again later.
                TICKET_EXPIRED if has_keytab => Failure::temporary(Failure::from(status)),
                code if has_keytab && NO_TICKETS.contains(&code) => {
                    "the keytab has no key for this principal and realm; `klist -k FILE` lists its keys"
                        .into()
                }
                _ => status.into(),
            });
            if begun.is_ok() {
                break;
            }
        }
        begun
    }

    fn attempt(
        &self,
        store: &[(&str, String)],
        broker: &str,
        kind: NameType,
    ) -> Result<(Exchange, Vec<u8>), Status> {
        let client = self.principal.as_ref().map(|name| Name::new(self.library, name, NameType::Principal));
        let credential = Credential::new(self.library, client.transpose()?.as_ref(), store)?;
        let mut context = Context::new(credential, Name::new(self.library, broker, kind)?);
        let message = context.step(&[])?;
        Ok((Exchange(context), message))
    }
}

impl Exchange {
    /// Returns the response to a message of the broker, and true if it is the last one.
    pub(super) fn response(&mut self, said: &[u8]) -> Result<(Vec<u8>, bool), Failure> {
        if !self.0.is_established() {
            return Ok((self.0.step(said)?, false));
        }
        match self.0.unwrap(said)?.as_slice() {
            [layers, _, _, _] if layers & NO_SECURITY_LAYER != 0 => {
                Ok((self.0.wrap(&[NO_SECURITY_LAYER, 0, 0, 0])?, true))
            }
            _ => Err("it requires a security layer of Kerberos".into()),
        }
    }
}

/// Returns the name of a new ticket cache in memory, so that a keytab replaces no tickets of the user or of another cluster.
fn own_cache() -> String {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    format!("MEMORY:verbatim-{}", COUNT.fetch_add(1, Ordering::Relaxed))
}

fn code(status: &Status) -> u32 {
    status.minor.wrapping_sub(FIRST_CODE)
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        Self {
            is_temporary: TEMPORARY.contains(&code(&status)),
            text: super::quoted::short(&status.text),
            status: None,
        }
    }
}
