"""kafka-python, and aiokafka if that is the name; see README.md."""

import asyncio
import logging
import os
import ssl
import sys
import threading
import time

bootstrap, name = sys.argv[1:]
stop = threading.Event()
connecting = {"bootstrap_servers": bootstrap}
if authority := os.environ.get("LIVE_AUTHORITY"):
    connecting |= {
        "security_protocol": "SASL_SSL",
        "ssl_context": ssl.create_default_context(cafile=authority),
        "sasl_mechanism": "PLAIN",
        "sasl_plain_username": os.environ["LIVE_USER"],
        "sasl_plain_password": os.environ["LIVE_PASSWORD"],
    }
consuming = {**connecting, "group_id": name, "auto_offset_reset": "earliest"}


def say(*words: object) -> None:
    sys.stdout.write(" ".join(map(str, words)).replace("\n", " ") + "\n")
    sys.stdout.flush()


def run_kafka_python() -> None:
    from kafka import KafkaConsumer, KafkaProducer

    def write() -> None:
        producer, count = KafkaProducer(**connecting), 0
        while not stop.is_set():
            producer.send(name, b"%d" % count).add_errback(lambda error: say("error", repr(error)))
            count += 1
            time.sleep(0.05)
        producer.flush()
        say("wrote", count)

    threading.Thread(target=write).start()
    # The iterator of 2.0 returns records twice if the heartbeat thread is delayed while it has a fetch response.
    consumer = KafkaConsumer(name, **consuming)
    while True:
        for records in consumer.poll(1000).values():
            for record in records:
                say("read", record.partition, record.value.decode())


async def run_aiokafka() -> None:
    from aiokafka import AIOKafkaConsumer, AIOKafkaProducer

    async def write() -> None:
        async with AIOKafkaProducer(**connecting) as producer:
            results = []
            while not stop.is_set():
                results.append(await producer.send(name, b"%d" % len(results)))
                await asyncio.sleep(0.05)
            await asyncio.gather(*results)
        say("wrote", len(results))

    async def read() -> None:
        async with AIOKafkaConsumer(name, **consuming) as consumer:
            async for record in consumer:
                say("read", record.partition, record.value.decode())

    await asyncio.gather(write(), read())


logging.basicConfig(level=logging.INFO, format="%(asctime)s %(name)s %(message)s")
threading.excepthook = lambda failure: say("error", repr(failure.exc_value))
sys.excepthook = lambda _kind, error, _trace: say("error", repr(error))
threading.Thread(target=lambda: (sys.stdin.readline(), stop.set()), daemon=True).start()
if name == "aiokafka":
    asyncio.run(run_aiokafka())
else:
    run_kafka_python()
