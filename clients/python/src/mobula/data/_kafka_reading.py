"""Datasets that are read from Kafka."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import Literal, Unpack

from mobula.data._dataset import Dataset
from mobula.data._io.files import ReadOptions
from mobula.data._io.kafka.bounded import KafkaRange
from mobula.data._io.kafka.bounds import Bound, Offsets, topic_names
from mobula.data._io.kafka.settings import KafkaAuthConfig, Settings, credentials
from mobula.data._io.table_formats.libraries import require
from mobula.data._reading import _read


def read_kafka(
    topics: str | Sequence[str],
    *,
    bootstrap_servers: str | Sequence[str],
    trigger: Literal["once"] = "once",
    start_offset: Offsets = "earliest",
    end_offset: Offsets = "latest",
    kafka_auth_config: KafkaAuthConfig | None = None,
    consumer_config: Mapping[str, object] | None = None,
    timeout_ms: int | None = None,
    outage_timeout_s: float = 30,
    **options: Unpack[ReadOptions],
) -> Dataset:
    """Reads a range of the messages of Kafka topics. It needs the extra ``kafka``.

    The columns are "offset", "key", "value", "topic", "partition", "timestamp", "timestamp_type" and "headers".
    [The guide](../libraries/data-kafka.md#read-a-range) has an example.

    Args:
        topics: the name of a topic, or a list of names.
        bootstrap_servers: the address of a broker as "host:port", or a list of those.
        trigger: it must be "once". `read_stream` reads messages as they arrive.
        start_offset: the first message of each partition. It is "earliest", an offset, a datetime, or
            ``{topic: {partition: offset}}``. The default is "earliest", also for a partition that a dict leaves out.
        end_offset: the first message that is not read. It is "latest", or has one of the other forms of
            ``start_offset``. The default is "latest", also for a partition that a dict leaves out.
        kafka_auth_config: credentials. It cannot be combined with ``consumer_config``.
        consumer_config: settings of librdkafka, such as credentials.
        timeout_ms: the time after which the rest of a partition is left out, with a warning. By default, the whole
            range is read.
        outage_timeout_s: the seconds for which the brokers may give no answer, before the run fails with
            ConnectionError. The default is 30.
        **options: the number of blocks, and the resources of the tasks. See `ReadOptions`.
    """
    require("read_kafka", "confluent_kafka", "kafka")
    if trigger != "once":
        raise ValueError(
            f'trigger must be "once", not {trigger!r}; for messages as they arrive, use read_stream with a KafkaSource'
        )
    if timeout_ms is not None and not timeout_ms > 0:
        raise ValueError(f"timeout_ms must be above 0, not {timeout_ms!r}")
    if kafka_auth_config is not None:
        if consumer_config is not None:
            raise ValueError("kafka_auth_config cannot be combined with consumer_config, which takes credentials too")
        consumer_config = credentials(kafka_auth_config)
    names = topic_names(topics)
    start = Bound.of("start_offset", start_offset, names, ("earliest",))
    end = Bound.of("end_offset", end_offset, names, ("latest",))
    if start.is_after(end):
        raise ValueError(f"start_offset is after end_offset: they are {start_offset} and {end_offset}")
    settings = Settings.of(bootstrap_servers, consumer_config, outage_timeout_s)
    return _read(
        KafkaRange(settings, names, start, end, math.inf if timeout_ms is None else timeout_ms / 1000), options
    )
