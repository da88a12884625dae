"""Runs applications with librdkafka, as ../live/README.md describes."""

import itertools
import os
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

TOPIC, PARTITIONS, INTERVAL_MS = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
INTERVAL_S = INTERVAL_MS / 1000
PATIENCE_S = 60
# Any rebalance can meet an automatic commit, which the client then repeats.
HARMLESS = (KafkaError._NO_OFFSET, KafkaError.REBALANCE_IN_PROGRESS, KafkaError.STALE_MEMBER_EPOCH)
SENDERS = ThreadPoolExecutor(100)
STOPPED: set[str] = set()


class Application:
    def __init__(self, name: str, role: str, group: str, bootstrap: str) -> None:
        self.name, self.role, self.group = name, role, group
        self.rounds = itertools.count()
        self.assignments = 0
        self.common = {
            "bootstrap.servers": bootstrap,
            "client.id": name,
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "PLAIN",
            "sasl.username": "limited",
            "sasl.password": "secret",
            "error_cb": lambda error: self.say(f"{'error' if error.fatal() else 'notice'} {error}"),
        }
        if authority := os.environ.get("LIVE_AUTHORITY"):
            self.common |= {"security.protocol": "SASL_SSL", "ssl.ca.location": authority}
            user = Path("user").read_text()
            self.common |= {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": user}
        else:
            # transactional_loop.py has the reason for this, and for the thread that sends offsets.
            self.common["metadata.recovery.strategy"] = "none"

    def supervise(self) -> None:
        while self.runs():
            try:
                {"produce": self.produce, "copy": self.copy}.get(self.role, self.consume)()
            except (KafkaException, SystemError, TimeoutError) as error:
                self.say(f"error {error!r}")
                time.sleep(INTERVAL_S)
        self.say("ended")

    def runs(self) -> bool:
        return self.name not in STOPPED

    def say(self, event: str) -> None:
        os.write(1, f"{self.name} {event}\n".encode())

    def report(self, error: KafkaError | None, record: Message) -> None:
        offset = -1 if record.offset() is None else record.offset()
        self.say(
            f"error {error}" if error else f"record {record.partition()} {offset} {record.value().decode()}"
        )

    def assigned(self, _: Consumer, added: list[TopicPartition]) -> None:
        self.assignments += 1
        self.say(f"assigned {len(added)}")

    def committed(self, error: KafkaError | None, _: list[TopicPartition]) -> None:
        if error and error.code() not in HARMLESS:
            self.say(f"notice automatic commit: {error}")

    def consumer(self) -> Consumer:
        own = {
            "group.id": self.group,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": self.role not in ("copy", "eager"),
            # Each switch then meets a commit, which fails and is repeated after later ones.
            "auto.commit.interval.ms": INTERVAL_MS,
            # Otherwise close() commits the transaction markers in its queue, and skips the records before them.
            "enable.auto.offset.store": False,
            "fetch.min.bytes": 100_000,
            "fetch.wait.max.ms": INTERVAL_MS,
            "on_commit": self.committed,
        }
        if self.role.startswith("static"):
            own["group.instance.id"] = self.name
        if self.role.endswith("consumer"):
            own["group.protocol"] = "consumer"
        elif self.role == "cooperative":
            own["partition.assignment.strategy"] = "cooperative-sticky"
        consumer = Consumer(self.common | own)
        consumer.subscribe(
            [TOPIC],
            on_assign=self.assigned,
            on_lost=lambda _, lost: self.say(f"error lost {len(lost)} partitions"),
        )
        return consumer

    def produce(self) -> None:
        producer = Producer(self.common | {"enable.idempotence": True})
        while self.runs():
            value, due = f'{{"id":"{self.name}","round":{next(self.rounds)}}}', time.monotonic() + INTERVAL_S
            for partition in range(PARTITIONS):
                producer.produce(TOPIC, value, str(partition), partition, on_delivery=self.report)
            while (left := due - time.monotonic()) > 0.001:
                producer.poll(left)
        producer.flush()

    def consume(self) -> None:
        with closing(self.consumer()) as consumer:
            while self.runs():
                if (record := consumer.poll(INTERVAL_S)) is not None:
                    self.report(record.error(), record)
                    if self.role == "eager" and not record.error():
                        consumer.commit(record, asynchronous=False)
                    elif not record.error():
                        consumer.store_offsets(record)

    def copy(self) -> None:
        producer = Producer(self.common | {"transactional.id": self.group})
        producer.init_transactions(PATIENCE_S)
        with closing(self.consumer()) as consumer:
            while self.runs():
                time.sleep(2 * INTERVAL_S)
                assignments = self.assignments
                records = list(iter(lambda: consumer.poll(0), None))
                if records and 0 < assignments < self.assignments:
                    raise KafkaException("a rebalance has reset the positions")
                if records:
                    self.transact(records, consumer, producer)

    def transact(self, records: list[Message], consumer: Consumer, producer: Producer) -> None:
        producer.begin_transaction()
        ends: dict[int, int] = {}
        for record in records:
            if record.error():
                raise KafkaException(record.error())
            producer.produce(self.group, record.value(), record.key(), record.partition())
            ends[record.partition()] = record.offset() + 1
        offsets = [TopicPartition(TOPIC, *end) for end in ends.items()]
        send, member = producer.send_offsets_to_transaction, consumer.consumer_group_metadata()
        SENDERS.submit(send, offsets, member, PATIENCE_S).result(PATIENCE_S + 2)
        producer.commit_transaction(PATIENCE_S)
        for record in records:
            self.report(None, record)


for words in map(str.split, sys.stdin):
    if len(words) == 1:
        STOPPED.update(words)
    else:
        threading.Thread(target=Application(*words).supervise).start()
os._exit(0)
