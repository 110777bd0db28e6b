"""What validation costs a broker, and a start with 100,000 schemas. Started by `bench/run --schemas`."""

import json
import os
import pathlib
import statistics
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "tests"))

from harness import mirrors, wire
from harness.apis import Api, framed, record, with_apis
from harness.broker import Broker
from harness.monitoring import milena
from host import GIB, back_memory, memory_mib
from tier import show

ROUNDS, BATCHES, RECORDS = 30, 100, 250
SCHEMAS = 100_000


def cpu_seconds(broker: Broker) -> float:
    """More exact than clock ticks. No thread ends within a round."""
    return (
        sum(int(it.read_text().split()[0]) for it in pathlib.Path(f"/proc/{broker.pid}/task").glob("*/schedstat")) / 1e9
    )


def validation(broker: Broker, codec: str) -> None:
    """Records of 1 KiB. The topics take turns in short rounds, so that a disturbance meets all alike."""
    spent: dict[str, list[float]] = {"none": [], "id": [], "payload": []}
    for kind in spent:
        number = Api(broker).register(f"{codec}-{kind}-value", record(*"abcdefghi", {"name": "text", "type": "string"}))
        mirrors.create(broker, f"{codec}-{kind}", milena_schema_validation=kind)
    values = (framed(number, bytes(9) + wire.sized(os.urandom(126).hex().encode() * 4)) for _ in range(RECORDS))
    batch = wire.batch([(None, it) for it in values], codec=codec)
    back_memory(len(spent) * ROUNDS * BATCHES * len(batch))
    with wire.Peer(broker.address) as peer:
        for kind, seconds in [*spent.items()] * ROUNDS:
            before = cpu_seconds(broker)
            assert all(wire.produce(peer, f"{codec}-{kind}", batch)["error_code"] == 0 for _ in range(BATCHES))
            seconds.append(cpu_seconds(broker) - before)
    plain = spent.pop("none")
    show(
        f"compression {codec}: broker CPU without validation, s/GiB",
        statistics.median(plain) * GIB / (BATCHES * RECORDS << 10),
    )
    for kind, seconds in spent.items():
        show(
            f"  with milena.schema.validation={kind}, times that",
            statistics.median(a / b for a, b in zip(seconds, plain, strict=True)),
        )


def many_schemas(broker: Broker) -> None:
    entries = (
        {
            "subject": f"s{it // 10}",
            "version": 1 + it % 10,
            "id": 1 + it,
            "schema": json.dumps(record(*"abcd", f"f{it}")),
        }
        for it in range(SCHEMAS)
    )
    (broker.directory / "all.json").write_text(json.dumps({"items": [{"schema": it} for it in entries]}))
    milena(broker, "schema", "import", broker.directory / "all.json")
    starts = []
    for _ in range(3):
        broker.stop()
        starts.append(broker.start())
        assert Api(broker).get(f"/schemas/ids/{SCHEMAS}")["version"] == 10
    show("a start with 100,000 schemas, s (goal 1)", statistics.median(starts))
    show("  resident memory, MiB", memory_mib(broker, "VmRSS"))


def main() -> None:
    print(f"Load average {os.getloadavg()[0]:.1f}.")
    with tempfile.TemporaryDirectory(prefix="milena-bench-") as folder:
        with with_apis(Broker(pathlib.Path(folder, "many"))) as broker:
            many_schemas(broker)
        with with_apis(Broker(pathlib.Path(folder, "checked"))) as broker:
            validation(broker, "none")
            validation(broker, "lz4")


if __name__ == "__main__":
    main()
