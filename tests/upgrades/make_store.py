"""Writes the directory and the tiered storage of the build in MILENA_BIN to an archive: make_store.py FILE.tar.gz"""

import pathlib
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from harness import mirrors, tiers
from harness.broker import Broker
from harness.monitoring import milena

with tempfile.TemporaryDirectory() as name:
    folder = pathlib.Path(name)
    with Broker(folder / "broker", tiers.in_folder(folder / "store") | {"milena.disk.ballast.bytes": "0"}) as broker:
        for topic in ("orders", "deleted"):
            mirrors.create(broker, topic, retention_ms=-1, **tiers.TIERED)
        producer = mirrors.transactional(broker, "shop")
        mirrors.begin(producer, "orders", "dropped").abort_transaction()
        mirrors.begin(producer, "orders", "kept").commit_transaction()
        tiers.wait_offset(broker, "orders", tiers.EARLIEST_LOCAL, 4)
        for topic, values in (("orders", "ab"), ("deleted", ["gone"])):
            mirrors.write(broker, topic, *values)
            tiers.wait_remote(broker, topic)
        milena(broker, "topic", "delete", "deleted")
        mirrors.commit(broker, "billing", "orders", 4, "note")
        for schema in ('"int"', '"long"'):
            milena(broker, "schema", "register", "orders-key", "-", stdin=schema)
        changed = time.monotonic()
        tiers.wait_backed_up(broker, lambda: time.monotonic() - changed)
        broker.kill()
    subprocess.run(["tar", "-czf", sys.argv[1], "-C", folder, "broker/data", "store"], check=True)
