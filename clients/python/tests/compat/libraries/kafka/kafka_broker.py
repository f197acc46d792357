"""A Kafka broker on loopback, which is its own controller. The benchmarks use it too."""

import contextlib
import socket
import subprocess
import uuid
from pathlib import Path

from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic
from support.eventually import eventually

JARS = Path(__file__).resolve().parents[6] / ".bin/kafka"
USER, PASSWORD = "tester", "secret"
QUIET = {"log_level": 0}

SETTINGS = """
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@{controller}
controller.listener.names=CONTROLLER
inter.broker.listener.name=PLAINTEXT
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
listeners=PLAINTEXT://{plain},SASL_PLAINTEXT://{sasl},CONTROLLER://{controller}
advertised.listeners=PLAINTEXT://{plain},SASL_PLAINTEXT://{sasl}
sasl.enabled.mechanisms=PLAIN
listener.name.sasl_plaintext.plain.sasl.jaas.config=\
org.apache.kafka.common.security.plain.PlainLoginModule required user_{user}="{password}";
log.dirs={folder}/data
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
log.cleaner.backoff.ms=200
log.cleaner.dedupe.buffer.size=8388608
broker.heartbeat.interval.ms=300
broker.session.timeout.ms=4000
"""


class Broker:
    """One broker, which keeps its addresses and its messages when it is killed and started again."""

    def __init__(self, folder, plain, sasl, controller):
        assert JARS.is_dir(), f"{JARS} is missing: run make kafka-test"
        self.address, self.sasl_address = plain, sasl
        self._settings, self._log = folder / "server.properties", folder / "log"
        self._process = None
        self._settings.write_text(
            SETTINGS.format(plain=plain, sasl=sasl, controller=controller, folder=folder, user=USER, password=PASSWORD)
        )
        storage = ["kafka.tools.StorageTool", "format", "--cluster-id", "A" * 21 + "w", "--config", self._settings]
        done = subprocess.run(self._java(*storage), capture_output=True, text=True)
        assert done.returncode == 0, done.stdout + done.stderr

    @staticmethod
    def _java(*arguments):
        # Without its optimizing compiler, the broker starts in half the time.
        options = ["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData"]
        return ["java", *options, "-Djava.net.preferIPv4Stack=true", "-cp", f"{JARS}/*", *arguments]

    def start(self):
        with open(self._log, "w") as log:
            self._process = subprocess.Popen(self._java("kafka.Kafka", self._settings), stdout=log, stderr=log)
        eventually(
            lambda: self._process.poll() is not None or "Kafka Server started" in self._log.read_text(),
            "the broker",
            seconds=180,
            pause=0.1,
        )
        assert self._process.poll() is None, self._log.read_text()[-5000:]

    def kill(self):
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    @contextlib.contextmanager
    def down(self):
        """Kills the broker, and starts it again after the block."""
        self.kill()
        try:
            yield
        finally:
            self.start()

    def admin(self):
        return AdminClient({"bootstrap.servers": self.address, **QUIET})

    def producer(self, **settings):
        """Returns a producer that repeats and loses nothing while the broker restarts."""
        return Producer({"bootstrap.servers": self.address, "enable.idempotence": True, **QUIET, **settings})

    def create_topic(self, partitions=1, name=None, **settings):
        """Creates a topic, and returns its name."""
        name = name or f"topic-{uuid.uuid4().hex[:8]}"
        admin = self.admin()
        admin.create_topics([NewTopic(name, partitions, config=settings)])[name].result()
        self._await_partitions(admin, name, partitions)
        return name

    def delete_topic(self, topic):
        admin = self.admin()
        admin.delete_topics([topic])[topic].result()
        eventually(lambda: topic not in admin.list_topics(timeout=30).topics, "the deletion")

    def grow_topic(self, topic, partitions):
        admin = self.admin()
        admin.create_partitions([NewPartitions(topic, partitions)])[topic].result()
        self._await_partitions(admin, topic, partitions)

    def expire(self, topic, partition, before):
        """Deletes the messages before an offset, as retention does."""
        admin = self.admin()
        for done in admin.delete_records([TopicPartition(topic, partition, before)]).values():
            done.result()

    def send(self, topic, values, partition=0, **fields):
        """Sends values as text, and waits until the broker has them."""
        producer = self.producer()
        for value in values:
            producer.produce(topic, str(value), partition=partition, on_delivery=delivered, **fields)
        assert producer.flush(60) == 0

    def transaction(self, topic, values):
        """Sends values in a transaction, and returns the producer, which may commit or abort it."""
        producer = self.producer(**{"transactional.id": uuid.uuid4().hex})
        producer.init_transactions(60)
        producer.begin_transaction()
        for value in values:
            producer.produce(topic, str(value), partition=0, on_delivery=delivered)
        assert producer.flush(60) == 0
        return producer

    def compacted_topic(self):
        """Creates a topic in which the offsets 0 to 9 have one key, so that the broker removes all before 9."""
        topic = self.create_topic(**{"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"})
        self.send(topic, range(10), key="old", timestamp=1000)
        self.send(topic, [10], key="new")  # It starts a new segment. The broker never compacts the newest segment.
        return topic

    @staticmethod
    def _await_partitions(admin, topic, count):
        def are_ready():
            found = admin.list_topics(timeout=30).topics.get(topic)
            return found and len(found.partitions) == count

        eventually(are_ready, "the partitions")


def delivered(error, message):
    assert error is None, error


@contextlib.contextmanager
def running(folder):
    """Yields a started broker whose files are in a folder."""
    with contextlib.ExitStack() as stack:
        addresses = []
        for _ in range(3):
            # While this socket is bound, the system gives its port to no other program, but the broker can listen.
            reserved = stack.enter_context(socket.socket())
            reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            reserved.bind(("127.0.0.1", 0))
            addresses.append(f"127.0.0.1:{reserved.getsockname()[1]}")
        broker = Broker(Path(folder), *addresses)
        stack.callback(broker.kill)
        broker.start()
        yield broker
