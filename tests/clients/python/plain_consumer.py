"""A consumer with its library's default settings: CLIENT BOOTSTRAP TOPIC GROUP MODE [SETTING=VALUE]...

It prints the value of each record. In the MODE `stuck` it never finishes the work on its first one. SIGTERM closes it.
"""

import asyncio
import signal
import sys
import time
from collections.abc import Callable

CLIENT, BOOTSTRAP, TOPIC, GROUP, MODE, *PAIRS = sys.argv[1:]
SETTINGS = dict(it.split("=") for it in PAIRS)
KEYWORDS = {name.replace(".", "_"): int(value) for name, value in SETTINGS.items() if value.isdigit()}
stopped: list[int] = []


def work(value: bytes) -> float:
    """Returns the seconds that it takes."""
    print(value.decode(), flush=True)
    return 3600 if MODE == "stuck" else 0


def confluent() -> None:
    from confluent_kafka import Consumer

    consumer = Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": GROUP} | SETTINGS)
    consumer.subscribe([TOPIC])
    while not stopped:
        if (message := consumer.poll(0.1)) is not None and not message.error():
            time.sleep(work(message.value()))
            if SETTINGS.get("enable.auto.offset.store") == "false":
                consumer.store_offsets(message)
    consumer.close()


def kafka_python() -> None:
    from kafka import KafkaConsumer

    consumer = KafkaConsumer(TOPIC, bootstrap_servers=BOOTSTRAP, group_id=GROUP, **KEYWORDS)
    while not stopped:
        for record in (it for some in consumer.poll(100).values() for it in some):
            time.sleep(work(record.value))
    consumer.close()


async def aiokafka() -> None:
    from aiokafka import AIOKafkaConsumer

    async with AIOKafkaConsumer(TOPIC, bootstrap_servers=BOOTSTRAP, group_id=GROUP, **KEYWORDS) as consumer:
        while not stopped:
            for record in [it for some in (await consumer.getmany(timeout_ms=100)).values() for it in some]:
                await asyncio.sleep(work(record.value))


CLIENTS: dict[str, Callable[[], None]] = {
    "confluent-kafka": confluent,
    "kafka-python": kafka_python,
    "aiokafka": lambda: asyncio.run(aiokafka()),
}
signal.signal(signal.SIGTERM, lambda number, _: stopped.append(number))
CLIENTS[CLIENT]()
