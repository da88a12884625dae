"""A pytest plugin that gives the tests a listener of the running host whenever they would start a broker.

The suite's own variable KAFKA_URI knows only one listener, and disables the tests of SASL.
"""

import os

from kafka import KafkaAdminClient
from test.integration.fixtures import KafkaFixture, client_params

ADDRESSES = {"PLAINTEXT": "PLAINTEXT_ADDRESS", "SASL_PLAINTEXT": "SASL_ADDRESS", "SSL": "TLS_ADDRESS"}


def listener(broker_id, transport="PLAINTEXT", sasl_mechanism=None, **_options):
    host, port = os.environ[ADDRESSES[transport]].split(":")
    broker = KafkaFixture(
        host,
        int(port),
        broker_id,
        external=True,
        partitions=4,
        transport=transport,
        sasl_mechanism=sasl_mechanism,
    )
    broker.ssl_dir = os.environ["TLS_FOLDER"]
    broker.child.dump_logs = lambda: None
    return broker


def topic_names(broker):
    """Replaces a call of kafka-topics.sh."""
    with KafkaAdminClient(**client_params(broker)) as admin:
        return admin.list_topics()


os.environ.pop("KAFKA_URI", None)
KafkaFixture.instance = staticmethod(listener)
KafkaFixture.get_topic_names = topic_names
