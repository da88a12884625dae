"""A pytest plugin.

Some tests expect the broker to create topics automatically, which a host does not do by default. The plugin creates such
a topic before its first record.

If a consumer subscribes while it receives the answer to its first Metadata request, it ignores the topic until the next
refresh, five minutes later. With a broker that answers within a fraction of a millisecond, this affects one of five
consumers. Therefore, the plugin waits for the first answer, also for topics that are passed to the constructor.

It also waits for metadata after the subscription. Otherwise, the leader of a group joins a second time when they arrive,
and never takes its assignment if a poll ends during this join.
"""

from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer
from kafka.errors import TopicAlreadyExistsError

created = set()
send = KafkaProducer.send
subscribe = KafkaConsumer.subscribe
initialize = KafkaConsumer.__init__


def send_to_a_topic_that_exists(producer, topic, *arguments, **options):
    if topic not in created and producer.config["security_protocol"] == "PLAINTEXT":
        admin = KafkaAdminClient(bootstrap_servers=producer.config["bootstrap_servers"])
        try:
            admin.create_topics({topic: {"num_partitions": 4, "replication_factor": 1}}, wait_for_metadata=True)
        except TopicAlreadyExistsError:
            pass
        admin.close()
        created.add(topic)
    return send(producer, topic, *arguments, **options)


def subscribe_after_the_first_answer(consumer, *arguments, **options):
    consumer.topics()
    subscribe(consumer, *arguments, **options)
    consumer.topics()


def initialize_and_subscribe(consumer, *topics, **options):
    initialize(consumer, **options)
    if topics:
        consumer.subscribe(topics)


KafkaConsumer.__init__ = initialize_and_subscribe
KafkaProducer.send = send_to_a_topic_that_exists
KafkaConsumer.subscribe = subscribe_after_the_first_answer
