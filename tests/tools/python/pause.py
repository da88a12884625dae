"""A producer that moves to another cluster: OLD NEW TOPIC.

Writes to all partitions of the old cluster until the first line of its input, and to those of the new one after the second.
Prints the seconds between the last acknowledgement at the old cluster and that of all records at the new one.
"""

import select
import sys
import time

from confluent_kafka import Producer

OLD, NEW, TOPIC = sys.argv[1:]
PARTITIONS = 100


def connect(bootstrap):
    login = {"sasl.mechanism": "PLAIN", "sasl.username": "limited", "sasl.password": "secret"}
    return Producer({"bootstrap.servers": bootstrap, "security.protocol": "SASL_PLAINTEXT", **login})


def write(producer):
    """Returns the time at which all partitions have acknowledged a record."""
    errors = []
    for partition in range(PARTITIONS):
        producer.produce(
            TOPIC, b"value", partition=partition, on_delivery=lambda error, _: errors.append(error)
        )
    producer.flush(60)
    if errors != [None] * PARTITIONS:
        sys.exit(f"not acknowledged: {errors}")
    return time.monotonic()


def main():
    old = connect(OLD)
    last = write(old)
    while not select.select([sys.stdin], [], [], 0.1)[0]:
        last = write(old)
    sys.stdin.readline()
    sys.stdin.readline()
    print(write(connect(NEW)) - last)


main()
