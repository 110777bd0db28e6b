"""Share sessions by hand: requests that fetch and acknowledge records, and what their answers mean."""

import struct
import uuid
from collections.abc import Sequence
from typing import Any

from harness.jar_messages import Fields
from harness.wire import Peer

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
OPEN, CLOSE = 0, -1
GROUP_RESOURCE = 32

# First offset, last offset, and one type for all of them or one for each.
Acknowledgement = tuple[int, ...]
# First offset, last offset, delivery count.
Range = tuple[int, int, int]


def partition_fields(
    topic_id: uuid.UUID,
    acknowledgements: Sequence[Acknowledgement] = (),
    index: int = 0,
) -> list[Fields]:
    """The field `topics` of ShareFetch and ShareAcknowledge for one partition."""
    batches = [
        {"first_offset": first, "last_offset": last, "acknowledge_types": types}
        for first, last, *types in acknowledgements
    ]
    partition = {"partition_index": index, "acknowledgement_batches": batches}
    return [{"topic_id": topic_id, "partitions": [partition]}]


def fetch_fields(**fields: Any) -> Fields:
    """A ShareFetch that does not wait."""
    limits = {
        "min_bytes": 1,
        "max_bytes": 1 << 20,
        "max_records": 500,
        "batch_size": 500,
    }
    return {"max_wait_ms": 0, "forgotten_topics_data": [], **limits, **fields}


def settings_fields(
    group: str, settings: dict[str, object], kind: int = GROUP_RESOURCE
) -> Fields:
    """An IncrementalAlterConfigs that sets settings of a group."""
    configs = [
        {"name": name, "config_operation": 0, "value": str(value)}
        for name, value in settings.items()
    ]
    resource = {"resource_type": kind, "resource_name": group, "configs": configs}
    return {"resources": [resource], "validate_only": False}


def partitions_of(answer: Fields) -> list[Fields]:
    return [it for topic in answer["responses"] for it in topic["partitions"]]


def acquired(partition: Fields) -> list[Range]:
    """Adjacent ranges with the same delivery count are joined: brokers are free to split them."""
    ranges: list[Range] = []
    for it in partition["acquired_records"]:
        first, last, count = it["first_offset"], it["last_offset"], it["delivery_count"]
        if ranges and ranges[-1][1:] == (first - 1, count):
            first = ranges.pop()[0]
        ranges.append((first, last, count))
    return ranges


def offsets_in(records: bytes) -> set[int]:
    """The offsets that these record batches cover."""
    offsets: set[int] = set()
    while records:
        base, length, last_delta = struct.unpack_from(">qi11xi", records)
        offsets.update(range(base, base + last_delta + 1))
        records = records[12 + length :]
    return offsets


class ShareSession:
    """One member's connection to a broker, about partition 0 of a topic unless a request names others."""

    def __init__(
        self, address: str, group: str, member: str, topic_id: uuid.UUID
    ) -> None:
        self.peer, self.topic_id, self.epoch = (
            Peer(address, patience=60),
            topic_id,
            OPEN,
        )
        self.names = {"group_id": group, "member_id": member}

    def ask(
        self,
        name: str,
        *acknowledgements: Acknowledgement,
        version: int = 2,
        **fields: Any,
    ) -> Fields:
        """ShareFetch or ShareAcknowledge, by default with the epoch that is due."""
        fields = {
            **self.names,
            "share_session_epoch": self.epoch,
            "topics": partition_fields(self.topic_id, acknowledgements),
            **(fetch_fields(**fields) if name == "ShareFetch" else fields),
        }
        answer = self.peer.ask(name, version, **fields)
        if answer["error_code"] == 0:
            self.epoch = fields["share_session_epoch"] + 1
        return answer

    def disconnect(self) -> None:
        self.peer.socket.close()
