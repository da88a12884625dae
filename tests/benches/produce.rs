//! Measures the processor time that a server needs for the lz4 batches of Kafka's producer. A stock broker and two hosts take turns.

#![expect(clippy::print_stdout, reason = "a benchmark prints what it measured")]

use anyhow::Context as _;
use verbatim_tests::bench::{self, Topic, median, megabytes};
use verbatim_tests::client::Client;
use verbatim_tests::comparison::BROKER;
use verbatim_tests::host::Home;
use verbatim_tests::kafka::{Kafka, STEADY};
use verbatim_tests::run::cpu_seconds;

const TOPIC: Topic = Topic { records: 262_144, ..Topic::LZ4 };
/// One topic for each round. The first two rounds only let Java compile its code.
const ROUNDS: [&str; 5] = ["first", "second", "third", "fourth", "fifth"];
const WARM_UP: usize = 2;

fn main() -> anyhow::Result<()> {
    bench::optimize_java("1g")?;
    let Some(kafka) = Kafka::start_with(1, &[STEADY, BROKER].concat())? else { return Ok(()) };
    let homes = (Home::new()?, Home::new()?.arguments(&["--flush", "never"]));
    let always = homes.0.start()?;
    let never = homes.1.start()?;
    let servers = [
        ("Apache Kafka", *kafka.addresses().first().context("no broker")?, kafka.process(1)?, kafka.data()),
        ("host, --flush always", always.address(), always.process(), always.data()),
        ("host, --flush never", never.address(), never.process(), never.data()),
    ];
    let mut costs = servers.each_ref().map(|_| Vec::new());
    for topic in ROUNDS.map(|name| Topic { name, ..TOPIC }) {
        for ((_, address, process, data), costs) in servers.iter().zip(&mut costs) {
            let client = Client::connect(*address)?;
            bench::create_topic(&client, topic.name, topic.partitions)?;
            let before = cpu_seconds(*process)?;
            topic.produce(&address.to_string(), None)?;
            let seconds = cpu_seconds(*process)? - before;
            costs.push(seconds * 1e3 / megabytes(topic.log_bytes(data, topic.name)?));
            bench::delete_topic(&client, topic.name)?;
        }
    }
    let medians = costs.map(|costs| median(costs.into_iter().skip(WARM_UP)));
    let [reference, ..] = medians;
    for ((name, ..), cost) in servers.iter().zip(medians) {
        println!("{name:<21} {cost:5.2} processor seconds per GB, ratio {:.2}", cost / reference);
    }
    Ok(())
}
