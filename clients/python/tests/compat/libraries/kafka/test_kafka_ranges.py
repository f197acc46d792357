"""`read_kafka` reads a range of messages from a real broker."""

import json
import os
import subprocess
import time
from datetime import UTC, datetime, timedelta, timezone

import kafka_broker
import pyarrow as pa
import pytest
from confluent_kafka import Consumer, TopicPartition
from support.eventually import eventually

from mobula import data
from mobula.data._io.kafka.settings import credentials
from mobula.data.streaming import MessagesExpiredError

pytestmark = pytest.mark.usefixtures("node")

NOON = datetime(2030, 1, 1, 12)
NOON_MS = int(NOON.replace(tzinfo=UTC).timestamp() * 1000)
SECOND = timedelta(seconds=1)


def read(broker, topics, **options):
    return data.read_kafka(topics, bootstrap_servers=broker.address, **options)


def numbers(dataset):
    return [int(row["value"]) for row in dataset.take_all()]


@pytest.fixture(scope="module")
def tens(broker):
    """A topic with 0 to 4 in partition 0, and 10 to 14 in partition 1. Offset n is n seconds after noon."""
    topic = broker.create_topic(2, name="tens", **{"message.timestamp.after.max.ms": str(2**62)})
    producer = broker.producer()
    for offset in range(5):
        for partition in 0, 1:
            producer.produce(
                topic, str(10 * partition + offset), partition=partition, timestamp=NOON_MS + 1000 * offset
            )
    assert producer.flush(60) == 0
    return topic


def test_a_message_has_the_columns_of_ray(broker):
    topic = broker.create_topic()
    producer = broker.producer()
    producer.produce(topic, b"\xff", key="k", timestamp=5, headers=[("a", b"1"), ("b", None), ("a", b"2")])
    producer.produce(topic, None, timestamp=6)
    assert producer.flush(60) == 0
    dataset = read(broker, topic)
    common = {"topic": topic, "partition": 0, "timestamp_type": 1}
    assert dataset.take_all() == [
        {"offset": 0, "key": b"k", "value": b"\xff", "timestamp": 5, "headers": [("a", b"2"), ("b", None)], **common},
        {"offset": 1, "key": None, "value": None, "timestamp": 6, "headers": [], **common},
    ]
    assert dataset.columns() == "offset key value topic partition timestamp timestamp_type headers".split()
    types = [pa.int64(), pa.binary(), pa.binary(), pa.string(), pa.int32(), pa.int64(), pa.int32()]
    for each in dataset, dataset.materialize():
        assert each.schema().types == [*types, pa.map_(pa.string(), pa.binary())]
    assert dataset.input_files() == [f"kafka://{topic}/0"]


RANGES = [
    ({}, [0, 1, 2, 3, 4, 10, 11, 12, 13, 14]),
    ({"start_offset": 1, "end_offset": 3, "trigger": "once"}, [1, 2, 11, 12]),
    ({"start_offset": 4, "end_offset": 1000}, [4, 14]),
    ({"start_offset": 5}, []),
    ({"start_offset": NOON + 3 * SECOND}, [3, 4, 13, 14]),
    ({"start_offset": NOON + SECOND / 2, "end_offset": NOON + 2 * SECOND}, [1, 11]),
    ({"end_offset": datetime(2030, 1, 1, 13, 0, 1, tzinfo=timezone(timedelta(hours=1)))}, [0, 10]),
    ({"start_offset": NOON + 60 * SECOND}, []),
    ({"start_offset": 4, "end_offset": NOON + 60 * SECOND}, [4, 14]),
    ({"start_offset": {"tens": {1: 3}}, "end_offset": {"tens": {0: 1, 1: "latest"}}}, [0, 13, 14]),
    ({"start_offset": 4, "timeout_ms": 60_000}, [4, 14]),
]


@pytest.mark.parametrize(("options", "expected"), RANGES)
def test_start_offset_and_end_offset_choose_the_messages(broker, tens, options, expected):
    assert numbers(read(broker, tens, **options)) == expected


ON_RAY = """
import datetime, json, sys
import ray
ray.init(num_cpus=2, include_dashboard=False, log_to_driver=False)
datasets = [ray.data.read_kafka("tens", bootstrap_servers=sys.argv[1], **options) for options in eval(sys.argv[2])]
rows = [sorted(repr(sorted({**row, "headers": dict(row["headers"])}.items())) for row in each.take_all()) for each in datasets]
with open(sys.argv[3], "w") as file:
    json.dump(rows, file)
"""  # noqa: E501


def test_ray_reads_the_same_rows(broker, tens, tmp_path):
    cases = [options for options, _ in RANGES]
    command = [os.environ["MOBULA_RAY_PYTHON"], "-c", ON_RAY, broker.address, repr(cases), tmp_path / "rows"]
    done = subprocess.run(command, env={**os.environ, "RAY_USAGE_STATS_ENABLED": "0"}, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr[-5000:]
    for options, on_ray in zip(cases, json.loads((tmp_path / "rows").read_text()), strict=True):
        rows = read(broker, tens, **options).take_all()
        assert sorted(repr(sorted({**row, "headers": dict(row["headers"])}.items())) for row in rows) == on_ray, options


def test_several_topics_are_read_in_order_and_each_run_finds_its_own_end(broker, tens):
    other = broker.create_topic()
    dataset = data.read_kafka([other, tens], bootstrap_servers=[broker.address], end_offset=1)
    assert numbers(dataset) == [0, 10]
    broker.send(other, [7])
    assert numbers(dataset) == [7, 0, 10]


def test_read_kafka_hands_on_the_options_of_tasks(broker, tens):
    assert read(broker, tens, override_num_blocks=5, num_cpus=0.5).materialize().num_blocks() == 5


def test_an_empty_topic_has_the_columns(broker):
    assert "value" in read(broker, broker.create_topic()).materialize().columns()


def test_a_range_of_many_blocks_is_complete(broker):
    topic = broker.create_topic()
    broker.send(topic, range(30_000))
    assert numbers(read(broker, topic, start_offset=7, end_offset=29_000)) == list(range(7, 29_000))


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"topics": []}, "topics must be"),
        ({"topics": ["tens", "tens"]}, "twice"),
        ({"topics": "absent"}, "has no topic 'absent'"),
        ({"bootstrap_servers": "no port"}, "host:port"),
        ({"trigger": "continuous"}, "read_stream"),
        ({"start_offset": "latest"}, "start_offset must be"),
        ({"start_offset": -1}, "start_offset must be"),
        ({"end_offset": {"tens": {0: "earliest"}}}, r"end_offset\['tens'\]\[0\] must be"),
        ({"start_offset": {"tens": {"0": 1}}}, "numbers of partitions"),
        ({"start_offset": {"other": {0: 1}}}, "not in topics"),
        ({"start_offset": {"tens": {2: 1}}}, "partition 2 of the topic 'tens', which does not exist"),
        ({"start_offset": 2, "end_offset": 1}, "is after end_offset"),
        ({"start_offset": NOON + SECOND, "end_offset": NOON}, "is after end_offset"),
        ({"start_offset": 6}, "is after end_offset in partition 0"),
        ({"timeout_ms": 0}, "timeout_ms"),
        ({"outage_timeout_s": 0}, "outage_timeout_s"),
        ({"consumer_config": {"enable.auto.commit": True}}, "cannot change enable.auto.commit"),
        ({"consumer_config": {"auto.offset.reset": "latest"}}, "cannot change auto.offset.reset"),
        ({"consumer_config": {"bootstrap.servers": "127.0.0.1:1"}}, "cannot change bootstrap.servers"),
        ({"consumer_config": {"no.such.setting": 1}}, "no.such.setting"),
        ({"consumer_config": {}, "kafka_auth_config": data.KafkaAuthConfig()}, "cannot be combined"),
    ],
)
def test_wrong_arguments_are_refused(broker, tens, options, message):
    with pytest.raises(ValueError, match=message):
        data.read_kafka(**{"topics": tens, "bootstrap_servers": broker.address, **options}).take_all()


def test_expired_messages_before_the_range_give_a_warning(broker, caplog):
    topic = broker.create_topic()
    broker.send(topic, range(5))
    broker.expire(topic, 0, before=3)
    assert numbers(read(broker, topic)) == [3, 4]
    assert "expired" not in caplog.text
    assert numbers(read(broker, topic, start_offset=1)) == [3, 4]
    assert "is read from offset 3" in caplog.text


def pieces(dataset):
    """Plans the read, and returns the functions that its tasks would call."""
    return [work.make for work, _ in dataset._plan.source.pieces(1, 1 << 20)]


def test_messages_that_expire_during_a_run_give_an_error(broker):
    topic = broker.create_topic()
    broker.send(topic, range(5))
    [piece] = pieces(read(broker, topic))
    broker.expire(topic, 0, before=3)
    with pytest.raises(MessagesExpiredError, match="from offset 0 on"):
        list(piece())


def test_a_compacted_topic_has_gaps(broker):
    topic = broker.compacted_topic()
    eventually(lambda: numbers(read(broker, topic)) == [9, 10], "the compaction", pause=0.5)
    assert numbers(read(broker, topic, start_offset=2, end_offset=5)) == []


def test_only_committed_transactions_are_read_unless_consumer_config_asks_for_all(broker):
    topic = broker.create_topic()
    broker.transaction(topic, [1, 2]).commit_transaction()
    broker.transaction(topic, [3]).abort_transaction()
    still_open = broker.transaction(topic, [4])
    assert numbers(read(broker, topic)) == [1, 2]
    assert numbers(read(broker, topic, consumer_config={"isolation.level": "read_uncommitted"})) == [1, 2, 3, 4]
    still_open.commit_transaction()
    eventually(lambda: numbers(read(broker, topic)) == [1, 2, 4], "the commit")


def test_a_read_commits_no_offset(broker, tens):
    config = {"group.id": "readers", "auto.offset.reset": "earliest", "enable.auto.commit": "false"}
    assert read(broker, tens, consumer_config=config).count() == 10
    consumer = Consumer({"bootstrap.servers": broker.address, **config})
    assert consumer.committed([TopicPartition(tens, 0)], 60)[0].offset < 0
    consumer.close()


def test_kafka_auth_config_logs_in(broker, tens):
    def count(password):
        auth = data.KafkaAuthConfig(
            security_protocol="SASL_PLAINTEXT",
            sasl_mechanism="PLAIN",
            sasl_plain_username=kafka_broker.USER,
            sasl_plain_password=password,
        )
        assert password not in repr(auth)
        return data.read_kafka(tens, bootstrap_servers=broker.sasl_address, kafka_auth_config=auth).count()

    assert count(kafka_broker.PASSWORD) == 10
    with pytest.raises(PermissionError, match="Invalid username or password"):
        count("mistyped")


def test_each_field_of_kafka_auth_config_is_a_setting_of_the_client():
    auth = data.KafkaAuthConfig(
        sasl_kerberos_name="name",
        sasl_kerberos_service_name="service",
        ssl_cafile="authority",
        ssl_certfile="certificate",
        ssl_keyfile="key",
        ssl_password="password",
        ssl_ciphers="ciphers",
        ssl_crlfile="revoked",
    )
    settings = credentials(auth)
    assert settings == {
        "sasl.kerberos.principal": "name",
        "sasl.kerberos.service.name": "service",
        "ssl.ca.location": "authority",
        "ssl.certificate.location": "certificate",
        "ssl.key.location": "key",
        "ssl.key.password": "password",
        "ssl.cipher.suites": "ciphers",
        "ssl.crl.location": "revoked",
    }
    Consumer({"group.id": "any", **kafka_broker.QUIET, **settings}).close()  # It refuses an unknown setting.


def test_a_broker_that_stays_down_gives_an_error_or_reaches_timeout_ms(broker, tens, caplog):
    failing, _ = pieces(read(broker, tens, outage_timeout_s=2))
    limited, _ = pieces(read(broker, tens, timeout_ms=500))
    with broker.down():
        began = time.monotonic()
        with pytest.raises(ConnectionError, match=r"has not answered for 2 s.*Connection refused"):
            read(broker, tens, outage_timeout_s=2).take_all()
        with pytest.raises(ConnectionError, match="has not answered for 2 s"):
            list(failing())
        assert time.monotonic() - began < 20
        assert list(limited()) == []
        assert "read only up to offset 0" in caplog.text
    assert read(broker, tens).count() == 10
