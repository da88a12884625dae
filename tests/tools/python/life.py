"""life.py SEED WAVES ENDING PLAIN GATEWAY MIGRATE...

Lives the same random life at one plain cluster, and at a gateway whose waves move and return meanwhile. All results must be equal,
except for these:

- The ids of brokers and topics are not compared, and neither are the topics and groups of Kafka and Verbatim.
- The offsets of the table are not compared, because each cluster cleans it at its own pace.
- A description may need a moment to show a change, as it does at any cluster with several brokers.
- A move changes leaders and coordinators, after which librdkafka does not repeat a deletion. So new clients delete records and groups.
- librdkafka never reaches a group's coordinator again that it has cached before that broker's restart, also without a gateway. So new
  clients reset groups, and billing is deployed again after a restart.
- A broker that restarts can give a topic the configs of a deleted one with the same name, and so disagree with the others. So a topic
  that is created again gets its own retention.
- While no wave is away, gateways leave the new cluster alone. So no topic is deleted and no user is changed in that time.
- A fail-over loses the records that it names, and groups may then read records twice.

The ending is `last-wave`, `lose-old` or `lose-new`.
"""

import faulthandler
import itertools
import os
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from company import APPLICATIONS, JOBS, PATIENCE, PROTOCOLS, TABLE, Company, pod, until
from confluent_kafka import KafkaException
from operations import Operations

SEED, WAVES, ENDING, PLAIN, GATEWAY, *MIGRATE = sys.argv[1:]


class Life:
    def __init__(self):
        self.random, self.numbers = random.Random(SEED), itertools.count(1)
        self.companies = [Company(PLAIN, replicas=1), Company(GATEWAY, replicas=2)]
        self.pool = ThreadPoolExecutor(2)
        self.operations = Operations(MIGRATE)
        self.keys = []
        self.added = set()
        self.topics, self.billing_pods, self.moved, self.kept_records = {}, ["billing"], set(), 0
        self.user, self.values = None, map(str, itertools.count())

    def at_both(self, action, *arguments):
        def at(company):
            try:
                return getattr(company, action)(*arguments)
            except KafkaException as error:
                return error.args[0].name()

        # Shows where a client is stuck.
        faulthandler.dump_traceback_later(PATIENCE / 2)
        both = list(self.pool.map(at, self.companies))
        faulthandler.cancel_dump_traceback_later()
        return both

    def do(self, action, *arguments):
        plain, migrated = self.at_both(action, *arguments)
        print(time.strftime("%T"), action, *arguments, str(plain)[:80], flush=True)
        assert plain == migrated, f"{migrated} instead of {plain}"
        assert not isinstance(plain, str), plain

    def compare(self):
        def are_equal(both):
            return both[0] == both[1] and "ends" in both[0]

        return until("the descriptions", lambda: self.at_both("describe", self.topics), are_equal)[0]

    def topic(self, prefix=""):
        own = [name for name in self.topics if name.startswith(prefix) and name != "kept-invoices"]
        return self.random.choice(own)

    def create(self, topic=None, creator=None):
        topic = topic or f"{self.random.choice(['kept', 'scratch'])}-{next(self.numbers)}"
        self.topics[topic] = self.random.randint(1, 3)
        self.do("create", creator or self.random.choice(["tools", *APPLICATIONS]), topic, self.topics[topic])

    def create_again(self):
        topic = self.topic("scratch")
        self.do("delete", topic)
        del self.topics[topic]
        self.compare()
        self.create(topic)
        self.compare()
        self.do("configure", topic, str(10**9))

    def grow(self):
        topic = self.topic()
        self.added.add((topic, self.topics[topic]))
        self.topics[topic] += 1
        self.do("grow", topic, self.topics[topic])

    def empty(self):
        self.do("empty", self.topic("scratch"))

    def expire(self):
        topic = self.topic("scratch")
        self.do("expire", topic, self.topics[topic])

    def add_keys(self):
        added = [f"key{next(self.numbers)}" for _ in range(3)]
        self.keys += added
        self.do("put", [(key, next(self.values)) for key in added])

    def erase_keys(self):
        """Deletes keys that any copy may have, and lets their tombstones expire."""
        self.do("put", [(key, None) for key in self.keys[:2]])
        del self.keys[:2]
        self.do("forget_tombstones")
        self.add_keys()

    def toggle_mirror(self):
        self.operations.toggle_mirror()

    def restart_broker(self):
        """The topics of tools belong to the old cluster, so they can be created while the new one lacks a broker."""
        cluster = self.random.choice(["old", "new"])
        # A coordinator that moves before it has completed a transaction writes the marker twice.
        self.compare()
        with self.operations.without_broker(cluster):
            if cluster == "new":
                self.create(creator="tools")
                time.sleep(2)
        self.deploy_billing()

    def configure(self):
        self.do("configure", self.topic(), str(10**9 + next(self.numbers)))

    def delete_group(self):
        group = self.random.choice(JOBS)
        if self.compare()[group]:
            self.do("delete_group", group)

    def replace_user(self):
        old, self.user = self.user, f"user{next(self.numbers)}"
        self.do("replace_user", old, self.user)

    def deploy_billing(self):
        self.billing_pods.append(pod())
        self.do("deploy_billing", self.billing_pods[-1])
        self.transact()

    def write(self, writer=None):
        writer = writer or self.random.choice([*APPLICATIONS, pod()])
        if writer in APPLICATIONS:
            partitions = {(self.topic("kept"), 0) for _ in range(3)}
        else:
            partitions = {
                (topic, count - 1) for topic, count in self.topics.items() if topic != "kept-invoices"
            }
        self.kept_records += sum(topic.startswith("kept") for topic, _ in partitions)
        self.do("write", writer, sorted(partitions), next(self.values))

    def transact(self):
        commits = self.random.random() < 0.7
        self.kept_records += commits
        self.do("transact", next(self.values), commits)

    def run_job(self, group=None):
        topic = self.topic()
        self.do("run_job", group or self.random.choice(JOBS), topic, self.topics[topic])

    def reset(self):
        self.do("reset", self.random.choice(JOBS), self.topic())

    def work(self):
        self.random.choice([self.write, self.write, self.transact, self.run_job, self.reset])()

    def migrate(self, *options):
        """Works while the command runs. That work has its own seed, because its amount varies."""
        print("migrate", *options, flush=True)
        story, self.random = self.random, random.Random(self.random.random())
        self.operations.migrate(options, meanwhile=self.work)
        self.random = story
        self.compare()

    def move(self):
        groups = [f"group:{name}" for name in JOBS + [f"lake-{protocol}" for protocol in PROTOCOLS]]
        topics = [f"topic:{name}" for name in [TABLE, *self.topics] if name != "kept-invoices"]
        staying = sorted({*groups, *topics, *APPLICATIONS, "billing"} - self.moved)
        is_return = len(staying) < 4 or bool(self.moved) and self.random.random() < 0.4
        pool = sorted(self.moved) if is_return else staying
        chosen = set(self.random.sample(pool, min(len(pool), self.random.randint(2, 4))))
        if f"topic:{TABLE}" in pool and self.random.random() < 0.7:
            chosen.add(f"topic:{TABLE}")
        self.moved ^= chosen
        if is_return and chosen & {"billing", *APPLICATIONS}:
            # Further topics may return with them.
            self.moved.clear()
        if "billing" in chosen:
            chosen.update(f"application:{name}" for name in self.billing_pods)
        self.migrate(*["--back"] * is_return, "--wave", ",".join(sorted(chosen)))

    def run(self):
        for topic in ["kept-orders", "kept-letters", "kept-invoices", "scratch-notes"]:
            self.create(topic)
        self.do("create", "tools", TABLE, 1)
        until("the coordinators", lambda: self.at_both("await_coordinators"), lambda errors: not any(errors))
        self.compare()
        self.do("start_lakes")
        self.do("deploy_billing", "billing")
        self.transact()
        for writer, group in zip(APPLICATIONS, JOBS):
            self.write(writer)
            self.write(pod())
            self.run_job(group)
        self.add_keys()
        self.compare_lakes()
        self.toggle_mirror()
        always = [self.create, self.grow, self.empty, self.configure, self.delete_group, self.deploy_billing]
        always += [self.erase_keys, self.expire]
        for _ in range(int(WAVES)):
            self.move()
            changes = always + [self.create_again, self.replace_user] * bool(self.moved)
            changes.append(self.random.choice([self.toggle_mirror, self.restart_broker]))
            for change in self.random.sample(changes, len(changes)):
                change()
                self.compare()
                self.work()
        if ENDING == "last-wave":
            self.migrate()
            self.compare_lakes()
        else:
            self.fail_over(ENDING.removeprefix("lose-"))

    def fail_over(self, cluster):
        """Afterwards only the named records are missing, and each application can run."""
        self.migrate("--wave", "topic:kept-letters,group:lake-classic")
        self.write(pod())
        self.compare_lakes()
        lost = self.operations.fail_over(cluster)
        plain, migrated = self.companies
        for topic, partitions in self.topics.items():
            if topic.startswith("kept"):
                left = [
                    one
                    for one in plain.read(topic, partitions)
                    if one[1] not in lost.get((topic, one[0]), [])
                ]
                found = migrated.read(topic, partitions)
                assert found == left, f"{topic} has {found} instead of {left}"
        value = next(self.values)
        everywhere = [(topic, index) for topic in self.topics for index in range(self.topics[topic])]
        # A running producer learns of added partitions only after five minutes, also at a plain cluster.
        known = [place for place in everywhere if place not in self.added]
        for writer in [*APPLICATIONS, pod()]:
            offsets = migrated.write(writer, known if writer in APPLICATIONS else everywhere, value)
            assert all(isinstance(offset, int) for offset in offsets.values()), offsets
        migrated.deploy_billing("billing")
        migrated.transact(value, True)
        for group in JOBS:
            read = migrated.run_job(group, "kept-invoices", self.topics["kept-invoices"])
            assert value.encode() in [one[-1] for one in read], f"{group} has read only {read}"
        kept = {place for place in everywhere if place[0].startswith("kept")}
        until(
            "the lakes",
            lambda: [
                {one[:2] for one in lake if one[-1] == value.encode()} for lake in migrated.lake_records()
            ],
            lambda lakes: all(places == kept for places in lakes),
        )

    def compare_lakes(self):
        def is_complete(both):
            return all(len(records) >= self.kept_records for lakes in both for records in lakes)

        plain, migrated = until("the lakes", lambda: self.at_both("lake_records"), is_complete)
        assert plain == migrated, f"{migrated} instead of {plain}"


life = Life()
life.run()
life.operations.stop_mirror()
# Ends without closing the retired clients.
os._exit(0)
