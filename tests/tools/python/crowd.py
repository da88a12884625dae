"""Many small applications of librdkafka: BOOTSTRAP APPLICATIONS PARTITIONS

Application N has the topic and the group crowd-N, and an idempotent producer that writes twice a second.
For each line of the input, it waits until all records so far are read. It then prints the longest wait of a
write since the last line, in seconds, or else a fault.
"""

import os
import resource
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaError, Message, Producer

PATIENCE = 240
bootstrap, applications, partitions = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
faults: list[str] = []
waits: list[float] = []


class Application:
    def __init__(self, name: str) -> None:
        self.name, self.sent, self.acknowledged = name, 0, 0
        # Record N is in partition N modulo their number.
        self.expected = list(range(partitions))
        common = {"bootstrap.servers": bootstrap, "client.id": name, "log_level": 2}
        self.producer = Producer({**common, "enable.idempotence": True})
        self.consumer = Consumer({**common, "group.id": name, "auto.offset.reset": "earliest"})
        self.consumer.subscribe([name])
        for _ in range(partitions):
            self.write()

    def write(self) -> None:
        self.producer.produce(
            self.name, str(self.sent), partition=self.sent % partitions, on_delivery=self.note
        )
        self.sent += 1

    def note(self, error: KafkaError | None, message: Message) -> None:
        if error:
            faults.append(f"{self.name}: {error}")
        waits.append(message.latency() or 0)
        self.acknowledged += 1

    def step(self) -> None:
        self.write()
        for record in self.consumer.consume(1000, 0):
            if record.error() or int(record.value()) != self.expected[record.partition()]:
                faults.append(f"{self.name}: unexpected {record.error() or record.value()}")
            else:
                self.expected[record.partition()] += partitions


def run() -> None:
    polled = 0.0
    while True:
        begun = time.monotonic()
        for number, one in enumerate(crowd, 1):
            one.step()
            # The wait of a write lasts until its report is taken.
            if time.monotonic() > polled + 0.02:
                polled = time.monotonic()
                for waiting in (other for other in crowd if other.acknowledged < other.sent):
                    waiting.producer.poll(0)
            time.sleep(max(0, begun + 0.5 * number / applications - time.monotonic()))


files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
crowd = [Application(f"crowd-{number}") for number in range(applications)]
threading.Thread(target=run, daemon=True).start()
for _ in sys.stdin:
    due, deadline = [(one, one.sent) for one in crowd], time.monotonic() + PATIENCE
    while due and not faults and time.monotonic() < deadline:
        time.sleep(0.2)
        due = [(one, sent) for one, sent in due if min(one.acknowledged, *one.expected) < sent]
    faults.extend(f"{one.name} has not read its records" for one, _ in due)
    print(faults[0] if faults else max(waits, default=0), flush=True)
    waits.clear()
os._exit(0)
