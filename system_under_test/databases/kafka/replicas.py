"""What a broker holds of each partition, up to its own high watermark.

Client libraries let the leader choose the replica that they read. This sends Fetch requests itself,
in version 11, the first that followers answer too: https://kafka.apache.org/protocol.

The *high watermark* is the offset up to which records are committed. Records are stored in
*batches*, and replicas that reach the same offset are compared by the checksums of their batches.
"""

import socket
import struct
from collections.abc import Iterator

from splitbrain.core.host import Topology
from splitbrain.core.replica import Replica, build_hashed_replica
from splitbrain.system_under_test.databases.kafka.client import PORT, open_admin, settings

LIMIT_S = 5.0
_MOST_BYTES = 1 << 24
_FETCH = struct.pack(">hhih iiiib ii i", 1, 11, 0, -1, -1, 0, 0, _MOST_BYTES, 0, 0, -1, 1)
"""The fixed start of a request. Its fields, in the groups of the format:

- API key (1: Fetch), version, correlation id, client id (-1: none);
- replica id (-1: a consumer), maximum wait, minimum bytes, maximum bytes, isolation level;
- session id and session epoch (0 and -1: no session);
- the number of topics."""
_PARTITION = struct.Struct(">ihqqqi")
"""The head of a partition in a response: its number, error code, high watermark, last stable
offset, first offset, and the number of aborted transactions (-1: no list)."""
_BATCH = struct.Struct(">qiibIhi")
"""The head of a batch: its first offset, length, leader epoch, format, checksum, attributes, and
the difference between its last and first offsets."""


def read_replica(topology: Topology, node: str) -> Iterator[Replica]:
    """Yield the partitions of which the broker is an in-sync replica; others may yet truncate."""
    address = topology.addresses[node]
    limit_s = LIMIT_S * topology.pace
    with open_admin(settings(address)) as admin:
        topics = admin.list_topics(timeout=limit_s).topics
    with socket.create_connection((address, PORT), limit_s) as broker:
        for name, topic in topics.items():
            for partition_id, partition in topic.partitions.items():
                # Broker ids count the nodes from 1. Internal topics, whose names begin with "__",
                # are skipped, since each broker compacts them at its own times.
                if topology.nodes.index(node) + 1 in partition.isrs and not name.startswith("__"):
                    yield _read_partition(broker, name, partition_id)


def _read_partition(broker: socket.socket, topic: str, partition_id: int) -> Replica:
    """Fetch a partition up to its high watermark, and describe each of its batches."""
    batches: dict[str, str] = {}
    offset = 0
    while True:
        watermark, data = _fetch(broker, topic, partition_id, offset)
        parsed_bytes = 0
        while parsed_bytes + _BATCH.size <= len(data):
            base_offset, length, epoch, _, checksum, _, last_offset_delta = _BATCH.unpack_from(
                data, parsed_bytes
            )
            batches[f"offset {base_offset}"] = f"epoch {epoch}, checksum {checksum:08x}"
            offset = base_offset + last_offset_delta + 1
            parsed_bytes += 12 + length  # the length leaves out the first two fields
        # Also stop if the response had no batch, since asking again would make no progress.
        if offset >= watermark or not parsed_bytes:
            return build_hashed_replica(batches, offset, part=f"partition {topic}-{partition_id}")


def _fetch(broker: socket.socket, topic: str, partition_id: int, offset: int) -> tuple[int, bytes]:
    """Return the high watermark, and the batches from an offset on. Raises: OSError."""
    name = struct.pack(">h", len(topic)) + topic.encode()
    # After the topic's name: the number of partitions (1); the partition, its leader epoch (-1:
    # any), the offset, the log's start (-1: not given), maximum bytes; no forgotten topics, no
    # rack.
    request = (
        _FETCH
        + name
        + struct.pack(">i iiqqi ih", 1, partition_id, -1, offset, -1, _MOST_BYTES, 0, 0)
    )
    broker.sendall(len(request).to_bytes(4) + request)
    with broker.makefile("rb") as answers:
        answer = answers.read(int.from_bytes(answers.read(4)))
    # Skip the header (18 bytes), the topic's name, and the number of its partitions (4).
    start = 18 + len(name) + 4
    _, error, watermark, _, _, aborted = _PARTITION.unpack_from(answer, start)
    if error:
        raise OSError(f"fetching {topic}-{partition_id} failed with Kafka's error {error}")
    # Skip the aborted transactions (16 bytes each), the preferred replica (4), and the length of
    # the records (4).
    return watermark, answer[start + _PARTITION.size + 16 * max(0, aborted) + 8 :]
