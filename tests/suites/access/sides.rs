//! Brokers with an authorizer.

use super::Rule;
use super::requests::{DOOMED, EXISTING, GROUP, KEPT, commit, find_coordinator, text};
use anyhow::ensure;
use std::any::Any;
use std::cell::Cell;
use std::time::Duration;
use verbatim_client::cluster::ClusterConfig;
use verbatim_net::client::Security;
use verbatim_protocol::messages::create_acls_request::AclCreation;
use verbatim_protocol::messages::delete_acls_request::DeleteAclsFilter;
use verbatim_protocol::messages::{CreateAclsRequest, DeleteAclsRequest};
use verbatim_tests::client::Client;
use verbatim_tests::host::{Home, free_address};
use verbatim_tests::kafka::Kafka;
use verbatim_tests::proxy::forward_from;

/// The address from which the administrator of a host connects, because a host does not authenticate clients.
const ELSEWHERE: &str = "127.0.0.2";
const HERE: &str = "127.0.0.1";
const ANONYMOUS: &str = "User:ANONYMOUS";

/// The login of the administrator, who is also the user of Kafka's own connections.
pub(super) const LOGIN: &str =
    "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"admin\" password=\"secret\"";

/// A server with an authorizer, and its clients.
pub(super) struct Side {
    pub(super) admin: Client,
    /// The settings for further connections of Kafka's administrator.
    pub(super) admin_config: Option<ClusterConfig>,
    /// A client that is not authenticated.
    pub(super) client: Client,
    /// The number of ACLs of the client.
    applied: Cell<usize>,
    /// The server, which ends when it is dropped.
    _server: Box<dyn Any>,
}

impl Side {
    /// Starts Apache Kafka. Returns `None` if it is missing.
    pub(super) fn kafka() -> anyhow::Result<Option<Self>> {
        let address = free_address()?;
        let login = format!("{LOGIN} user_admin=\"secret\";");
        let settings = format!(
            "listeners=ADMIN://{address}\n\
             listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT,ADMIN:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
             sasl.mechanism.controller.protocol=PLAIN\n\
             sasl.enabled.mechanisms=PLAIN\n\
             listener.name.controller.plain.sasl.jaas.config={login}\n\
             listener.name.admin.plain.sasl.jaas.config={login}\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
             super.users=User:admin\n\
             auto.create.topics.enable=false\n\
             offsets.topic.num.partitions=1"
        );
        let settings: Vec<&str> = settings.lines().collect();
        let Some(kafka) = Kafka::start_with(1, &settings)? else { return Ok(None) };
        let properties = [
            ("security.protocol", "SASL_PLAINTEXT"),
            ("sasl.mechanism", "PLAIN"),
            ("sasl.jaas.config", &format!("{LOGIN};")),
        ];
        let properties = properties.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let mut config = ClusterConfig::new([address.to_string()]);
        config.client.security = Security::from_properties(properties)?;
        let admin = Client::connect_with(address, config.client.security.clone())?;
        let client = Client::connect(kafka.bootstrap().parse()?)?;
        Self { admin, admin_config: Some(config), client, applied: Cell::new(0), _server: Box::new(kafka) }
            .prepared()
            .map(Some)
    }

    /// Starts a host whose administrator connects from another address.
    pub(super) fn host() -> anyhow::Result<Self> {
        let home = Home::new()?.arguments(&["--authorizer", "--super-users", ANONYMOUS]);
        let host = home.start()?;
        let everything = [2, 3, 4].map(|kind| acl(ELSEWHERE, (kind, super::ALL, true)));
        create(&Client::connect(host.address())?, everything.to_vec())?;
        host.stop()?;
        let home = home.without_arguments().arguments(&["--authorizer"]);
        let host = home.start()?;
        let admin = Client::connect(forward_from(ELSEWHERE, host.address())?)?;
        let client = Client::connect(host.address())?;
        Self { admin, admin_config: None, client, applied: Cell::new(0), _server: Box::new((host, home)) }
            .prepared()
    }

    /// Creates the topics and committed offsets to which the requests refer.
    fn prepared(self) -> anyhow::Result<Self> {
        for topic in [EXISTING, KEPT] {
            self.admin.create_topic(topic, 1, &[])?;
        }
        verbatim_tests::wait_for("committed offset", Duration::from_secs(60), || {
            // Kafka creates the topic for committed offsets when a client looks for a coordinator.
            find_coordinator(&self.admin)?;
            let codes = commit(&self.admin, GROUP, &[KEPT])?;
            Ok((codes == [0]).then_some(()))
        })?;
        Ok(self)
    }

    /// Replaces the ACLs of the client.
    pub(super) fn apply(&self, rules: &[Rule]) -> anyhow::Result<()> {
        let previous = DeleteAclsFilter::default()
            .with_resource_type_filter(1)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(1)
            .with_principal_filter(Some(text(ANONYMOUS)))
            .with_host_filter(Some(text(HERE)))
            .with_operation(1)
            .with_permission_type(1);
        let response = self.admin.call(&DeleteAclsRequest::default().with_filters(vec![previous]))?;
        ensure!(response.filter_results.iter().all(|result| result.error_code == 0), "{response:?}");
        let removed: usize = response.filter_results.iter().map(|result| result.matching_acls.len()).sum();
        ensure!(removed == self.applied.replace(rules.len()), "{removed} ACLs were removed");
        // The topic exists unless the previous ACLs allowed the client to delete it.
        let _ = self.admin.create_topic(DOOMED, 1, &[]);
        create(&self.admin, rules.iter().map(|rule| acl(HERE, *rule)).collect())
    }
}

fn acl(host: &str, (kind, operation, is_allowed): Rule) -> AclCreation {
    let name = if kind == 4 { "kafka-cluster" } else { "*" };
    AclCreation::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_resource_pattern_type(3)
        .with_principal(text(ANONYMOUS))
        .with_host(text(host))
        .with_operation(operation)
        .with_permission_type(if is_allowed { 3 } else { 2 })
}

fn create(admin: &Client, acls: Vec<AclCreation>) -> anyhow::Result<()> {
    let response = admin.call(&CreateAclsRequest::default().with_creations(acls))?;
    ensure!(response.results.iter().all(|result| result.error_code == 0), "{response:?}");
    Ok(())
}
