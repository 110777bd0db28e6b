"""load.py TOPIC SETTING=VALUE...: librdkafka writes 20 numbered records a second, and reads them in a group.

Prints `started` when records arrive. When standard input ends, it reads the rest and prints the outcome as JSON.
"""

import json
import select
import sys
import time

from confluent_kafka import Consumer, Producer

WARM_UP = 40

topic, *settings = sys.argv[1:]
config = dict(it.split("=", 1) for it in settings)
producer = Producer(config)
consumer = Consumer({"group.id": topic, "auto.offset.reset": "earliest", **config})
consumer.subscribe([topic])
sent, offsets, errors, longest = [], {}, set(), {}


def waited(kind, number):
    if number >= WARM_UP:
        wait = round(1000 * (time.monotonic() - sent[number]))
        if wait > max(longest.get(kind, 0), 1000):
            print(time.strftime("%T"), kind, wait, "ms", file=sys.stderr)
        longest[kind] = max(longest.get(kind, 0), wait)


def delivered(error, record):
    if error:
        errors.add(error.name())
    waited("producer", int(record.key()))


def send():
    sent.append(time.monotonic())
    producer.produce(topic, "x", str(len(sent) - 1), on_delivery=delivered)


def poll():
    producer.poll(0)
    for record in consumer.consume(5000, 0.05):
        if record.error():
            errors.add(record.error().name())
        elif (number := int(record.key())) not in offsets:
            offsets[number] = record.offset()
            waited("consumer", number)
        elif offsets[number] != record.offset() and "enable.idempotence" in config:
            errors.add("a record was written twice")


def catch_up():
    end = time.monotonic() + 120
    while time.monotonic() < end and (len(producer) or len(offsets) < len(sent)):
        poll()


for _ in range(WARM_UP):
    send()
catch_up()
print("started" if len(offsets) == WARM_UP else errors, flush=True)
while not select.select([sys.stdin], [], [], 0)[0]:
    send()
    poll()
catch_up()
print(json.dumps({"sent": len(sent), "read": len(offsets), "errors": "; ".join(errors), "longest_ms": longest}))
consumer.close()
