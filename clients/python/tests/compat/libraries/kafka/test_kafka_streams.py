"""A stream reads a real broker through `KafkaSource`."""

import contextlib
import time
from concurrent.futures import ThreadPoolExecutor

import kafka_broker
import pyarrow.parquet as pq
import pytest
from support.eventually import eventually

from mobula import data
from mobula.data import streaming
from mobula.data._io.kafka.brokers import Brokers
from mobula.data._streaming.sink import StreamSink

pytestmark = pytest.mark.usefixtures("node")


class Reading:
    """A stream whose sink collects the numbers in the messages."""

    def __init__(self, broker, topics, checkpoint, max_batch_size=None, **options):
        self.numbers = []
        self.source = streaming.KafkaSource(topics, **{"bootstrap_servers": broker.address, **options})
        self.stream = streaming.Stream(
            data.read_stream(self.source), self.add, checkpoint, max_batch_size=max_batch_size
        )

    def add(self, batch, batch_id):
        self.numbers += map(int, batch["value"])

    def catch_up(self):
        """Returns the numbers of one run."""
        self.numbers = []
        self.stream.run(until_caught_up=True)
        return self.numbers

    @contextlib.contextmanager
    def running(self):
        with ThreadPoolExecutor(1) as threads:
            self.run = threads.submit(self.stream.run)
            try:
                yield self.run
            finally:
                if not self.run.done():  # Otherwise the next run would stop.
                    self.stream.stop()

    def expect(self, numbers):
        eventually(lambda: self.run.done() or len(self.numbers) >= len(numbers), lambda: str(self.numbers), 120)
        assert not self.run.done(), self.run.result()
        assert self.numbers == numbers


def test_a_stream_has_the_rows_of_read_kafka(broker, tmp_path):
    topic = broker.create_topic()
    broker.send(topic, range(3), key="k", headers={"trace": b"7"})
    messages = data.read_stream(streaming.KafkaSource(topic, bootstrap_servers=broker.address))
    streaming.Stream(messages, streaming.ParquetSink(tmp_path / "rows"), tmp_path / "at").run(until_caught_up=True)
    expected = data.read_kafka(topic, bootstrap_servers=broker.address).take_all()
    assert pq.read_table(tmp_path / "rows").to_pylist() == expected


def test_a_stream_continues_from_its_position_with_more_or_fewer_topics(broker, tmp_path):
    first, second = broker.create_topic(), broker.create_topic()
    broker.send(first, range(10))
    broker.send(second, [100])
    assert Reading(broker, first, tmp_path, max_batch_size=3).catch_up() == list(range(10))
    broker.send(first, [10])
    assert sorted(Reading(broker, [first, second], tmp_path).catch_up()) == [10, 100]
    broker.send(second, [101])
    assert Reading(broker, second, tmp_path).catch_up() == [101]


def test_streams_in_several_threads_may_share_a_source(broker, tmp_path, monkeypatch):
    topic = broker.create_topic()
    broker.send(topic, range(3))
    reading = Reading(broker, topic, tmp_path / "first")
    others = [streaming.Stream(data.read_stream(reading.source), lambda batch, batch_id: None, tmp_path / "second")]
    latest = Brokers.latest

    def run_another_stream_first(brokers, partitions):
        if others:
            with ThreadPoolExecutor(1) as threads:
                threads.submit(others.pop().run, until_caught_up=True).result()
        return latest(brokers, partitions)

    monkeypatch.setattr(Brokers, "latest", run_another_stream_first)
    assert reading.catch_up() == [0, 1, 2]


def test_start_offset_applies_only_to_a_new_checkpoint(broker, tmp_path):
    topic = broker.create_topic()
    broker.send(topic, range(3))
    assert Reading(broker, topic, tmp_path / "offset", start_offset={topic: {0: 2}}).catch_up() == [2]
    assert Reading(broker, topic, tmp_path / "latest", start_offset="latest").catch_up() == []
    broker.send(topic, [3])
    assert Reading(broker, topic, tmp_path / "latest", start_offset="latest").catch_up() == [3]


def test_a_new_partition_is_read_from_its_first_message(broker, tmp_path):
    topic = broker.create_topic()
    reading = Reading(broker, topic, tmp_path, start_offset="latest")
    assert reading.catch_up() == []
    with reading.running():
        broker.send(topic, [1])
        reading.expect([1])
        broker.grow_topic(topic, 2)
        broker.send(topic, [2, 3], partition=1)
        reading.expect([1, 2, 3])


def test_messages_that_expired_unread_give_an_error(broker, tmp_path):
    topic = broker.create_topic()
    broker.send(topic, range(3))
    reading = Reading(broker, topic, tmp_path)
    assert reading.catch_up() == [0, 1, 2]
    broker.send(topic, [3])
    broker.expire(topic, 0, before=3)
    assert reading.catch_up() == [3]
    broker.send(topic, [4, 5])
    broker.expire(topic, 0, before=5)
    with pytest.raises(streaming.MessagesExpiredError, match="offsets 4 to 4"):
        reading.catch_up()


@pytest.mark.parametrize("tolerance", [None, "max_errored_rows", "max_errored_blocks"])
def test_messages_that_expire_before_their_task_runs_give_an_error(broker, tmp_path, tolerance):
    topic = broker.create_topic()
    broker.send(topic, range(3))

    class Expiring(StreamSink):
        def write(self, rows, batch):
            broker.expire(topic, 0, before=2)
            rows.take_all()

    messages = data.read_stream(streaming.KafkaSource(topic, bootstrap_servers=broker.address))
    if tolerance:
        setattr(messages.context, tolerance, -1)
    with pytest.raises(streaming.MessagesExpiredError):
        streaming.Stream(messages, Expiring(), tmp_path).run(until_caught_up=True)


def test_a_topic_that_was_created_again_gives_an_error(broker, tmp_path):
    topic = broker.create_topic()
    broker.send(topic, [1])
    reading = Reading(broker, topic, tmp_path)
    with reading.running() as run:
        reading.expect([1])
        broker.delete_topic(topic)
        with pytest.raises(ValueError, match="has no topic"):
            run.result(60)
    broker.create_topic(name=topic)
    broker.send(topic, [2, 3])
    with pytest.raises(streaming.StreamMismatchError, match="created again"):
        reading.catch_up()


def test_a_compacted_topic_is_read_across_batches_without_messages(broker, tmp_path):
    topic = broker.compacted_topic()
    eventually(lambda: data.read_kafka(topic, bootstrap_servers=broker.address).count() == 2, "compaction", pause=0.5)
    assert Reading(broker, topic, tmp_path, max_batch_size=3).catch_up() == [9, 10]


def test_a_stream_waits_for_open_transactions_and_skips_aborted_ones(broker, tmp_path):
    topic = broker.create_topic()
    broker.transaction(topic, [1]).commit_transaction()
    broker.transaction(topic, [2, 3]).abort_transaction()
    still_open = broker.transaction(topic, [4])
    broker.send(topic, [5])
    reading = Reading(broker, topic, tmp_path, max_batch_size=1)
    assert reading.catch_up() == [1]
    with reading.running():
        still_open.commit_transaction()
        reading.expect([1, 4, 5])
        eventually(lambda: reading.stream.progress.lag == 0, "the marker of the commit")


def test_consumer_config_logs_the_stream_in_and_is_not_stored(broker, tmp_path):
    topic = broker.create_topic()
    broker.send(topic, [1])
    config = {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "PLAIN",
        "sasl.username": kafka_broker.USER,
        "sasl.password": kafka_broker.PASSWORD,
    }
    assert Reading(broker, topic, tmp_path, bootstrap_servers=broker.sasl_address, consumer_config=config).catch_up()
    assert not any(kafka_broker.PASSWORD in path.read_text() for path in tmp_path.iterdir())


def test_an_outage_is_waited_out_up_to_outage_timeout_s(broker, tmp_path):
    topic = broker.create_topic()
    broker.send(topic, [1])
    patient, stopped = Reading(broker, topic, tmp_path / "patient"), Reading(broker, topic, tmp_path / "stopped")
    hasty = Reading(broker, topic, tmp_path / "hasty", outage_timeout_s=3)
    with patient.running(), hasty.running(), stopped.running():
        for each in patient, hasty, stopped:
            each.expect([1])
        with broker.down():
            with pytest.raises(ConnectionError, match="has not answered for 3 s"):
                hasty.run.result(60)
            began = time.monotonic()
            stopped.stream.stop()
            stopped.run.result(60)
            assert time.monotonic() - began < 15
        broker.send(topic, [2])
        patient.expect([1, 2])
    assert hasty.catch_up() == [2]
