//! The errors of a membership.

use verbatim_net::client::ClientError;
use verbatim_protocol::error::describe;

/// The reason why a host cannot join a cluster.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The host refuses the cluster because of its metadata.
    #[error("{0}")]
    Unsuitable(String),
    /// No address of the cluster is configured.
    #[error("join must name at least one broker of the cluster, as HOST:PORT")]
    NoBootstrap,
    /// The broker cannot be reached or refuses a request.
    #[error(
        "cannot ask broker {address} about its cluster: {error} (this connection uses --join and --join-config)"
    )]
    Broker {
        /// The broker's address.
        address: String,
        /// The failure.
        error: ClientError,
    },
    /// The node at this address does not belong to a cluster.
    #[error("{address} does not report a cluster id; use the address of an Apache Kafka broker")]
    NotKafka {
        /// The address.
        address: String,
    },
    /// The cluster has an authorizer, and this host has none.
    #[error(
        "the cluster has an authorizer, so this host needs one, too; start it with --authorizer, and with the --super-users of the \
         other brokers"
    )]
    Authorizer,
    /// This host has an authorizer, and the cluster has none.
    #[error(
        "the cluster has no authorizer, so it has no ACLs to enforce; start this host without --authorizer"
    )]
    NoAuthorizer,
    /// The brokers identify or authorize clients in a way that a host cannot.
    #[error(
        "the cluster uses {what}, which a host does not support; copy into a standalone host instead, {name}=`{value}`"
    )]
    Unsupported {
        /// The method.
        what: &'static str,
        /// The name of the brokers' setting.
        name: String,
        /// Its value.
        value: String,
    },
    /// The host's user is not a super user.
    #[error(
        "this host lacks the permissions {0} for the cluster; add its principal to super.users of all brokers and controllers, or use \
         the brokers' own login in --join-config"
    )]
    Permissions(String),
    /// Clients log in with delegation tokens.
    #[error(
        "the cluster has delegation tokens, with which clients cannot log in to this host; let them expire, or copy into a \
         standalone host instead"
    )]
    Tokens,
    /// The brokers do not report the addresses of the controllers.
    #[error(
        "the brokers do not report the controllers' addresses, as usual before Kafka 3.9; set --controllers HOST:PORT[,...]"
    )]
    ControllersUnknown,
    /// The data folder belongs to another cluster.
    #[error("the data folder belongs to cluster `{expected}`, but the brokers belong to `{found}`")]
    OtherCluster {
        /// The cluster that the host joined before.
        expected: String,
        /// The cluster of the given brokers.
        found: String,
    },
    /// The controller cannot be reached.
    #[error(
        "cannot use controller {address}: {error}; this host must be able to connect to all controllers of the cluster to join (this \
         connection uses --controllers-config, or else --join-config)"
    )]
    Controller {
        /// The controller's address.
        address: String,
        /// The failure.
        error: ClientError,
    },
    /// The metadata log cannot be read.
    #[error("cannot read the cluster's metadata from controller {address}: {problem}")]
    Metadata {
        /// The controller's address.
        address: String,
        /// The failure.
        problem: String,
    },
    /// The cluster uses a feature that this version does not support.
    #[error(
        "the cluster uses {name} level {level}, which this version does not support; use a newer version"
    )]
    Feature {
        /// The feature's name.
        name: String,
        /// The finalized level.
        level: i16,
    },
    /// The host lacks listeners that other brokers have.
    #[error("the brokers have listeners that this host lacks: {missing}; start it with {options}")]
    Listeners {
        /// The names of the missing listeners.
        missing: String,
        /// The options for all required listeners.
        options: String,
    },
    /// The host would advertise an address that the other brokers cannot connect to.
    #[error(
        "the other brokers cannot connect to `{address}`; set --advertise HOST:PORT to an address of this machine that they can \
         reach, and --listen if necessary"
    )]
    Advertised {
        /// The advertised host name and port.
        address: String,
    },
    /// A listener has another security protocol than that of the other brokers.
    #[error(
        "listener `{name}` must use {expected}, like that of the other brokers; set listener.security.protocol.map in the file for \
         --listener-config, protocol=`{found}`"
    )]
    Protocol {
        /// The listener's name.
        name: String,
        /// The protocol of the other brokers.
        expected: &'static str,
        /// The protocol of this host.
        found: &'static str,
    },
    /// Another broker uses the node id.
    #[error("node id {node} is used by another running broker; choose another --node-id")]
    NodeInUse {
        /// The node id.
        node: i32,
    },
    /// A stock broker is registered with the node id.
    #[error(
        "node id {node} belongs to a registered Kafka broker, even if it is stopped; choose another --node-id"
    )]
    NodeOfBroker {
        /// The node id.
        node: i32,
    },
    /// The host lacks the permission to register.
    #[error("the controllers do not permit this host to register; allow ClusterAction on the cluster")]
    NotPermitted,
    /// The controller refuses the registration for another reason.
    #[error("the controller refuses to register node {node}: {}", describe(*.code))]
    Refused {
        /// The node id.
        node: i32,
        /// The error code.
        code: i16,
    },
}

/// A failed attempt to join.
#[derive(Debug)]
pub(super) struct Setback {
    /// Whether a later attempt can succeed with the same settings.
    pub(super) can_pass: bool,
    pub(super) error: JoinError,
}

impl Setback {
    pub(super) fn new(can_pass: bool, error: JoinError) -> Self {
        Self { can_pass, error }
    }
}

impl From<JoinError> for Setback {
    /// Treats the error as final.
    fn from(error: JoinError) -> Self {
        Self::new(false, error)
    }
}

/// The reason why a member cannot continue.
#[derive(Clone, Debug, thiserror::Error)]
pub enum MemberError {
    /// The cluster's metadata cannot be applied any more.
    #[error("the cluster's metadata cannot be followed: {0}")]
    Metadata(String),
    /// A request to the controller failed.
    #[error("the controller does not answer: {0}")]
    Client(#[from] ClientError),
    /// The controller refuses a request.
    #[error("the controller refuses {what}: {}", describe(*.code))]
    Refused {
        /// The request.
        what: &'static str,
        /// The error code.
        code: i16,
    },
}
