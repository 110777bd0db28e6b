"""The probe's observations in a form that is the same at any hour and on any machine, for a recording.

Two brokers that are asked in one run get the same bytes. A recording meets other ones: another timestamp, hence another
checksum, and the gzip of another zlib. Each part is replaced only if it is exactly what this run expects, so a wrong byte
still shows.
"""

import gzip
import re
import struct
import zlib
from typing import Any

import crc32c

from harness import wire
from harness.broker import Broker
from harness.probe import BASE_MS

# Positions in a record batch.
LENGTH_END, CRC_START, ATTRIBUTES_START, RECORDS_START = 12, 17, 21, 61
# The whole partition as hex. Its size depends on zlib too.
ALL_FETCHED = "Fetch/all/isolation 0/v11/responses/fetched/partitions/0/records"


def portable(seen: dict[str, Any], broker: Broker) -> dict[str, Any]:
    found = {path: portable_value(path, seen[path], broker) for path in sorted(seen)}
    for path, value in seen.items():
        if path.endswith("/fetched/partitions/0/partition_size") and value == len(seen[ALL_FETCHED]) // 2:
            found[path] = "<size of the fetched batches>"
    return found


def portable_value(path: str, value: Any, broker: Broker) -> Any:
    if isinstance(value, list):
        return [portable_value(path, each, broker) for each in value]
    if not isinstance(value, str):
        return value
    if path.startswith("Fetch/") and re.fullmatch(f"([0-9a-f]{{2}}){{{RECORDS_START},}}", value):
        value = batches(bytes.fromhex(value))
    value = value.replace(struct.pack(">q", BASE_MS).hex(), "<base time>")
    value = value.replace(f"127.0.0.1:{broker.port + 1}", "127.0.0.1:CONTROLLER_PORT")
    # The folders of two brokers differ, as they do in a live comparison.
    return value.replace(str(broker.directory), f"<folder of {broker.kind}>")


def batches(records: bytes) -> str:
    """Whole batches one by one, and the rest as it is."""
    parts = []
    while len(records) >= RECORDS_START:
        end = LENGTH_END + int.from_bytes(records[LENGTH_END - 4 : LENGTH_END], "big")
        if not RECORDS_START <= end <= len(records):
            break
        parts.append(batch(records[:end]))
        records = records[end:]
    return " ".join([*parts, records.hex()]).rstrip()


def batch(whole: bytes) -> str:
    if int.from_bytes(whole[CRC_START:ATTRIBUTES_START], "big") != crc32c.crc32c(whole[ATTRIBUTES_START:]):
        return whole.hex()
    offset, epoch_and_magic = whole[: LENGTH_END - 4], whole[LENGTH_END:CRC_START]
    header = f"{offset.hex()}<length>{epoch_and_magic.hex()}<crc>{whole[ATTRIBUTES_START:RECORDS_START].hex()}"
    return header + payload(whole[RECORDS_START:])


def payload(stored: bytes) -> str:
    try:
        content = gzip.decompress(stored)
    except OSError, EOFError, zlib.error:
        return stored.hex()
    _, compress = wire.COMPRESS["gzip"]
    return f"<gzip of {content.hex()}>" if compress(content) == stored else stored.hex()
