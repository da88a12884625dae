//! A host with several listeners.

use verbatim_broker::Listener;
use verbatim_net::client::{ClientConfig, Connection};
use verbatim_protocol::ApiKey;
use verbatim_protocol::messages::*;

use crate::support::{Host, text};

#[tokio::test(flavor = "multi_thread")]
async fn clients_receive_the_address_of_their_listener() {
    let advertise = |name: &str| Some((name.to_owned(), 7));
    let host = Host::with_config(|config| {
        let address = config.listen[0].address;
        config.listen[0].advertise = advertise("first");
        config.listen.push(Listener {
            name: Some("more".to_owned()),
            address,
            advertise: advertise("second"),
            ..Listener::new(address)
        });
    })
    .await;
    for (address, name) in host.addresses().into_iter().zip(["first", "second"]) {
        let client = Connection::connect(address, ClientConfig::default()).await.unwrap();
        let metadata = client.call(&MetadataRequest::default()).await.unwrap();
        assert_eq!((&*metadata.brokers[0].host, metadata.brokers[0].port), (name, 7));
        let cluster = client.call(&DescribeClusterRequest::default()).await.unwrap();
        assert_eq!((&*cluster.brokers[0].host, cluster.brokers[0].port), (name, 7));
        let api = ApiKey::FindCoordinator.api();
        for version in api.min..=api.max {
            let request = FindCoordinatorRequest::default();
            let is_batched = version >= 4;
            let request = match is_batched {
                true => request.with_coordinator_keys(vec![text("g")]),
                false => request.with_key(text("g")),
            };
            let response = client.send(version, &request).await.unwrap();
            let found = response.coordinators.first().map(|one| (&*one.host, one.port));
            assert_eq!(found.unwrap_or((&*response.host, response.port)), (name, 7), "v{version}");
        }
    }
}
