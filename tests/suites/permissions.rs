//! Random ACLs migrate between closed and open clusters. Both brokers get the same questions, and the plan must have named each
//! different answer.

#![expect(clippy::indexing_slicing, reason = "a missing field of JSON is null")]

mod acls;
mod questions;
mod unlike;

use self::acls::{NAMES, replace_all};
use self::questions::{Answers, Question, USERS, ask};
use anyhow::{Context as _, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::process::{Command, Stdio};
use verbatim_fakes::Random;
use verbatim_tests::kafka::target::{Target, User};
use verbatim_tests::kafka::{QUIET, STEADY};
use verbatim_tests::migration::{Migrating, PATIENCE};
use verbatim_tests::run::{self, Killed};
use verbatim_tests::{announce, programs, soak, tools, wait_for};

/// A topic of the target's other users, which a prefix and `*` would cover.
const FOREIGN: &str = "ab-foreign";

struct Round<'a> {
    source: &'a Target,
    target: &'a Target,
    has_foreign_topic: bool,
    are_closed: bool,
}

#[test]
fn the_plan_names_each_different_answer() -> anyhow::Result<()> {
    let random = &mut Random::announced("permissions");
    let users = logins();
    let start = |own: &[&str]| Target::start(1, &[STEADY, &[QUIET, &users], own].concat(), None);
    let (Some(closed), Some(other), Some(open)) = (
        &start(&[])?,
        &start(&["cluster.id=dGhlLW5ldy1jbHVzdGVyIQ"])?,
        &start(&["cluster.id=YW4tb3Blbi1jbHVzdGVyIQ", "allow.everyone.if.no.acl.found=true"])?,
    ) else {
        return Ok(());
    };
    for cluster in [closed, other, open] {
        cluster.run("commit first ready 0 0\nforget first\ndelete ready")?;
    }
    own_permissions_are_granted(&Round {
        source: closed,
        target: other,
        has_foreign_topic: false,
        are_closed: true,
    })?;
    let kinds = [
        (closed, other, false, true),
        (closed, other, true, true),
        (closed, open, false, false),
        (open, other, false, false),
    ];
    for (number, (source, target, has_foreign_topic, are_closed)) in
        (0..if soak() { 40 } else { 4 }).zip(kinds.into_iter().cycle())
    {
        Round { source, target, has_foreign_topic, are_closed }
            .run(random)
            .with_context(|| format!("round {number}"))?;
    }
    Ok(())
}

/// Returns the setting with which a broker knows all users.
fn logins() -> String {
    let users = String::from_iter(USERS.iter().chain(&["admin"]).map(|user| format!(" user_{user}=secret")));
    format!(
        "listener.name.users.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required{users};"
    )
}

/// Runs the commands that a plan prints for a user without any permission at the target.
fn own_permissions_are_granted(round: &Round<'_>) -> anyhow::Result<()> {
    round.source.run("create own 1 1\nwrite own 0 3\ncommit own own 0 1")?;
    replace_all(round.target, Vec::new())?;
    let commands = round.migrate(User::Fixed, "--dry-run", 1)?["own_permission_commands"].take();
    run_commands(round.target, &commands)?;
    round.migrate(User::Fixed, "--dry-run", 0).with_context(|| commands.to_string())?;
    others_keep_their_names(round)?;
    revocations_follow(round)?;
    round.target.run("delete own")?;
    round.source.run("forget own\ndelete own").map(drop)
}

/// Checks a target at which another team has an ACL, but no topic that the migration sees.
fn others_keep_their_names(round: &Round<'_>) -> anyhow::Result<()> {
    [round.source, round.target].iter().try_for_each(|cluster| replace_all(cluster, Vec::new()))?;
    round.source.run("acl ALLOW limited READ TOPIC *")?;
    round.target.run("acl ALLOW stranger ALL TOPIC payroll+")?;
    let plan = round.migrate(User::Admin, "--dry-run", 0)?;
    let changes = plan["changes"].to_string();
    let commands = plan["permission_commands"].to_string();
    ensure!(
        changes.contains("on topic own") && !changes.contains("on topic *") && !commands.contains("payroll"),
        "{plan:#}"
    );
    replace_all(round.target, Vec::new())
}

/// Revokes permissions for names that do not exist while a mirror runs.
fn revocations_follow(Round { source, target, .. }: &Round<'_>) -> anyhow::Result<()> {
    source.run("acl ALLOW fixed READ TOPIC future\nacl ALLOW stranger READ TOPIC fut+")?;
    let mut mirror = target.mirror(User::Admin, &source.kafka.bootstrap(), "--topics .* --acls")?;
    let mut mirror = Killed(mirror.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?);
    let agree = || {
        wait_for("equal answers", PATIENCE, || {
            Ok((ask(source, &["future"])? == ask(target, &["future"])?).then_some(()))
        })
    };
    agree()?;
    replace_all(source, Vec::new())?;
    agree()?;
    kill_process(Pid::from_child(&mirror.0), Signal::TERM)?;
    run::wait(&mut mirror.0, PATIENCE).map(drop)
}

impl Round<'_> {
    fn run(&self, random: &mut Random) -> anyhow::Result<()> {
        let Self { source, target, has_foreign_topic, are_closed } = *self;
        let [one, two, ..] = NAMES;
        source
            .run(&format!("create {one} 1 1\ncreate {two} 1 1\nwrite {one} 0 3\ncommit {two} {one} 0 1"))?;
        has_foreign_topic.then(|| target.run(&format!("create {FOREIGN} 1 1"))).transpose()?;
        // An open cluster differs only where it has no ACL.
        replace_all(source, acls::generate(random, if are_closed { 40 } else { 8 }))?;
        replace_all(target, acls::generate(random, if has_foreign_topic { 10 } else { 0 }))?;
        let of_others = ask(target, &[FOREIGN])?;
        let plan = self.migrate(User::Admin, "--yes", 0)?;
        self.check(&plan)?;
        if has_foreign_topic {
            let gained = changes(&of_others, ask(target, &[FOREIGN])?);
            ensure!(
                gained.iter().all(|(question, is_gained)| question.resource != "topic" || !is_gained),
                "{gained:?}"
            );
            target.run(&format!("delete {FOREIGN}"))?;
        } else if are_closed {
            let named = plan["permissions"].as_array().context("no list")?;
            ensure!(
                named.iter().all(|one| one["resource"] == "cluster" && one["is_gained"] == false),
                "{plan:#}"
            );
        }
        are_closed.then(|| self.repair()).transpose()?;
        [source, target].iter().try_for_each(|cluster| {
            cluster.run(&format!("forget {two}\ndelete {one}\ndelete {two}")).map(drop)
        })
    }

    /// Follows the commands of the plans until one has none. Only the names of the target's other users may still differ.
    fn repair(&self) -> anyhow::Result<()> {
        let plan = wait_for("plan without commands", PATIENCE, || {
            let plan = self.migrate(User::Admin, "--dry-run", 0)?;
            run_commands(self.target, &plan["permission_commands"])?;
            Ok(plan["permission_commands"].get(0).is_none().then_some(plan))
        })?;
        ensure!(self.has_foreign_topic || plan["permissions"].get(0).is_none(), "{plan:#}");
        self.check(&plan).context("after the repair")
    }

    fn check(&self, plan: &Value) -> anyhow::Result<()> {
        let different = self.different()?;
        let named = plan["permissions"].as_array().context("no list")?;
        announce(&format!("permissions: {} different answers", different.len()));
        for (question, is_gained) in &different {
            ensure!(
                named.iter().any(|one| question.is_named(*is_gained, one)),
                "{question:?} is now {is_gained}: {plan:#}"
            );
        }
        Ok(())
    }

    fn different(&self) -> anyhow::Result<Vec<(Question, bool)>> {
        let names = [&NAMES[..], &["a-new", "ab-new", "abc-new", "b-new", "new"]].concat();
        Ok(changes(&ask(self.source, &names)?, ask(self.target, &names)?))
    }

    /// Returns the plan.
    fn migrate(&self, user: User, option: &str, code: i32) -> anyhow::Result<Value> {
        let mut command = Command::new(programs::verbatim()?);
        command.args(["migrate", "--direct", "--acls", "--topics", ".*", "--groups", ".*", option]);
        command.args(["--source", &self.source.kafka.bootstrap(), "--target", self.target.bootstrap()]);
        command.arg("--command-config").arg(self.target.properties(user));
        Migrating::start(command)?.end(code)?.last("migration-plan").cloned()
    }
}

fn changes(before: &Answers, after: Answers) -> Vec<(Question, bool)> {
    after.into_iter().filter(|(question, now)| before.get(question).is_some_and(|then| then != now)).collect()
}

fn run_commands(cluster: &Target, commands: &Value) -> anyhow::Result<()> {
    let tool = tools::find("kafka-acls")?.context("no kafka-acls")?;
    let login = cluster.properties(User::Admin);
    for command in commands.as_array().into_iter().flatten().filter_map(Value::as_str) {
        let line = command.replace('\'', "").replace("admin.properties", &login.to_string_lossy());
        tool.succeed(&Vec::from_iter(line.split(' ').skip(1)))?;
    }
    acls::await_changes(cluster)
}
