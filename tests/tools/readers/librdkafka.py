"""The reader with librdkafka; see README.md."""

from contextlib import closing

from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition
from queries import BOOTSTRAP, ISOLATION, PATIENCE, Query, View, answer, attempts, record

CONFIG = {
    "bootstrap.servers": BOOTSTRAP,
    "isolation.level": ISOLATION,
    "group.id": "unused",
    "enable.auto.commit": False,
    "enable.partition.eof": True,
    "auto.offset.reset": "error",
    "fetch.wait.max.ms": 20,
}


def view(query: Query) -> View:
    def at(position: int) -> TopicPartition:
        return TopicPartition(query.topic, query.partition, position)

    with closing(Consumer(CONFIG)) as consumer:
        start, end = consumer.get_watermark_offsets(at(0), PATIENCE)
        found = [consumer.offsets_for_times([at(time)], PATIENCE)[0].offset for time in query.times]
        consumer.assign([at(start)])
        records = []
        for _ in attempts():
            if (one := consumer.poll(0.1)) is None:
                continue
            if one.error() is None:
                records.append(
                    record(one.offset(), one.timestamp()[1], one.key(), one.value(), one.headers())
                )
            elif one.error().code() == KafkaError._PARTITION_EOF:
                break
            else:
                raise KafkaException(one.error())
    return {"start": start, "end": end, "found": found, "records": records}


answer(view)
