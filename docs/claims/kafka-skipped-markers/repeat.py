"""Shows that Kafka delivers a record of an aborted transaction: repeat.py LIB.

LIB is the directory of Kafka's jars. It needs Java and confluent-kafka. Two brokers listen on the
loopback address; n1 is the controller and the transaction coordinator, and n2 has the topic.
"""

from __future__ import annotations

import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

LIMIT_S = 300
JAVA = ("java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", f"{sys.argv[1]}/*")
CLIENT = {"bootstrap.servers": "127.0.0.1:29091", "log_level": 0}
SETTINGS = """
node.id={node}
process.roles={roles}
listeners=PLAINTEXT://127.0.0.1:2909{node}{controller}
advertised.listeners=PLAINTEXT://127.0.0.1:2909{node}
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
controller.quorum.voters=1@127.0.0.1:29090
log.dirs={data}
offsets.topic.replication.factor=1
transaction.state.log.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
"""


def start(node: int, folder: Path, running: ExitStack) -> subprocess.Popen[bytes]:
    """Start a broker, which is killed at the end."""
    config = folder / f"n{node}.properties"
    if not config.exists():
        roles, controller = "broker", ""
        if node == 1:
            roles, controller = "broker,controller", ",CONTROLLER://127.0.0.1:29090"
        data = folder / f"n{node}"
        config.write_text(SETTINGS.format(node=node, roles=roles, controller=controller, data=data))
        arguments = ("format", "-t", "c3BsaXRicmFpbi1yZXBlYQ", "-c", config)
        subprocess.run(
            (*JAVA, "kafka.tools.StorageTool", *arguments), check=True, capture_output=True
        )
    quiet = subprocess.DEVNULL
    command = (*JAVA, "kafka.Kafka", config)
    broker = running.enter_context(subprocess.Popen(command, stdout=quiet, stderr=quiet))
    running.callback(broker.kill)
    return broker


def wait_until(is_so: Callable[[], bool]) -> None:
    """Wait for a condition, or exit."""
    deadline_s = time.monotonic() + LIMIT_S
    while not is_so():
        if time.monotonic() > deadline_s:
            sys.exit("Kafka did not get there in time")
        time.sleep(0.5)


def committed_records() -> list[str]:
    """Return what a consumer with `read_committed` gets."""
    own = {"group.id": "none", "isolation.level": "read_committed", "enable.partition.eof": True}
    consumer, found = Consumer(CLIENT | own | {"enable.auto.commit": False}), []
    consumer.assign([TopicPartition("records", 0, 0)])
    while message := consumer.poll(LIMIT_S):
        if message.error() is None:
            found.append(message.value().decode())
        elif message.error().code() == KafkaError._PARTITION_EOF and found:  # noqa: SLF001
            break
    consumer.close()
    return found


def main(folder: Path, running: ExitStack) -> None:
    """Abort a transaction while its partition has no leader, then commit another."""
    start(1, folder, running)
    producer = Producer(CLIENT | {"transactional.id": "one", "transaction.timeout.ms": 600_000})
    producer.init_transactions(LIMIT_S)
    admin, n2 = AdminClient(CLIENT), start(2, folder, running)
    wait_until(lambda: 2 in admin.list_topics(timeout=LIMIT_S).brokers)
    admin.create_topics([NewTopic("records", 1, replica_assignment=[[2]])])["records"].result()

    def leader() -> int | None:
        topic = admin.list_topics(timeout=LIMIT_S).topics.get("records")
        return topic.partitions[0].leader if topic else None

    wait_until(lambda: leader() == 2)
    print("begin; send 'aborted'")
    producer.begin_transaction()
    producer.produce("records", "aborted")
    producer.flush(LIMIT_S)
    n2.terminate()
    n2.wait()
    wait_until(lambda: leader() == -1)
    print("n2 is stopped; abort")
    producer.abort_transaction(LIMIT_S)
    start(2, folder, running)
    wait_until(lambda: leader() == 2)
    print("n2 is back; begin; send 'committed'; commit")
    producer.begin_transaction()
    producer.produce("records", "committed")
    producer.commit_transaction(LIMIT_S)
    print("read_committed:", committed_records())


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as name, ExitStack() as stack:
        main(Path(name), stack)
