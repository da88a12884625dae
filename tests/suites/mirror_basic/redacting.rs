//! Copies that a module may rewrite: a mirror can continue them after a restart, and creates topics with the required
//! configs.

use anyhow::Context;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_mirror::mirror::MirrorConfig;
use verbatim_mirror::mirror::state::State;
use verbatim_tests::exact::{TIMESTAMP_MS, order};
use verbatim_tests::host::Home;

use super::copies::own_settings;
use super::pair::{EXACT, Pair, Running, Step, alter, once, only, produce, states, write};

const REWRITE: &str = "produce.at.offset.rewrite";

/// Creates a source with two records in its last batch, and a copy in which `left` replaces that batch.
fn copied(pair: &Pair, topic: &str, rewrite: &str, left: NewRecord<'_>) -> anyhow::Result<()> {
    let step = Step { at: (0, -1), batches: &[(0, 1, &["a", "b"])], epoch: 1, end: 2, ..Step::default() };
    pair.source.create_topic(topic, 1, EXACT)?;
    write(&pair.source, (topic, 0), &step)?;
    pair.copy.create_topic(topic, 1, &[EXACT, &[(REWRITE, rewrite)]].concat())?;
    let left =
        BatchBuilder::new(0).leader_epoch(1).last_offset_delta(1).base_timestamp(TIMESTAMP_MS).record(left);
    let left = left.build().map_err(|error| anyhow::anyhow!("{error}"))?;
    let response = pair.copy.produce((topic, 0), Some(&order((0, -1), (0, 2), 1)), &left)?;
    anyhow::ensure!(response.error_code == 0, "{response:?}");
    let more = Step { at: (2, 1), batches: &[(2, 1, &["c"])], epoch: 1, end: 3, ..Step::default() };
    write(&pair.source, (topic, 0), &more)
}

#[test]
fn a_rewritten_copy_is_continued_and_any_other_difference_stops_it() -> anyhow::Result<()> {
    let pair = Pair::new()?;
    let masked = |timestamp| NewRecord::new(1, timestamp).key(b"k1").value(b"***");
    copied(&pair, "allowed", "allow", masked(TIMESTAMP_MS + 1))?;
    copied(&pair, "moved", "allow", masked(TIMESTAMP_MS + 2))?;
    copied(&pair, "refused", "refuse", masked(TIMESTAMP_MS + 1))?;
    let snapshot = pair.once(&["allowed", "moved", "refused"])?;
    let expected =
        [("allowed", 0, State::CaughtUp), ("moved", 0, State::Diverged), ("refused", 0, State::Diverged)];
    assert_eq!(states(&snapshot), expected, "{snapshot:#?}");
    assert_eq!(pair.copy.fetch_all(("allowed", 0), 2)?, pair.source.fetch_all(("allowed", 0), 2)?);
    let reasons: Vec<&str> = snapshot.partitions.iter().filter_map(|one| one.reason.as_deref()).collect();
    assert!(
        reasons.iter().any(|reason| reason.contains("timestamp, which no module may change")),
        "{reasons:?}"
    );
    pair.stop()
}

#[test]
fn topics_are_created_with_the_configured_properties_and_existing_ones_are_not_changed() -> anyhow::Result<()>
{
    let pair = Pair::new()?;
    for topic in ["fresh", "there", "refusing"] {
        pair.source.create_topic(topic, 1, &[("segment.ms", "888"), ("retention.ms", "777")])?;
    }
    pair.copy.create_topic("there", 1, &[EXACT, &[(REWRITE, "allow"), ("segment.ms", "666")]].concat())?;
    pair.copy.create_topic("refusing", 1, EXACT)?;
    let config = || -> anyhow::Result<MirrorConfig> {
        let mut config = pair.config(&["fresh", "there", "refusing"])?;
        config.target_config.set(REWRITE, "allow")?;
        config.target_config.set("segment.ms", "999")?;
        Ok(config)
    };
    // The second run has the same result.
    for _ in 0..2 {
        let snapshot = once(config()?)?;
        let expected =
            [("fresh", 0, State::CaughtUp), ("refusing", 0, State::Failed), ("there", 0, State::CaughtUp)];
        assert_eq!(states(&snapshot), expected, "{snapshot:#?}");
        let refusing = snapshot.partitions.iter().find(|one| one.topic == "refusing").context("no status")?;
        let reason = refusing.reason.as_deref().unwrap_or_default();
        assert!(reason.contains("produce.at.offset.rewrite=refuse, expected allow"), "{reason}");
        let remedy = refusing.remedy.as_deref().unwrap_or_default();
        assert!(remedy.contains("--target-config"), "{remedy}");
        let notes: Vec<_> =
            snapshot.notes.iter().filter(|note| note.text.contains("is not changed")).collect();
        assert!(matches!(notes[..], [note] if note.topic == "there" && note.text.contains("segment.ms=666")));
        for (topic, segment_ms) in [("fresh", "999"), ("there", "666")] {
            let own = own_settings(&pair, topic)?;
            for (name, value) in [(REWRITE, "allow"), ("segment.ms", segment_ms), ("retention.ms", "777")] {
                assert!(own.contains(&(name.to_owned(), value.to_owned())), "{topic}: {own:?}");
            }
        }
    }
    pair.stop()
}

/// The rule may be missing because the mirror was restarted with more configs, or because it was removed while the
/// mirror was running.
#[test]
fn nothing_is_copied_to_a_topic_without_the_configured_rule() -> anyhow::Result<()> {
    const RULE: &str = "redact.drop.headers";
    let pair = Pair::of(Home::new()?, Home::new()?.arguments(&["--module", "redact=bundled:redact"]))?;
    pair.source.create_topic("cards", 1, &[])?;
    produce(&pair.source, ("cards", 0), 1)?;
    let config = |headers: Option<&str>| -> anyhow::Result<MirrorConfig> {
        let mut config = pair.config(&["cards"])?;
        config.target_config.set(REWRITE, "allow")?;
        if let Some(headers) = headers {
            config.target_config.set("produce.module", "redact")?;
            config.target_config.set(RULE, headers)?;
        }
        Ok(config)
    };
    let refused = |headers, has: &str| -> anyhow::Result<()> {
        let snapshot = once(config(Some(headers))?)?;
        let status = only(&snapshot)?;
        assert_eq!((status.state, status.end), (State::Failed, 0), "{status:#?}");
        let reason = status.reason.as_deref().unwrap_or_default();
        assert!(reason.contains(has) && reason.contains("expected"), "{reason}");
        assert!(
            status.remedy.as_deref().is_some_and(|reason| reason.contains("--target-config")),
            "{status:#?}"
        );
        Ok(())
    };
    assert_eq!(states(&once(config(None)?)?), [("cards", 0, State::CaughtUp)]);
    produce(&pair.source, ("cards", 0), 1)?;
    refused("card", "has produce.module=exact-mirroring")?;
    alter(&pair.copy, "cards", ("produce.module", Some("redact")), false)?;
    refused("card", "does not set redact.drop.headers")?;
    alter(&pair.copy, "cards", (RULE, Some("card")), false)?;
    refused("card,name", "has redact.drop.headers=card, expected redact.drop.headers=card,name")?;
    assert_eq!(pair.copy.latest(("cards", 0))?.0, 3, "nothing was copied meanwhile");

    let mirror = Running::start(config(Some("card"))?)?;
    mirror.until_end(("cards", 0), 6)?;
    alter(&pair.copy, "cards", (RULE, None), false)?;
    mirror.until_state(("cards", 0), State::Failed)?;
    mirror.stop();
    pair.stop()
}

#[test]
fn properties_that_the_target_refuses_stop_the_topic_with_a_remedy() -> anyhow::Result<()> {
    let pair = Pair::new()?;
    pair.source.create_topic("odd", 1, &[])?;
    let mut config = pair.config(&["odd"])?;
    config.target_config.set(REWRITE, "maybe")?;
    let snapshot = once(config)?;
    let status = only(&snapshot)?;
    assert_eq!(status.state, State::TargetNotExact, "{status:#?}");
    let reason = status.reason.as_deref();
    let remedy = status.remedy.as_deref();
    assert!(reason.is_some_and(|reason| reason.contains(REWRITE) && reason.contains("maybe")), "{reason:?}");
    assert!(remedy.is_some_and(|reason| reason.contains("--target-config")), "{remedy:?}");
    pair.stop()
}
