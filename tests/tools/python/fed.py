"""Sends each line `PARTITION VALUE` of its input as an idempotent producer of librdkafka: BOOTSTRAP TOPIC

Prints each value with `ok` or the name of its error. It gives up a silent connection soon, but never a record.
"""

import sys
import threading

from confluent_kafka import KafkaError, Message, Producer


def report(error: KafkaError | None, message: Message) -> None:
    # The other records of a refused batch get an error of their own.
    result = error.name().replace("_INVALID_DIFFERENT_", "INVALID_") if error else "ok"
    print(message.value().decode(), result, flush=True)


def send() -> None:
    for line in sys.stdin:
        partition, value = line.split()
        producer.produce(topic, value, partition=int(partition), on_delivery=report)


bootstrap, topic = sys.argv[1:]
producer = Producer(
    {
        "bootstrap.servers": bootstrap,
        "enable.idempotence": True,
        "message.timeout.ms": 0,
        "socket.timeout.ms": 4000,
        "reconnect.backoff.max.ms": 1000,
    }
)
sender = threading.Thread(target=send, daemon=True)
sender.start()
while sender.is_alive():
    producer.poll(0.1)
