"""What a broker for each test costs: pytest with the wheel, in an empty project."""

import os
import pathlib
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "tests"))

from harness import for_tests

TESTS = 50
SOURCE = f"""
import pytest
from confluent_kafka import Consumer, Producer

@pytest.mark.milena(topics={{"orders": 1}})
@pytest.mark.parametrize("number", range({TESTS}))
def test_order_is_read_in_a_group(kafka, number):
    client = {{"bootstrap.servers": kafka.bootstrap}}
    producer = Producer(client)
    producer.produce("orders", str(number))
    assert producer.flush(30) == 0
    with Consumer({{**client, "group.id": "shop", "auto.offset.reset": "earliest"}}) as consumer:
        consumer.subscribe(["orders"])
        assert consumer.poll(30).value() == str(number).encode()
"""


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="milena-bench-") as name:
        folder = pathlib.Path(name)
        project = for_tests.python_project(folder, for_tests.build(folder / "files", "wheel"), "pytest-xdist==3.9.0")
        project.write("test_orders.py", SOURCE)
        print(f"{TESTS} tests with a broker each; each writes a record and reads it in a group.")
        for command in "pytest", "pytest -n 4":
            began = time.monotonic()
            project.run(f"{command} test_orders.py")
            print(f"{command:12} {time.monotonic() - began:5.1f} s, load average {os.getloadavg()[0]:.1f}")


if __name__ == "__main__":
    main()
