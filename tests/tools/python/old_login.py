"""Logs in with kafka-python 2.0, which uses version 0 of SaslHandshake. Prints the topics, or `refused`."""

import sys

from kafka import KafkaConsumer
from kafka.errors import NoBrokersAvailable

address, authority, mechanism, user, password = sys.argv[1:]
try:
    consumer = KafkaConsumer(
        bootstrap_servers=address,
        security_protocol="SASL_SSL",
        ssl_cafile=authority,
        sasl_mechanism=mechanism,
        sasl_plain_username=user,
        sasl_plain_password=password,
        api_version_auto_timeout_ms=60_000,
    )
except NoBrokersAvailable:
    print("refused")
else:
    print(*consumer.topics())
