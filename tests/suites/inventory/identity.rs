//! Addresses that lead to another cluster than they should. These tests use hosts as their sources.

use super::*;
use verbatim_tests::client::Client;
use verbatim_tests::exact::EXACT;
use verbatim_tests::proxy::{Faults, Proxy};

fn command(line: &str, source: &str, target: &str) -> anyhow::Result<Command> {
    let mut command = Command::new(programs::verbatim()?);
    command.args(line.split(' ')).args(["--topics", "orders", "--source", source, "--target", target]);
    Ok(command)
}

#[test]
fn source_and_target_must_be_two_clusters_with_their_own_brokers() -> anyhow::Result<()> {
    let advertised = Proxy::bind(1, Faults::NONE)?;
    let alias = Proxy::bind(1, Faults::NONE)?;
    let old = Home::new()?.arguments(&["--advertise", &advertised.address().to_string()]);
    let new = Home::new()?;
    advertised.forward_to(old.address());
    alias.forward_to(new.address());
    let source = old.start()?;
    let target = new.start()?;
    source.create_topic("orders", 1, &[])?;
    let source = source.bootstrap();
    let target = target.bootstrap();
    let alias = alias.address().to_string();
    check(run::run(&mut command("mirror --once", &source, &target)?, b"")?, 0, &[])?;
    advertised.forward_to(new.address());
    for (line, code) in [("mirror --once", 1), ("mirror --dry-run", 1), ("verify", 2)] {
        let output = check(
            run::run(&mut command(line, &source, &target)?, b"")?,
            code,
            &["belongs to another cluster", "advertised.listeners"],
        )?;
        ensure!(!output.to_string().contains("delete the copy"), "{output}");
        check(run::run(&mut command(line, &alias, &target)?, b"")?, code, &["are the same cluster"])?;
    }
    Ok(())
}

#[test]
fn a_mirror_ends_with_a_remedy_if_its_host_is_replaced() -> anyhow::Result<()> {
    let old = Home::new()?;
    let new = Home::new()?;
    let source = old.start()?;
    let target = new.start()?;
    source.create_topic("orders", 1, &[EXACT])?;
    source
        .verbatim(&["produce", "--topic", "orders", "--offset", "0", "--epoch", "0"], b"one\ntwo\n")?
        .success()?;
    let addresses = (source.bootstrap(), target.bootstrap());
    let mirror = Running::start(command("mirror", &addresses.0, &addresses.1)?)?;
    mirror.says("orders-0 is caught-up")?;
    target.kill()?;
    fs::remove_dir_all(new.data())?;
    let target = new.start()?;
    check(
        mirror.end(None)?,
        1,
        &["replaced by another host", "start the mirror again, which fills the new host"],
    )?;
    check(run::run(&mut command("mirror --once", &addresses.0, &addresses.1)?, b"")?, 0, &[])?;
    assert_eq!(Client::connect(target.address())?.latest(("orders", 0))?.0, 2);
    Ok(())
}
