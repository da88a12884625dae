"""Watches busy topics of each format, finds the guilty client, enforces the rule, and adds two masks.

Usage: masks.py REGISTRY BOOTSTRAP REGISTRY_OF_THE_RULE PREFIX VERBATIM ADDRESS_OF_THE_MODULES...
"""

import json
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory, text_format

own_url, bootstrap, url, prefix, verbatim, *address = sys.argv[1:]
registry = SchemaRegistryClient({"url": own_url})
shop, legacy = (Producer({"bootstrap.servers": bootstrap, "client.id": one}) for one in ("shop", "legacy"))
consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "none", "enable.auto.commit": False})
PAYMENT = {"shop": "north", "card": "4111111111111111", "age": 41}
PROTO = """name: "pay.proto" syntax: "proto3" message_type { name: "Pay"
    field { name: "shop" number: 1 type: TYPE_STRING label: LABEL_OPTIONAL }
    field { name: "card" number: 2 type: TYPE_STRING label: LABEL_OPTIONAL }
    field { name: "age" number: 3 type: TYPE_INT32 label: LABEL_OPTIONAL } }"""


def avro(card="card", doc=""):
    fields = [{"name": name, "type": "string"} for name in ("shop", card)] + [{"name": "age", "type": "int"}]
    text = json.dumps({"type": "record", "name": "Pay", "doc": doc, "fields": fields})
    return AvroSerializer(registry, text), AvroDeserializer(registry)


def protobuf():
    pool = descriptor_pool.DescriptorPool()
    pool.Add(text_format.Parse(PROTO, descriptor_pb2.FileDescriptorProto()))
    pay = message_factory.GetMessageClass(pool.FindMessageTypeByName("Pay"))
    write, read = ProtobufSerializer(pay, registry), ProtobufDeserializer(pay)
    return lambda one, of: write(pay(**one), of), lambda one, of: json_format.MessageToDict(read(one, of))


def json_schema():
    properties = {"card": {"type": "string", "pattern": "^[0-9]+$"}, "age": {"type": "integer"}}
    draft = "http://json-schema.org/draft-07/schema#"
    text = json.dumps({"$schema": draft, "title": "Pay", "type": "object", "properties": properties})
    return JSONSerializer(text, registry), JSONDeserializer(text)


def context(topic):
    return SerializationContext(topic, MessageField.VALUE)


FORMATS = {f"{prefix}-avro": avro(), f"{prefix}-protobuf": protobuf(), f"{prefix}-json": json_schema()}
VALUES = {topic: write(PAYMENT, context(topic)) for topic, (write, _) in FORMATS.items()}


def module(*arguments):
    done = subprocess.run(
        [verbatim, "module", *arguments, *address], capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done
    return done.stderr + done.stdout


def deploy(*options, topics=f"{prefix}-.*"):
    return module("deploy", "bundled:schema-registry", "--topics", topics, *options)


def send(producer, topic, value, count=1):
    """Returns the error code and the offset of each record."""
    results = []
    for _ in range(count):
        producer.produce(
            topic,
            value,
            on_delivery=lambda error, one: results.append((error and error.code(), one.offset())),
        )
    assert producer.flush(120) == 0
    return results


def keep_busy(done):
    while not done.wait(0.3):
        for topic, value in VALUES.items():
            assert {code for code, _ in send(shop, topic, value, 99)} == {None}


def read(topic, offset):
    consumer.assign([TopicPartition(topic, 0, offset)])
    return FORMATS[topic][1](consumer.poll(60).value(), context(topic))


def stored(topic):
    ((code, offset),) = send(legacy, topic, VALUES[topic])
    assert code is None, (topic, code)
    return read(topic, offset)


def watch_and_enforce():
    deploy("--registry", url, "--watch")
    for topic, value in VALUES.items():
        assert send(legacy, topic, value[:-1])[0][0] is None
    topic = f"{prefix}-avro"
    unfetched = avro(doc="not fetched yet")[0](PAYMENT, context(topic))
    assert {code for code, _ in send(shop, topic, unfetched, 99)} == {None}
    status = module("status")
    assert any(" skip " in line and "shop at" in line for line in status.splitlines()), status
    refusals = [line for line in status.splitlines() if " refuse " in line]
    assert len(refusals) == 3 and all("legacy at" in line for line in refusals), status
    assert PAYMENT["card"] not in status and "north" not in status, status
    assert "legacy at" in module("enforce", "schema-registry", "--topics", f"{prefix}-.*")
    for topic, value in VALUES.items():
        assert send(legacy, topic, value[:-1])[0][0] == KafkaError.INVALID_RECORD
        assert stored(topic) == PAYMENT


def add_masks():
    assert deploy("--mask", "$.crad", "--dry-run").count("warning: $.crad matches nothing") == 3
    for mask, age in ("$.card", 41), ("$.age=18", 18):
        printed = deploy("--mask", mask)
        assert "warning" not in printed, printed
        for topic in VALUES:
            payment = stored(topic)
            assert "4111" not in payment.pop("card") and payment == {"shop": "north", "age": age}, topic
    assert "masking $.age; masking $.card" in module("status")


def a_renamed_field_waits():
    topic, results = f"{prefix}-avro", []
    renamed = avro("pan")[0]({**PAYMENT, "pan": PAYMENT["card"]}, context(topic))
    legacy.produce(topic, renamed, on_delivery=lambda error, one: results.append((error, one.offset())))
    assert "$.pan" in deploy("--dry-run", topics=topic)
    assert legacy.flush(2) == 1, results
    deploy("--mask", "$.pan", topics=topic)
    assert legacy.flush(120) == 0 and results[0][0] is None, results
    assert read(topic, results[0][1])["pan"] == "***"


def redact_follows_the_validation():
    topic = f"{prefix}-json"
    deploy("--unmask", "$.age", topics=topic)
    assert "may not read" in module("deploy", "bundled:redact", "--topics", topic, "--mask", "$.age")
    consumer.assign([TopicPartition(topic, 0, send(legacy, topic, VALUES[topic])[0][1])])
    assert json.loads(consumer.poll(60).value()[5:]) == {"shop": "north", "card": "0", "age": "***"}
    assert send(legacy, topic, VALUES[topic].replace(b"41}", b"[]}"))[0][0] == KafkaError.INVALID_RECORD


with ThreadPoolExecutor() as threads:
    finished = threading.Event()
    traffic = threads.submit(keep_busy, finished)
    try:
        for step in watch_and_enforce, add_masks, a_renamed_field_waits, redact_follows_the_validation:
            step()
    finally:
        finished.set()
    traffic.result()
print("no valid record has failed")
