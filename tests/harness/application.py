"""An application that goes on while an operator works: a producer and a consumer of librdkafka, with default settings."""

import itertools
import threading
from typing import Any, Self

from confluent_kafka import Consumer, Producer

from harness.waiting import LIMIT, until

NUMBERS = itertools.count()


class Application:
    """Writes rising numbers to `orders`, and reads them as the group `billing`."""

    def __init__(self, bootstrap: str, consumes: bool = True) -> None:
        self.settings = {"bootstrap.servers": bootstrap, "log_level": 0}
        # Partition and offset by number.
        self.acked: dict[int, tuple[int, int]] = {}
        self.consumed: set[int] = set()
        self.stopped, self.flush_s = threading.Event(), LIMIT
        self.threads = [threading.Thread(target=it, daemon=True) for it in (self.produce, self.consume)[: 1 + consumes]]

    def produce(self) -> None:
        def note(error: Any, record: Any) -> None:
            if not error:
                self.acked[int(record.value())] = (record.partition(), record.offset())

        producer = Producer(self.settings)
        while not self.stopped.wait(0.02):
            number = next(NUMBERS)
            producer.produce("orders", str(number), f"key-{number % 16}", on_delivery=note)
            producer.poll(0)
        producer.flush(self.flush_s)
        producer.purge()

    def consume(self) -> None:
        consumer = Consumer(self.settings | {"group.id": "billing", "auto.offset.reset": "earliest"})
        consumer.subscribe(["orders"])
        while not self.stopped.is_set():
            if (record := consumer.poll(0.1)) and not record.error():
                self.consumed.add(int(record.value()))
        consumer.close()

    def wait_acked(self, count: int = 100) -> None:
        """For so many further records, which take at least a second for each 50."""
        wanted = len(self.acked) + count
        until(lambda: len(self.acked), meets=lambda it: it >= wanted)

    def wait_consumed(self) -> None:
        """For all that is acknowledged by now."""
        acked = set(self.acked.copy())
        until(lambda: acked - self.consumed.copy(), meets=lambda it: not it)

    def __enter__(self) -> Self:
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stopped.set()
        for thread in self.threads:
            thread.join(self.flush_s + 1)
