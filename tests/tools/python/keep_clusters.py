"""Lets a release write an archive for tests/kept, whose README describes the contents.

Arguments: migrations|modules, the program of the release, and its folder in tests/kept. Needs Debian's libfaketime.
"""

import contextlib
import functools
import json
import os
import re
import socket
import subprocess
import sys
import tarfile
import tempfile
import threading
import time
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from confluent_kafka import ConsumerGroupTopicPartitions, Producer, TopicPartition, admin

ROOT = Path(__file__).resolve().parents[3]
TOOLS = ROOT / "target/tools/bin"
PATIENCE_S = 45
JANUARY_2020_MS = 1_577_836_800_000
# Servers and migrations run three years ago, so that everything that can expire has done so before the first test.
PAST = {
    "LD_PRELOAD": str(next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))),
    "FAKETIME": "-3y",
    "FAKETIME_DONT_FAKE_MONOTONIC": "1",
    "FAKETIME_FORCE_MONOTONIC_FIX": "0",
}
# Files that brokers and hosts create again.
LEFT_OUT = re.compile(r"(\.lock|\.deleted|control\.sock|compiled)$")

PRODUCE, DELETE_RECORDS, WRITE_MARKERS, DELETE_ACLS, ALTER_CONFIGS = 0, 21, 27, 31, 44
FILLERS = r'/[-\w]+/fillers/0.{1,2}\{"version":1,"record":\{"stage":'
STAGE = r'\w+/stage/[-/\w]+.{1,3}\{"version":1,.*"stage":'
ENDS = (PRODUCE, STAGE + r'\{"promoted"')
# For each phase, requests to the target in their order: the API key, and the bytes after "PHASE." in a topic's
# name. The command is killed at the last one, which the target does not get.
STOPS = {
    "created": [(PRODUCE, STAGE + '"copy"')],
    "starting": [(PRODUCE, f'events{FILLERS}"start"'), (DELETE_RECORDS, "events")],
    "copying": [(WRITE_MARKERS, "events")] * 3,
    "filling": [(PRODUCE, f'table{FILLERS}"rolling"')],
    "rolling": [(PRODUCE, f'table{FILLERS}"cleaning"')],
    "cleaning": [(PRODUCE, f'table{FILLERS}"cleaning"'), (ALTER_CONFIGS, "table")],
    "ready": [],
    "fenced": [(PRODUCE, STAGE + '"sealed"')],
    "sealed": [ENDS],
    "decided": [ENDS, (ALTER_CONFIGS, "")],
    "restored": [ENDS, (DELETE_ACLS, "")],
    "opened": [(PRODUCE, STAGE + '.*"is_complete":true')],
    "complete": [],
}

running = contextlib.ExitStack()


def start(*command: object, **options: object) -> subprocess.Popen:
    process = subprocess.Popen([str(word) for word in command], env=os.environ | PAST, **options)
    running.callback(process.kill)
    return process


def stop(process: subprocess.Popen) -> None:
    process.terminate()
    process.wait(PATIENCE_S)


def until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE_S
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(what)
        time.sleep(0.2)


def wait(futures: dict) -> None:
    for future in futures.values():
        future.result()


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return probe.getsockname()[1]


class Broker:
    """A cluster of one broker, whose data folder has this name."""

    def __init__(self, name: str, kept: Path, port: int, advertised: int | None = None) -> None:
        self.address, controller = f"127.0.0.1:{advertised or port}", f"127.0.0.1:{free_port()}"
        file = Path(f"{name}.properties")
        own = f"""
            process.roles=broker,controller
            node.id=1
            controller.quorum.voters=1@{controller}
            controller.listener.names=CONTROLLER
            listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://{controller}
            advertised.listeners=PLAINTEXT://{self.address}
            log.dirs={name}
            offsets.topic.replication.factor=1
            offsets.topic.num.partitions=1
            transaction.state.log.replication.factor=1
            transaction.state.log.num.partitions=1
            transaction.state.log.min.isr=1
            group.initial.rebalance.delay.ms=0
            log.cleaner.dedupe.buffer.size=4194304
        """
        file.write_text(own + (kept / "broker.properties").read_text())
        cluster_id = uuid.uuid4().hex[:21] + "A"
        subprocess.run([TOOLS / "kafka-storage", "format", "-t", cluster_id, "-c", file], check=True)
        self.process = start(TOOLS / "kafka-server", file)
        self.admin = admin.AdminClient({"bootstrap.servers": self.address, "log_level": 0})
        self.admin.list_topics(timeout=PATIENCE_S)

    def create(self, topic: str, partitions: int, configs: dict[str, str]) -> None:
        wait(self.admin.create_topics([admin.NewTopic(topic, partitions, 1, config=configs)]))

    def alter(self, topic: str, configs: dict[str, str]) -> None:
        resource = admin.ConfigResource(admin.ResourceType.TOPIC, topic)
        for name, value in configs.items():
            entry = admin.ConfigEntry(name, value, incremental_operation=admin.AlterConfigOpType.SET)
            resource.add_incremental_config(entry)
        wait(self.admin.incremental_alter_configs([resource]))

    def begin_at(self, topic: str, offset: int) -> None:
        """Deletes the records before the offset, and gives the topic a group and an ACL."""
        wait(self.admin.delete_records([TopicPartition(topic, 0, offset)]))
        group = topic.split(".")[0]
        committed = ConsumerGroupTopicPartitions(group, [TopicPartition(topic, 0, offset + 2)])
        wait(self.admin.alter_consumer_group_offsets([committed]))
        resource = admin.ResourceType.TOPIC, topic, admin.ResourcePatternType.LITERAL
        entry = "User:shop", "*", admin.AclOperation.WRITE, admin.AclPermissionType.ALLOW
        wait(self.admin.create_acls([admin.AclBinding(*resource, *entry)]))


class Relay:
    """Passes requests to the target, and kills each command at its stop."""

    def __init__(self, broker_port: int) -> None:
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.commands: dict[str, subprocess.Popen] = {}
        self.left = {phase: list(requests) for phase, requests in STOPS.items()}
        self.lock = threading.Lock()
        threading.Thread(target=self.accept, args=[broker_port], daemon=True).start()

    def accept(self, broker_port: int) -> None:
        while True:
            client = self.listener.accept()[0]
            try:
                broker = socket.create_connection(("127.0.0.1", broker_port))
            except ConnectionRefusedError:
                client.close()
                continue
            for direction in (client, broker, True), (broker, client, False):
                threading.Thread(target=self.forward, args=direction, daemon=True).start()

    def forward(self, sender: socket.socket, receiver: socket.socket, has_requests: bool) -> None:
        with contextlib.suppress(OSError), sender.makefile("rb") as stream:
            while length := stream.read(4):
                frame = stream.read(int.from_bytes(length, "big"))
                if has_requests and self.kills(frame):
                    break
                receiver.sendall(length + frame)
            receiver.shutdown(socket.SHUT_RDWR)

    def kills(self, request: bytes) -> bool:
        with self.lock:
            for phase, left in self.left.items():
                is_due = left and left[0][0] == int.from_bytes(request[:2], "big")
                if is_due and re.search(rf"{phase}\.{left[0][1]}".encode(), request, re.DOTALL):
                    if len(left) == 1:
                        self.commands[phase].kill()
                        return True
                    del left[0]
        return False


def write(producer: Producer, place: tuple[str, int], keys: list[str], minute: int, size: int = 1) -> None:
    for key in keys:
        value, timestamp = f"{minute}" + "v" * size, JANUARY_2020_MS + 60_000 * minute
        producer.produce(place[0], value, key, place[1], timestamp=timestamp, headers={"trace": key})
    producer.flush()


def fill(source: Broker, phase: str) -> None:
    events = f"{phase}.events"
    source.create(events, 2, {"retention.ms": "3153600000000", "max.message.bytes": "500000"})
    plain = Producer({"bootstrap.servers": source.address})
    transactional = Producer({"bootstrap.servers": source.address, "transactional.id": phase})
    transactional.init_transactions()
    write(plain, (events, 0), ["early"] * 25, 0)
    write(plain, (events, 1), ["a", "b", "c"], 0)
    for minute in range(1, 7):
        transactional.begin_transaction()
        write(transactional, (events, 0), ["a", "b"], minute)
        (transactional.abort_transaction if minute in (2, 5) else transactional.commit_transaction)()
    source.begin_at(events, 20)
    fill_table(source, f"{phase}.table", 300)


def fill_table(source: Broker, table: str, gap: int) -> None:
    """Creates a compacted topic. A gap above --markers-max gets fillers."""
    source.create(table, 1, {"cleanup.policy": "compact,delete", "min.cleanable.dirty.ratio": "0"})
    plain = Producer({"bootstrap.servers": source.address})
    for keys in [f"first-{n}" for n in range(10)], ["a"] * gap, ["a", "b", "c"]:
        write(plain, (table, 0), keys, 0)
    # Records of two weeks later begin a segment, so that the cleaner compacts the first one.
    for minute in range(20_000, 20_003):
        write(plain, (table, 0), [f"last-{minute}"], minute)
    until(f"compaction of {table}", lambda: table in Path("source/cleaner-offset-checkpoint").read_text())
    source.begin_at(table, 5)
    source.alter(table, {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.4"})


def fill_history(source: Broker) -> None:
    source.create("history.events", 1, {"segment.bytes": "1048576", "retention.ms": "-1"})
    producer = Producer({"bootstrap.servers": source.address})
    for minute in range(50):
        write(producer, ("history.events", 0), [f"{minute}-{n}" for n in range(10)], minute, 10_000)
    source.begin_at("history.events", 10)
    fill_table(source, "history.table", 7)


def migrations(program: Path, kept: Path) -> list[str]:
    port = free_port()
    relay = Relay(port)
    source = Broker("source", kept, free_port())
    target = Broker("target", kept, port, relay.listener.getsockname()[1])

    def migrate(phase: str) -> None:
        line = (
            f"migrate --direct --source {source.address} --target {target.address} --topics {phase}[.].* "
            f"--groups {phase} --acls --fence --markers-max 100 --quiet-ms 500 --output json"
        )
        words = line.split() + ([] if phase == "ready" else ["--yes"])
        command = relay.commands[phase] = start(
            program, *words, stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        for result in command.stdout:
            print(phase, result.decode(), end="", flush=True)
            if b"is failed" in result:
                raise RuntimeError(f"the migration {phase} has failed")
            if phase == "ready" and json.loads(result).get("phase") == "waiting":
                command.kill()
        if command.wait() != (0 if phase in ("complete", "history") else -9):
            raise RuntimeError(f"the migration {phase} has ended with {command.returncode}")

    fill_history(source)
    with ThreadPoolExecutor(len(STOPS)) as pool:
        list(pool.map(lambda phase: fill(source, phase), STOPS))
        migrate("history")
        list(pool.map(migrate, STOPS))
    stop(source.process)
    stop(target.process)
    return ["source", "target"]


def deploy(program: Path, data: str, *joining: str) -> None:
    """Starts a host, deploys two versions of a rule to a copy, and writes one record."""
    name, rewrite, key = "suffix", "--config produce.at.offset.rewrite=allow", "--config suffix.suffix=!"
    if joining:
        # A rule cannot change the records of a copy in a cluster.
        name, rewrite, key = "has-id", "", ""
    rule = (ROOT / f"tests/modules/kept/{name}.wasm").read_bytes()
    Path("first.wasm").write_bytes(rule)
    # A custom section of 512 KiB, so that the file takes several records of __verbatim.
    Path("second.wasm").write_bytes(rule + b"\0\x80\x80\x20\x01n" + bytes((1 << 19) - 2))
    address = f"127.0.0.1:{free_port()}"
    host = start(program, "serve", "--data", data, "--listen", address, *joining)
    run = functools.partial(subprocess.run, env=os.environ | PAST)

    def repeat(line: str) -> None:
        command = [program, *line.split(), "--bootstrap-server", address]
        until(line, lambda: run(command, input=b'{"id":"0"}\n').returncode == 0)

    repeat(f"topic create orders --config produce.at.offset=true {rewrite}")
    repeat(f"module deploy first.wasm --topics orders {key} --data {data}")
    repeat(f"module deploy second.wasm --data {data}")
    repeat("produce --topic orders --offset 0 --epoch 1")
    if joining:
        repeat("cluster status")
    stop(host)


def modules(program: Path, kept: Path) -> list[str]:
    deploy(program, "standalone")
    broker = Broker("broker", kept, free_port())
    deploy(
        program,
        "member",
        "--join",
        broker.address,
        "--node-id=100",
        "--authorizer",
        "--super-users=User:ANONYMOUS",
    )
    stop(broker.process)
    return ["standalone", "member", "broker"]


def without_owner(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
    entry.uid, entry.gid, entry.uname, entry.gname = 0, 0, "", ""
    return None if LEFT_OUT.search(entry.name) else entry


def main() -> None:
    name, program, kept = sys.argv[1], Path(sys.argv[2]).resolve(), Path(sys.argv[3]).resolve()
    with tempfile.TemporaryDirectory() as work, contextlib.chdir(work), running:
        folders = {"migrations": migrations, "modules": modules}[name](program, kept)
        with tarfile.open(kept / f"{name}.tar.gz", "x:gz", format=tarfile.GNU_FORMAT) as archive:
            for folder in folders:
                archive.add(folder, filter=without_owner)


main()
