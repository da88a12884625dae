"""The reader with kafka-python, either 2.0 or a current version; see README.md."""

from contextlib import closing
from importlib import metadata

import kafka
from queries import BOOTSTRAP, ISOLATION, Query, View, answer, attempts, record

CONFIG = {"bootstrap_servers": BOOTSTRAP, "auto_offset_reset": "none", "fetch_max_wait_ms": 20}
if metadata.version("kafka-python").startswith("2.0."):
    # Kafka 4 refuses its probes for the version.
    CONFIG["api_version"] = (2, 1, 0)
else:
    CONFIG["isolation_level"] = ISOLATION


def view(query: Query) -> View:
    partition = kafka.TopicPartition(query.topic, query.partition)
    # Checksums in pure Python would take most of the time.
    with closing(kafka.KafkaConsumer(check_crcs=False, **CONFIG)) as consumer:
        consumer.assign([partition])
        start = consumer.beginning_offsets([partition])[partition]
        end = consumer.end_offsets([partition])[partition]
        found = [consumer.offsets_for_times({partition: time})[partition] for time in query.times]
        consumer.seek(partition, start)
        read = []
        for _ in attempts(lambda: vars(consumer._subscription.assignment[partition])):
            if (read[-1].offset if read else -1) >= query.last:
                break
            read += consumer.poll(timeout_ms=100).get(partition, [])
    return {
        "start": start,
        "end": end,
        "found": [-1 if one is None else one.offset for one in found],
        "records": [record(one.offset, one.timestamp, one.key, one.value, one.headers) for one in read],
    }


answer(view)
