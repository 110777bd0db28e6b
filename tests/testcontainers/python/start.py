"""start.py IMAGE [kraft]: starts Testcontainers' Kafka, prints its address, and stops it at the end of input."""

import sys

from testcontainers.community.kafka import KafkaContainer

container = KafkaContainer(sys.argv[1])
if sys.argv[2:] == ["kraft"]:
    container.with_kraft()
with container as kafka:
    print(kafka.get_bootstrap_server(), flush=True)
    sys.stdin.read()
