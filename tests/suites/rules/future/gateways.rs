//! Two gateways, whose cluster creates topics without them.

use super::super::{Folder, fails};
use super::{Place, shows_masks};
use anyhow::ensure;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_protocol::clock::now_ms;
use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_tests::BesideLog as _;
use verbatim_tests::client::Client;
use verbatim_tests::gateway::Gateway;
use verbatim_tests::kafka::{Kafka, STEADY};

#[test]
fn gateways_judge_the_first_record_of_a_new_topic() -> anyhow::Result<()> {
    let Some(kafka) = Kafka::start_with(1, STEADY)? else { return Ok(()) };
    let folder = Folder::new()?;
    let direct = Client::connect(kafka.bootstrap().parse()?)?;
    let first = Gateway::start(&kafka.bootstrap(), &[])?;
    let mut second = Gateway::start_fixed(&kafka.bootstrap(), &[])?;
    let option = format!("--gateway {}", first.address().port());
    let place = Place { folder: &folder, option, broker: second.broker(1)? };
    place.covers_new_topics().beside("the gateway", || second.log())?;
    second.stop().and_then(|()| second.start_again())?;
    direct.create_topic("orders.past", 1, &[])?;
    Client::connect(place.broker)?.create_topic("orders.through", 1, &[])?;
    place.judges(&[("orders.past", "v?"), ("orders.through", "v?")])?;
    place.keeps_them_until_their_removal()?;
    place.keeps_the_order_of_rules().and_then(|()| place.masks_the_first_record())?;
    shows_masks(&second.get("/status.json")?.1, "gateway")?;

    // The suite `gateway_upgrade` has real gateways of an earlier release.
    let key = b"gateway/7b1f0c1e-5a52-4f0e-9d0a-3c8e2b6f4a11/0";
    let record = NewRecord::new(0, now_ms()).key(key).value(br#"{"address":"old:9192","missing":{}}"#);
    ensure!(
        direct.produce((GATEWAYS_TOPIC, 0), None, &BatchBuilder::new(0).record(record).build()?)?.error_code
            == 0
    );
    fails(place.module("deploy id.wasm --watch --topics orders.past --dry-run"), "watch a module: old:9192")?;
    fails(place.module("deploy id.wasm --future-topics --topics later --dry-run"), "future topics: old:9192")
}
