//! Tests of the options of a host.

use verbatim_broker::Authorizer;

use super::super::super::values::tests::parsed;
use super::*;

#[test]
fn each_option_is_read_from_the_file_unless_a_flag_is_given() {
    let file = parsed(
        "data = 'd'\nflush = 'never'\nauto-create-topics = true\nconnections-max = 1\n\
         group-initial-rebalance-delay-ms = 0\ngroup-offsets-retention-ms = 2\ngroups-max = 3\n\
         group-members-max = 4\ngroup-session-ms-min = 5\ngroup-session-ms-max = 6\n\
         group-members-bytes-max = 7\ngroup-offsets-bytes-max = 8\ngroup-offset-metadata-bytes-max = 9\n",
    );
    let flags = ServeOptions {
        groups_max: Some(30),
        group_session_ms_max: "60".parse().ok(),
        flush: Some(FlushPolicy::Interval),
        ..ServeOptions::default()
    };
    let config = flags.or(file).config().unwrap();
    assert_eq!((config.flush, config.auto_create_topics), (FlushPolicy::Interval, true));
    assert_eq!(config.group_initial_rebalance_delay, Duration::ZERO);
    assert_eq!(config.group_offsets_retention, Duration::from_millis(2));
    let expected = Limits {
        connections_max: 1,
        groups_max: 30,
        group_members_max: 4,
        group_session_ms_min: 5,
        group_session_ms_max: 60,
        group_members_bytes_max: 7,
        group_offsets_bytes_max: 8,
        group_offset_metadata_bytes_max: 9,
        ..Limits::default()
    };
    assert_eq!(config.limits, expected);
}

#[test]
fn missing_options_have_their_defaults() {
    let config = parsed::<ServeOptions>("data = 'd'").config().unwrap();
    // These values are documented in the help.
    assert_eq!(config.group_initial_rebalance_delay, Duration::from_millis(3_000));
    assert_eq!(config.group_offsets_retention, Duration::from_millis(604_800_000));
    assert_eq!(config.limits, Limits::default());
}

#[test]
fn the_defaults_of_every_release_are_in_effect() {
    let config = |line: &str| {
        format!("{:?}", parsed::<ServeOptions>(&format!("data = 'd'\n{line}")).config().unwrap())
    };
    let releases = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/kept")).unwrap();
    let lists: String = releases
        .filter_map(|one| std::fs::read_to_string(one.unwrap().path().join("flags.txt")).ok())
        .collect();
    let flags = lists.lines().filter_map(|line| line.strip_prefix("verbatim serve --"));
    // Budgets are not a part of this table.
    let flags = flags.filter(|flag| !flag.starts_with("module-"));
    let defaults: Vec<_> =
        flags.filter_map(|flag| Some((flag.split_once('=')?.0, flag.split_once(" default=")?.1))).collect();
    assert!(defaults.len() > 50, "{defaults:?}");
    for (key, value) in defaults {
        let quote = if value.parse::<u64>().is_ok() { "" } else { "'" };
        assert_eq!(config(""), config(&format!("{key} = {quote}{value}{quote}")), "{key}");
    }
}

#[test]
fn listeners_are_a_text_or_a_list() {
    for table in ["listen = 'A://[::1]:1,B://[::1]:2'", "listen = ['A://[::1]:1', 'B://[::1]:2']"] {
        let options: ServeOptions = parsed(&format!("data = 'd'\nadvertise = 'b://host:3'\n{table}"));
        let found = options.config().unwrap().listen.into_iter();
        let found: Vec<_> = found.map(|one| (one.to_string(), one.advertise)).collect();
        let advertised = Some(("host".to_owned(), 3));
        assert_eq!(found, [("A://[::1]:1".to_owned(), None), ("B://[::1]:2".to_owned(), advertised)]);
    }
}

#[test]
fn the_authorizer_is_enabled_explicitly() {
    let parse = |more: &str| parsed::<ServeOptions>(&format!("data = 'd'\n{more}")).config();
    assert_eq!(parse("").unwrap().authorizer, None);
    let config = parse("authorizer = true\nsuper-users = ['User:a', 'User:b']").unwrap();
    let super_users = vec!["User:a".to_owned(), "User:b".to_owned()];
    let expected = Authorizer { super_users, allow_everyone_if_no_acl_found: false };
    assert_eq!(config.authorizer, Some(expected));
    for wrong in [
        "super-users = ['User:a']",
        "allow-everyone-if-no-acl-found = true",
        "authorizer = true\nsuper-users = ['a']",
    ] {
        assert!(parse(wrong).is_err(), "{wrong}");
    }
}
