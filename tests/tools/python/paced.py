"""Sends values 50 ms apart as an idempotent producer of librdkafka: BOOTSTRAP TOPIC VALUE...

Only the value `wait` waits for the results so far. Prints each value with its offset or its error.
"""

import sys
import time

from confluent_kafka import KafkaError, Message, Producer


def report(error: KafkaError | None, message: Message) -> None:
    print(message.value().decode(), error.name() if error else message.offset())


bootstrap, topic, *values = sys.argv[1:]
producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
for value in values:
    if value == "wait":
        producer.flush()
    else:
        producer.produce(topic, value, on_delivery=report)
        time.sleep(0.05)
