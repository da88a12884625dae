"""Executes a basic action of tests/compat/README.md: BOOTSTRAP TOPIC PARTITION ACTION ARGUMENT FAMILY.

Each family imports its library itself, because this takes most of the time.
"""

import asyncio
import base64
import signal
import sys

bootstrap, topic, partition, action, argument, family = sys.argv[1:]
partition, value = int(partition), argument.encode()
is_new = action == "new"
count = int(argument) if action == "read" else 1
CONSUMER = {
    "bootstrap_servers": bootstrap,
    "group_id": topic if is_new else None,
    "auto_offset_reset": "earliest",
    "enable_auto_commit": False,
    "isolation_level": "read_committed",
}


def show(offset, data):
    print(offset, base64.b64encode(data or b"").decode())


def select(consumer, partition_class):
    if is_new:
        consumer.subscribe([topic])
    else:
        consumer.assign([partition_class(topic, partition)])


def librdkafka():
    from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer, TopicPartition
    from confluent_kafka.admin import AdminClient, NewTopic

    def report(error, message):
        if error:
            raise KafkaException(error)
        show(message.offset(), message.value())

    if is_new:
        admin = AdminClient({"bootstrap.servers": bootstrap})
        admin.create_topics([NewTopic(topic, 1, 3)])[topic].result()
    if action != "read":
        producer = Producer({"bootstrap.servers": bootstrap})
        producer.produce(topic, value, partition=partition, on_delivery=report)
        producer.flush()
    if action != "write":
        settings = {name.replace("_", "."): setting for name, setting in CONSUMER.items()}
        consumer = Consumer({**settings, "group.id": topic if is_new else "unused"})
        # Without an offset, librdkafka asks the group's coordinator, and gives up if that has not loaded its groups yet.
        select(consumer, lambda *place: TopicPartition(*place, OFFSET_BEGINNING))
        for _ in range(count):
            message = consumer.poll()
            report(message.error(), message)
        if is_new:
            consumer.commit(asynchronous=False)
        consumer.close()


def kafka_python():
    from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer, TopicPartition
    from kafka.admin import NewTopic

    if is_new:
        admin = KafkaAdminClient(bootstrap_servers=bootstrap)
        admin.create_topics([NewTopic(topic, 1, 3)])
        admin.close()
    if action != "read":
        producer = KafkaProducer(bootstrap_servers=bootstrap)
        show(producer.send(topic, value, partition=partition).get().offset, value)
        producer.close()
    if action != "write":
        consumer = KafkaConsumer(**CONSUMER)
        select(consumer, TopicPartition)
        for _, record in zip(range(count), consumer):
            show(record.offset, record.value)
        if is_new:
            consumer.commit()
        consumer.close()


async def aiokafka():
    from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
    from aiokafka.admin import AIOKafkaAdminClient, NewTopic

    if is_new:
        admin = AIOKafkaAdminClient(bootstrap_servers=bootstrap)
        await admin.start()
        created = await admin.create_topics([NewTopic(topic, 1, 3)])
        assert created.topic_errors[0][1] == 0, created
        await admin.close()
    if action != "read":
        async with AIOKafkaProducer(bootstrap_servers=bootstrap) as producer:
            show((await producer.send_and_wait(topic, value, partition=partition)).offset, value)
    if action != "write":
        async with AIOKafkaConsumer(**CONSUMER) as consumer:
            select(consumer, TopicPartition)
            for _ in range(count):
                record = await consumer.getone()
                show(record.offset, record.value)
            if is_new:
                await consumer.commit()


signal.alarm(120)
{"librdkafka": librdkafka, "kafka-python": kafka_python, "aiokafka": lambda: asyncio.run(aiokafka())}[family]()
