"""company.py SEED WAVES PLAIN GATEWAY MIGRATE...

Lives the same random life at one plain cluster, and at a gateway whose waves move and return meanwhile. All results must be equal,
except for these:

- The ids of brokers and topics are not compared, and neither are the topics and groups of Kafka and Verbatim.
- A description may need a moment to show a change, as it does at any cluster with several brokers.
- A move changes leaders and coordinators, after which librdkafka does not repeat a deletion. So new clients delete records and groups.
- While no wave is away, gateways leave the new cluster alone. So no topic is deleted and no user is changed in that time.
"""

import itertools
import random
import subprocess
import sys
import tempfile
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import (
    OFFSET_END,
    Consumer,
    ConsumerGroupTopicPartitions,
    KafkaError,
    KafkaException,
    Producer,
    TopicCollection,
    TopicPartition,
    admin,
)

SEED, WAVES, PLAIN, GATEWAY, *MIGRATE = sys.argv[1:]
PATIENCE = 90
APPLICATIONS = ["shop", "mail"]
JOBS = ["report", "audit"]
PROTOCOLS = ["classic", "consumer"]


def results(futures):
    return [future.result(PATIENCE) for future in futures.values()]


def until(what, look, holds):
    end = time.monotonic() + PATIENCE
    while not holds(seen := look()):
        assert time.monotonic() < end, f"{what}: {seen}"
        time.sleep(0.1)
    return seen


def pod():
    return "pod" + uuid.uuid4().hex


def permission(principal):
    return "group", "guests", "literal", principal, "*", "read", "allow"


class Lake(threading.Thread):
    """Reads all topics that are never emptied or deleted, by a pattern."""

    def __init__(self, settings):
        super().__init__(daemon=True)
        self.settings, self.records = settings, []
        self.start()

    def run(self):
        consumer = Consumer(self.settings)
        consumer.subscribe(["^kept-.*"])
        while True:
            if (one := consumer.poll(1)) is not None:
                self.records.append((one.topic(), one.partition(), one.offset(), one.value()))


class Company:
    """The clients at one address."""

    def __init__(self, address):
        self.common = {"bootstrap.servers": address, "log_level": 2}
        self.admins = {name: admin.AdminClient(self.settings(name)) for name in ["tools", *APPLICATIONS]}
        self.tools, self.producers, self.billing, self.lakes = self.admins["tools"], {}, None, []

    def settings(self, client_id, **others):
        return {
            **self.common,
            "client.id": client_id,
            **{name.replace("_", "."): value for name, value in others.items()},
        }

    def await_coordinators(self):
        """librdkafka's admin client crashes if a new cluster answers OffsetFetch with NOT_COORDINATOR."""
        for group in ["billing", *JOBS]:
            consumer = Consumer(self.settings("monitor", group_id=group))
            consumer.committed([TopicPartition("kept-orders", 0)], PATIENCE)
            consumer.close()

    def start_lakes(self):
        for protocol in PROTOCOLS:
            name = f"lake-{protocol}"
            own = {"group_id": name, "group_protocol": protocol, "auto_offset_reset": "earliest"}
            self.lakes.append(Lake(self.settings(name, topic_metadata_refresh_interval_ms=3000, **own)))

    def create(self, creator, topic, partitions):
        results(self.admins[creator].create_topics([admin.NewTopic(topic, partitions)]))

    def grow(self, topic, partitions):
        results(self.tools.create_partitions([admin.NewPartitions(topic, partitions)]))

    def delete(self, topic):
        results(self.tools.delete_topics([topic]))

    def empty(self, topic):
        tools = admin.AdminClient(self.settings("tools"))
        return results(tools.delete_records([TopicPartition(topic, 0, OFFSET_END)]))[0].low_watermark

    def configure(self, topic, value):
        entry = admin.ConfigEntry("retention.ms", value, incremental_operation=admin.AlterConfigOpType.SET)
        resource = admin.ConfigResource("topic", topic, incremental_configs=[entry])
        results(self.tools.incremental_alter_configs([resource]))

    def write(self, application, partitions, value):
        """Only the applications keep their producers. Any other name is a new pod."""
        producer = self.producers.get(application)
        if producer is None:
            producer = Producer(self.settings(application, enable_idempotence=True))
        if application in APPLICATIONS:
            self.producers[application] = producer
        return self.send(producer, partitions, value)

    def send(self, producer, partitions, value):
        offsets = {}

        def note(error, record):
            offsets[record.topic(), record.partition()] = error.name() if error else record.offset()

        for topic, index in partitions:
            producer.produce(topic, value, partition=index, on_delivery=note)
        assert producer.flush(PATIENCE) == 0
        return offsets

    def deploy_billing(self, client_id):
        self.billing = Producer(self.settings(client_id, transactional_id=f"billing-{uuid.uuid4()}"))
        self.billing.init_transactions(PATIENCE)

    def transact(self, value, commits):
        reader = Consumer(self.settings("billing", group_id="billing"))
        self.billing.begin_transaction()
        offsets = self.send(self.billing, [("kept-invoices", 0)], value)
        position = [TopicPartition("kept-orders", 0, int(value) % 2)]
        self.billing.send_offsets_to_transaction(position, reader.consumer_group_metadata(), PATIENCE)
        (self.billing.commit_transaction if commits else self.billing.abort_transaction)(PATIENCE)
        reader.close()
        return offsets

    def run_job(self, group, topic, partitions):
        """Reads from its commits to the end, in a new pod."""
        own = {"auto_offset_reset": "earliest", "enable_partition_eof": True, "enable_auto_commit": False}
        consumer = Consumer(self.settings(pod(), group_id=group, fetch_wait_max_ms=20, **own))
        consumer.assign([TopicPartition(topic, index) for index in range(partitions)])
        records, ends = [], {}
        while len(ends) < partitions:
            one = consumer.poll(PATIENCE)
            if one.error():
                assert one.error().code() == KafkaError._PARTITION_EOF, one.error()
                ends[one.partition()] = one.offset()
            else:
                records.append((one.partition(), one.offset(), one.value()))
        offsets = [TopicPartition(topic, index, end) for index, end in ends.items()]
        assert not any(one.error for one in consumer.commit(offsets=offsets, asynchronous=False))
        consumer.close()
        return sorted(records)

    def reset(self, group, topic):
        offsets = ConsumerGroupTopicPartitions(group, [TopicPartition(topic, 0, 0)])
        return results(self.tools.alter_consumer_group_offsets([offsets]))[0].topic_partitions[0].error

    def delete_group(self, group):
        tools = admin.AdminClient(self.settings("tools"))
        results(tools.delete_consumer_groups([group]))

    def replace_user(self, old, new):
        mechanism = admin.ScramMechanism.SCRAM_SHA_256
        changes = [admin.UserScramCredentialUpsertion(new, admin.ScramCredentialInfo(mechanism, 4096), b"x")]
        results(self.tools.create_acls([admin.AclBinding(*permission(f"User:{new}"))]))
        if old:
            changes.append(admin.UserScramCredentialDeletion(old, mechanism))
            results(self.tools.delete_acls([admin.AclBindingFilter(*permission(f"User:{old}"))]))
        results(self.tools.alter_user_scram_credentials(changes))

    def describe(self, topics):
        """Returns what a lag monitor and a console show."""
        tools = admin.AdminClient(self.settings("monitor"))
        listed = tools.list_topics(timeout=PATIENCE).topics
        shown = {"topics": {name: len(one.partitions) for name, one in listed.items() if name[0] != "_"}}
        if shown["topics"] != topics:
            return shown
        described = results(tools.describe_topics(TopicCollection(list(topics))))
        shown["described"] = [(one.name, len(one.partitions)) for one in described]
        configs = results(tools.describe_configs([admin.ConfigResource("topic", name) for name in topics]))
        shown["configs"] = [(one["retention.ms"].value, one["cleanup.policy"].value) for one in configs]
        for name, at in [("starts", admin.OffsetSpec.earliest()), ("ends", admin.OffsetSpec.latest())]:
            asked = {TopicPartition(topic, index): at for topic in topics for index in range(topics[topic])}
            shown[name] = [one.offset for one in results(tools.list_offsets(asked))]
        acls = tools.describe_acls(admin.AclBindingFilter(*permission(None))).result(PATIENCE)
        shown["acls"] = sorted(one.principal for one in acls)
        shown["users"] = sorted(tools.describe_user_scram_credentials().result(PATIENCE))
        groups = [one.group_id for one in tools.list_consumer_groups().result(PATIENCE).valid]
        for group in ["billing", *JOBS]:
            [found] = results(tools.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)]))
            commits = sorted((one.topic, one.partition, one.offset) for one in found.topic_partitions)
            # Kafka removes a group without commits at a time of its own choosing.
            shown[group] = commits and (commits, group in groups)
        return shown

    def lake_records(self):
        return [sorted(lake.records, key=lambda record: record[:2]) for lake in self.lakes]


class Life:
    def __init__(self):
        self.random, self.numbers = random.Random(SEED), itertools.count(1)
        self.companies, self.pool = [Company(PLAIN), Company(GATEWAY)], ThreadPoolExecutor(2)
        self.topics, self.billing_pods, self.moved, self.kept_records = {}, ["billing"], set(), 0
        self.user, self.values = None, map(str, itertools.count())

    def at_both(self, action, *arguments):
        def at(company):
            try:
                return getattr(company, action)(*arguments)
            except KafkaException as error:
                return error.args[0].name()

        return list(self.pool.map(at, self.companies))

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

    def create(self, topic=None):
        topic = topic or f"{self.random.choice(['kept', 'scratch'])}-{next(self.numbers)}"
        self.topics[topic] = self.random.randint(1, 3)
        self.do("create", self.random.choice(["tools", *APPLICATIONS]), topic, self.topics[topic])

    def create_again(self):
        topic = self.topic("scratch")
        self.do("delete", topic)
        del self.topics[topic]
        self.compare()
        self.create(topic)

    def grow(self):
        topic = self.topic()
        self.topics[topic] += 1
        self.do("grow", topic, self.topics[topic])

    def empty(self):
        self.do("empty", self.topic("scratch"))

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
        with tempfile.TemporaryFile("w+") as output:
            # A topic may have been emptied since it left the cluster to which it moves.
            arguments = [*MIGRATE, "--yes", "--on-data-lost", "skip", *options]
            command = subprocess.Popen(arguments, stdout=output, stderr=output)
            try:
                while command.poll() is None:
                    self.work()
                    time.sleep(0.1)
            finally:
                command.kill()
                output.seek(0)
                print(output.read(), flush=True)
        assert command.returncode == 0
        self.random = story
        self.compare()

    def move(self):
        groups = [f"group:{name}" for name in JOBS + [f"lake-{protocol}" for protocol in PROTOCOLS]]
        topics = [f"topic:{name}" for name in self.topics if name != "kept-invoices"]
        staying = sorted({*groups, *topics, *APPLICATIONS, "billing"} - self.moved)
        is_return = len(staying) < 4 or bool(self.moved) and self.random.random() < 0.4
        pool = sorted(self.moved) if is_return else staying
        chosen = set(self.random.sample(pool, min(len(pool), self.random.randint(2, 4))))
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
        until("the coordinators", lambda: self.at_both("await_coordinators"), lambda errors: not any(errors))
        self.compare()
        self.do("start_lakes")
        self.do("deploy_billing", "billing")
        self.transact()
        for writer, group in zip(APPLICATIONS, JOBS):
            self.write(writer)
            self.write(pod())
            self.run_job(group)
        self.compare_lakes()
        always = [self.create, self.grow, self.empty, self.configure, self.delete_group, self.deploy_billing]
        for _ in range(int(WAVES)):
            self.move()
            changes = always + [self.create_again, self.replace_user] * bool(self.moved)
            for change in self.random.sample(changes, len(changes)):
                change()
                self.compare()
                self.work()
        self.migrate()
        self.compare_lakes()

    def compare_lakes(self):
        def is_complete(both):
            return all(len(records) >= self.kept_records for lakes in both for records in lakes)

        plain, migrated = until("the lakes", lambda: self.at_both("lake_records"), is_complete)
        assert plain == migrated, f"{migrated} instead of {plain}"


Life().run()
