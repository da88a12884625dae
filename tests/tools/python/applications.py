"""Applications that a migration moves: BOOTSTRAP TOPIC NAME ROLE...

The roles are the producers `idempotent` and `transactional`, and the consumers `classic` and `consumer`, whose groups are
named after the topic and their protocol. All log in as the user `limited`. A producer ends when it is denied.
With the variable RECORDS_PER_SECOND, each producer keeps this rate.

Prints "ready" when each producer has written, and each consumer has its partitions. At the next line of its input it
stops, and prints the acknowledged and the read records as JSON. The consumers stop first, so that records remain for
them, unless this line is "drain".
"""

import json
import os
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import repeat

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer

BOOTSTRAP, TOPIC, NAME, *ROLES = sys.argv[1:]
LOGIN = {
    "bootstrap.servers": BOOTSTRAP,
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism": "PLAIN",
    "sasl.username": "limited",
    "sasl.password": "secret",
}
PATIENCE_S = 90
COMMIT_S = 0.3
RATE = int(os.environ.get("RECORDS_PER_SECOND", "0"))
# Short runs share the machine with other tests.
PAUSE_S = 0.02 if RATE or "VERBATIM_SOAK" in os.environ else 0.15
# At 2,000 records per second, this gives the commit interval of Kafka Streams with exactly-once processing.
TRANSACTION_RECORDS = 200
FLUSH_RECORDS = 40
stop_reading, stop_writing, drain = threading.Event(), threading.Event(), threading.Event()


def place(message):
    return [message.partition(), message.offset(), message.value().decode()]


def send(producer, values):
    """Returns the acknowledged records."""
    results = []
    for value in values:
        producer.produce(TOPIC, value, key=value, on_delivery=lambda *result: results.append(result))
    producer.flush(PATIENCE_S)
    return [place(message) for error, message in results if error is None]


def paced(size: int) -> Iterator[int]:
    """Yields the number of records that are due, when it reaches this size or after a second."""
    last = time.monotonic()
    while True:
        time.sleep(max(0, last + min(1, size / RATE) - time.monotonic()))
        before, last = last, time.monotonic()
        yield max(1, round(RATE * min(1, last - before)))


def write(role, ready):
    is_transactional = role == "transactional"
    own = {"transactional.id": f"{TOPIC}-writer"} if is_transactional else {}
    producer, acknowledged = Producer({**LOGIN, **own, "enable.idempotence": True}), []
    if is_transactional:
        producer.init_transactions(PATIENCE_S)
    sizes = paced(TRANSACTION_RECORDS if is_transactional else FLUSH_RECORDS) if RATE else repeat(3)
    for number, size in enumerate(sizes):
        values = [f"{NAME}-{role}-{number}-{index}" for index in range(size)]
        try:
            if is_transactional:
                producer.begin_transaction()
            records = send(producer, values)
        except KafkaException as error:
            if error.args[0].code() not in (KafkaError.TOPIC_AUTHORIZATION_FAILED, KafkaError._STATE):
                raise
            records = []
        is_denied = len(records) < len(values)
        if is_transactional and is_denied:
            # The broker refuses to end a transaction that has no partitions.
            with suppress(KafkaException):
                producer.abort_transaction(PATIENCE_S)
            records = []
        elif is_transactional and number % 4 == 1:
            producer.abort_transaction(PATIENCE_S)
            records = []
        elif is_transactional:
            producer.commit_transaction(PATIENCE_S)
        acknowledged += records
        if number > 1:
            ready.set()
        if is_denied or stop_writing.wait(PAUSE_S):
            return acknowledged


def commit(consumer: Consumer) -> None:
    """Commits the stored offsets, and repeats this until the broker has accepted all of them."""
    deadline = time.monotonic() + PATIENCE_S
    while True:
        try:
            errors = [one.error for one in consumer.commit(asynchronous=False) if one.error]
        except KafkaException as error:
            errors = [error.args[0]]
        if all(error.code() == KafkaError._NO_OFFSET for error in errors):
            return
        if time.monotonic() > deadline:
            raise KafkaException(errors[0])
        time.sleep(COMMIT_S)


def read(protocol, ready):
    consumer = Consumer(
        {
            **LOGIN,
            "group.id": f"{TOPIC}-{protocol}",
            "group.protocol": protocol,
            "auto.offset.reset": "earliest",
            # Automatic commits queue up at a slow broker. librdkafka then repeats them out of order, and loses the last.
            "enable.auto.commit": False,
            # While it closes, librdkafka would store the offset of a marker after records that it discards.
            "enable.auto.offset.store": False,
            "enable.partition.eof": True,
            "fetch.wait.max.ms": 100,
        }
    )
    consumer.subscribe([TOPIC], on_assign=lambda _, partitions: partitions and ready.set())
    records, ends, committed_at = [], {}, time.monotonic()
    # The end of a read_committed consumer is too low until the last marker is written.
    observer = Consumer({**LOGIN, "group.id": f"{TOPIC}-unused", "isolation.level": "read_uncommitted"})
    message = None
    while not stop_reading.is_set() or (
        drain.is_set() and (message is not None or not has_all(consumer.assignment(), observer, ends))
    ):
        if time.monotonic() > committed_at + COMMIT_S:
            commit(consumer)
            committed_at = time.monotonic()
        message = consumer.poll(0.1)
        if message is None:
            continue
        if message.error() is None:
            records.append(place(message))
            consumer.store_offsets(message)
        elif message.error().code() == KafkaError._PARTITION_EOF:
            ends[message.partition()] = message.offset()
        elif not message.error().retriable():
            raise KafkaException(message.error())
    commit(consumer)
    consumer.close()
    return records


def has_all(partitions, observer, ends):
    return all(ends.get(one.partition) == observer.get_watermark_offsets(one)[1] for one in partitions)


def main():
    pool, running = ThreadPoolExecutor(len(ROLES)), {}
    writers = [role for role in ROLES if role in ("idempotent", "transactional")]
    events = {role: threading.Event() for role in ROLES}
    try:
        for role in ROLES:
            running[role] = pool.submit(write if role in writers else read, role, events[role])
        for role, ready in events.items():
            while not ready.wait(0.1):
                if running[role].done():
                    sys.exit(f"{role} has ended: {running[role].result()}")
        print("ready", flush=True)
        if sys.stdin.readline().strip() == "drain":
            drain.set()
        else:
            stop_reading.set()
            time.sleep(0.3 + PAUSE_S)
        stop_writing.set()
        acknowledged = [record for role in writers for record in running.pop(role).result()]
    finally:
        stop_writing.set()
        stop_reading.set()
    records = {role: reader.result() for role, reader in running.items()}
    print(json.dumps({"acknowledged": acknowledged, "read": records}), flush=True)


main()
