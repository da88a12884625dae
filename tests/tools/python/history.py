"""Writes the history of a topic: BOOTSTRAP TOPIC PARTITIONS RECORDS VALUES CODEC TRANSACTION AGE.

The values are lines of the file VALUES. Each transaction has TRANSACTION records, in all partitions; 0 means
none. The records are AGE days old. Prints the seconds that writing them has taken.
"""

import random
import sys
import time
import uuid
from pathlib import Path

from confluent_kafka import Producer

bootstrap, topic, partitions, records, file, codec, transaction, age = sys.argv[1:]
partitions, records, transaction = int(partitions), int(records), int(transaction)
values = Path(file).read_bytes().splitlines()
config = {"bootstrap.servers": bootstrap, "compression.type": codec, "batch.size": 16384}
config |= {"enable.idempotence": True, "retry.backoff.ms": 1, "socket.nagle.disable": True}
producer = Producer(config | ({"transactional.id": str(uuid.uuid4())} if transaction else {}))
producer.list_topics(topic)
if transaction:
    producer.init_transactions()
random.seed(1)
began, step = time.monotonic(), transaction or 10_000
for first in range(0, records, step):
    if transaction:
        producer.begin_transaction()
    timestamp = int((time.time() - int(age) * 86400) * 1000)
    for number in range(first, min(first + step, records)):
        producer.produce(topic, random.choice(values), partition=number % partitions, timestamp=timestamp)
    producer.flush()
    if transaction:
        producer.commit_transaction()
print(time.monotonic() - began)
