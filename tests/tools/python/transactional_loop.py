"""Copies each record exactly once with librdkafka's transactions: BOOTSTRAP INPUT OUTPUT

Prints each committed value with `ok`. After an error it starts anew, as under a supervisor, and prints
`restart` with the reason.
"""

import os
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition

BOOTSTRAP, INPUT, OUTPUT = sys.argv[1:]
COMMON = {
    "bootstrap.servers": BOOTSTRAP,
    "reconnect.backoff.max.ms": 1000,
    # After a return to the bootstrap servers, librdkafka can wait for ever for a coordinator that it has dropped.
    "metadata.recovery.strategy": "none",
}
# Less than the time after which librdkafka repeats a request: a delayed EndTxn would end its next transaction.
PATIENCE_S = 12


def restart(reason: str) -> None:
    print("restart", reason, flush=True)
    os.execv(sys.executable, [sys.executable, *sys.argv])


def copy(records: list[Message], consumer: Consumer, producer: Producer) -> None:
    producer.begin_transaction()
    for record in records:
        producer.produce(OUTPUT, record.value(), partition=record.partition())
    ends = {record.partition(): record.offset() + 1 for record in records}
    offsets = [TopicPartition(INPUT, *end) for end in ends.items()]
    # The same happens if the coordinator's broker leaves the cluster, and the call ignores its time limit.
    watchdog = threading.Timer(PATIENCE_S + 2, restart, ["BLOCKED_IN_SEND_OFFSETS"])
    watchdog.start()
    producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), PATIENCE_S)
    watchdog.cancel()
    producer.commit_transaction(PATIENCE_S)
    print("\n".join(f"{record.value().decode()} ok" for record in records), flush=True)


def main() -> None:
    producer = Producer({**COMMON, "transactional.id": OUTPUT})
    producer.init_transactions(PATIENCE_S)
    member = {"group.id": OUTPUT, "group.instance.id": "only"}
    consumer = Consumer({**COMMON, **member, "enable.auto.commit": False, "auto.offset.reset": "earliest"})
    consumer.subscribe([INPUT], on_revoke=lambda *_: restart("REVOKED"))
    while True:
        time.sleep(0.2)
        records = []
        while (record := consumer.poll(0)) is not None:
            if record.error():
                raise KafkaException(record.error())
            records.append(record)
        if records:
            copy(records, consumer, producer)


try:
    main()
except KafkaException as error:
    restart(error.args[0].name())
