"""Writes records with the serializers of confluent-kafka, and checks which of them the rule lets through.

Usage: serializers.py BOOTSTRAP REGISTRY. The topics avro, protobuf and json have the default strategy. The
topic by-record has RecordNameStrategy, and by-both TopicRecordNameStrategy for values and keys.
"""

import json
import sys

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    record_subject_name_strategy,
    topic_record_subject_name_strategy,
)
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format, timestamp_pb2

bootstrap, url = sys.argv[1:]
registry = SchemaRegistryClient({"url": url})
# Without retries, each new schema must be fetched within its first request.
producer = Producer({"bootstrap.servers": bootstrap, "retries": 0})
accepted = {}

DRAFT = "http://json-schema.org/draft-07/schema#"
MONEY = """name: "shop/money.proto" package: "shop" syntax: "proto3"
    message_type { name: "Money" field { name: "cents" number: 1 type: TYPE_INT64 label: LABEL_OPTIONAL } }"""
ORDER = """name: "shop/order.proto" package: "shop" syntax: "proto3"
    dependency: "shop/money.proto" dependency: "google/protobuf/timestamp.proto"
    message_type { name: "Unused" }
    message_type { name: "Sale"
        field { name: "id" number: 1 type: TYPE_STRING label: LABEL_OPTIONAL }
        field { name: "price" number: 2 type: TYPE_MESSAGE type_name: ".shop.Money" label: LABEL_OPTIONAL }
        field { name: "at" number: 3 type: TYPE_MESSAGE type_name: ".google.protobuf.Timestamp"
            label: LABEL_OPTIONAL }
        MORE }"""


def send(topic, value, key=None):
    errors = []
    producer.produce(topic, value, key, partition=0, on_delivery=lambda error, _: errors.append(error))
    producer.flush(120)
    (error,) = errors
    return error


def passes(topic, value, key=None):
    error = send(topic, value, key)
    assert error is None, (topic, value, error)
    accepted.setdefault(topic, []).append(value)
    return value


def is_refused(topic, value, key=None):
    error = send(topic, value, key)
    assert error is not None and error.code() == KafkaError.INVALID_RECORD, (topic, value, error)


def of_value(topic):
    return SerializationContext(topic, MessageField.VALUE)


def reference(name, subject, text, kind):
    registry.register_schema(subject, Schema(json.dumps(text), kind))
    return SchemaReference(name, subject, 1)


def avro(fields, conf=None):
    money = {"type": "record", "name": "shop.Money", "fields": [{"name": "cents", "type": "long"}]}
    fields = [{"name": "id", "type": "string"}, {"name": "price", "type": "shop.Money"}, *fields]
    text = json.dumps({"type": "record", "name": "Order", "namespace": "shop", "fields": fields})
    references = [reference("shop.Money", "money/avro", money, "AVRO")]
    return AvroSerializer(registry, Schema(text, "AVRO", references), conf=conf)


def protobuf(more, conf=None):
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(timestamp_pb2.DESCRIPTOR.serialized_pb)
    for text in MONEY, ORDER.replace("MORE", more):
        pool.Add(text_format.Parse(text, descriptor_pb2.FileDescriptorProto()))
    sale = message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Sale"))
    serializer = ProtobufSerializer(sale, registry, conf)
    return lambda fields, context: serializer(sale(**fields), context)


def json_schema(properties, conf=None):
    cents = {"cents": {"type": "integer", "minimum": 0}}
    money = {"$schema": DRAFT, "type": "object", "required": ["cents"], "properties": cents}
    properties = {"id": {"type": "string"}, "price": {"$ref": "money.json"}, **properties}
    text = json.dumps({"$schema": DRAFT, "title": "Purchase", "type": "object", "properties": properties})
    references = [reference("money.json", "money/json", money, "JSON")]
    return JSONSerializer(Schema(text, "JSON", references), registry, conf=conf)


def evolve(topic, first, second):
    """Returns a value of each version. The first version stays valid."""
    order = {"id": "a", "price": {"cents": 100}}
    old = passes(topic, first(order, of_value(topic)))
    new = passes(topic, second({**order, "note": "fragile"}, of_value(topic)))
    assert old[:5] != new[:5]
    passes(topic, old)
    passes(topic, None)
    for wrong in new[:-1], b"plain text", b"\0\0\x0f\x42\x3f" + new[5:], b"":
        is_refused(topic, wrong)
    return old, new


def by_topic():
    note = {"name": "note", "type": ["null", "string"], "default": None}
    old, new = evolve("avro", avro([]), avro([note]))
    is_refused("avro", old[:5] + new[5:])
    is_refused("avro", new[:5] + old[5:])
    note = 'field { name: "note" number: 4 type: TYPE_STRING label: LABEL_OPTIONAL }'
    _, of_protobuf = evolve("protobuf", protobuf(""), protobuf(note))
    is_refused("protobuf", of_protobuf.replace(b"fragile", b"fragil\xff"))
    _, of_json = evolve("json", json_schema({}), json_schema({"note": {"type": "string"}}))
    is_refused("json", of_json.replace(b"100", b"-1"))
    is_refused("json", of_json.replace(b'"fragile"', b"7"))
    # The same schema belongs to a topic from the moment that it is registered for it.
    is_refused("json", old)
    passes("json", avro([])({"id": "a", "price": {"cents": 1}}, of_value("json")))
    return old


def by_name(of_other_subject):
    order = {"id": "a", "price": {"cents": 100}}
    is_refused("by-record", of_other_subject)
    for topic, strategy in (
        ("by-record", record_subject_name_strategy),
        ("by-both", topic_record_subject_name_strategy),
    ):
        conf = {"subject.name.strategy": strategy}
        values = [
            passes(topic, serializer(order, of_value(topic)))
            for serializer in (avro([], conf), protobuf("", conf), json_schema({}, conf))
        ]
    key = avro([], conf)(order, SerializationContext("by-both", MessageField.KEY))
    passes("by-both", values[0], key)
    is_refused("by-both", values[0], key[:-1])
    passes("by-record", values[0], b"any key")


def only_accepted_records_are_stored():
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "none", "enable.auto.commit": False})
    for topic, values in accepted.items():
        partition = TopicPartition(topic, 0, 0)
        assert consumer.get_watermark_offsets(partition, timeout=60) == (0, len(values)), topic
        consumer.assign([partition])
        assert [record.value() for record in consumer.consume(len(values), 60)] == values, topic


by_name(by_topic())
only_accepted_records_are_stored()
print(sum(map(len, accepted.values())), "records are stored")
