//! Joins a Kafka cluster as a broker without partitions, prints changes of its metadata, and leaves after a minute.
//!
//! ```sh
//! cargo run --profile quick --example join -- 127.0.0.1:9092 100
//! ```

use std::time::Duration;

use uuid::Uuid;
use verbatim_metadata::{Endpoint, JoinConfig, Member};
use verbatim_net::client::ClientConfig;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let broker = arguments.next().ok_or("the address of a broker is missing")?;
    let node = arguments.next().ok_or("a free node id is missing")?.parse()?;
    let endpoint =
        Endpoint { name: "PLAINTEXT".to_owned(), host: "127.0.0.1".to_owned(), port: 1, protocol: 0 };
    let config = JoinConfig {
        bootstrap: vec![broker],
        controllers: Vec::new(),
        node,
        directory: Uuid::new_v4(),
        incarnation: Uuid::new_v4(),
        endpoints: vec![endpoint],
        adopts_name: true,
        cluster_id: None,
        previous_epoch: None,
        client: ClientConfig::default(),
        controller_client: ClientConfig::default(),
        has_authorizer: false,
    };
    let member = Member::join(config, Box::new(|_| Ok(()))).await?;
    println!("joined cluster {} as node {node}", member.cluster_id());
    let mut images = member.images();
    let printing = async {
        while images.changed().await.is_ok() {
            let image = images.borrow_and_update().clone();
            let partitions: usize = image.topics().map(|topic| topic.partitions.len()).sum();
            println!("{} brokers, {partitions} partitions", image.brokers.len());
        }
    };
    // The time limit is the normal end.
    let _ = tokio::time::timeout(Duration::from_secs(60), printing).await;
    member.shut_down().await;
    drop(member);
    Ok(())
}
