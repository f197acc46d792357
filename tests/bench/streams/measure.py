"""A stream reads a Kafka broker on this machine, beside one bounded run and a plain consumer's loop."""

from __future__ import annotations

import statistics
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from functools import partial

import kafka_broker
import kafka_sender
import pyarrow as pa
import pyarrow.parquet as pq
from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition
from sample import QUICK, main, record

import mobula
from mobula import data
from mobula.data import streaming

PARTITIONS = 4
RATE = 1000
WARM_UP_MESSAGES, TIMED_MESSAGES = (500, 500) if QUICK else (4 * RATE, 10 * RATE)
BACKLOG = 20_000 if QUICK else 1_000_000
ROUNDS = 1 if QUICK else 3
STREAM, BOUNDED, LOOP = "Stream", "One bounded run", "Plain loop"


def parse(batch: dict[str, Sequence[bytes]]) -> dict[str, list[int]]:
    return {"number": [int(value.split(b" ", 1)[0]) for value in batch["value"]]}


class Model:
    def __call__(self, batch: dict[str, Sequence[bytes]]) -> dict[str, Sequence[bytes]]:
        return {"value": batch["value"]}


def messages(address: str, topic: str) -> data.Dataset:
    return data.read_stream(streaming.KafkaSource(topic, bootstrap_servers=address))


def consume(address: str, topic: str) -> Iterator[list[bytes]]:
    """Yields the values that have arrived, for ever. It stores no position."""
    settings = {"bootstrap.servers": address, "group.id": "plain", "enable.auto.commit": False}
    with closing(Consumer({**settings, "fetch.queue.backoff.ms": 5})) as consumer:
        consumer.assign([TopicPartition(topic, number, OFFSET_BEGINNING) for number in range(PARTITIONS)])
        while True:
            if (first := consumer.poll(1)) is not None:
                yield [each.value() for each in (first, *consumer.consume(10_000, 0))]


def ages_in_stream(address: str, topic: str, with_actor: bool) -> list[float]:
    ages: list[float] = []

    def sink(batch: dict[str, Sequence[bytes]], batch_id: int) -> None:
        ages.extend(map(kafka_sender.age_of, batch["value"]))
        if len(ages) >= WARM_UP_MESSAGES + TIMED_MESSAGES:
            stream.stop()

    rows = messages(address, topic)
    stream = streaming.Stream(rows.map_batches(Model, concurrency=1) if with_actor else rows, sink, tempfile.mkdtemp())
    stream.run()
    return ages


def ages_in_loop(address: str, topic: str) -> list[float]:
    ages: list[float] = []
    for values in consume(address, topic):
        ages.extend(map(kafka_sender.age_of, values))
        if len(ages) >= WARM_UP_MESSAGES + TIMED_MESSAGES:
            break
    return ages


def latency(broker: kafka_broker.Broker) -> None:
    for column, collect in (
        (STREAM, partial(ages_in_stream, with_actor=False)),
        ("Stream with an actor", partial(ages_in_stream, with_actor=True)),
        (LOOP, ages_in_loop),
    ):
        topic = broker.create_topic(PARTITIONS)
        with kafka_sender.sending(broker.address, topic, RATE):
            ages = collect(broker.address, topic)[WARM_UP_MESSAGES:]
        record("latency", "Median", "s", statistics.median(ages), column=column)
        record("latency", "99th percentile", "s", statistics.quantiles(ages, n=100)[-1], column=column)


# Each of the next functions parses a topic of BACKLOG messages. It returns the sum of the numbers, or writes them.


def sum_in_stream(address: str, topic: str, folder: str) -> int:
    sums: list[int] = []
    numbers = messages(address, topic).map_batches(parse)
    streaming.Stream(numbers, lambda batch, _: sums.append(batch["number"].sum()), folder).run(until_caught_up=True)
    return sum(sums)


def sum_in_run(address: str, topic: str, folder: str) -> int:
    numbers = data.read_kafka(topic, bootstrap_servers=address).map_batches(parse)
    return sum(batch["number"].sum() for batch in numbers.iter_batches(batch_size=None))


def parsed_in_loop(address: str, topic: str) -> Iterator[list[int]]:
    count = 0
    for values in consume(address, topic):
        yield parse({"value": values})["number"]
        if (count := count + len(values)) == BACKLOG:
            return


def sum_in_loop(address: str, topic: str, folder: str) -> int:
    return sum(map(sum, parsed_in_loop(address, topic)))


def write_in_stream(address: str, topic: str, folder: str) -> None:
    numbers = messages(address, topic).map_batches(parse)
    streaming.Stream(numbers, streaming.ParquetSink(folder), f"{folder}-position").run(until_caught_up=True)


def write_in_run(address: str, topic: str, folder: str) -> None:
    data.read_kafka(topic, bootstrap_servers=address).map_batches(parse).write_parquet(folder)


def write_in_loop(address: str, topic: str, folder: str) -> None:
    with pq.ParquetWriter(f"{folder}/numbers.parquet", pa.schema({"number": pa.int64()})) as writer:
        for numbers in parsed_in_loop(address, topic):
            writer.write_table(pa.table({"number": numbers}))


def rate(work: Callable[[str, str, str], int | None], address: str, topic: str) -> float:
    folder, began = tempfile.mkdtemp(), time.perf_counter()
    total = work(address, topic, folder)
    seconds = time.perf_counter() - began
    if total is None:
        total = pq.read_table(folder)["number"].to_numpy().sum()
    assert total == sum(range(BACKLOG)), work.__name__
    return BACKLOG / seconds


def backlog(broker: kafka_broker.Broker) -> None:
    topic, producer = broker.create_topic(PARTITIONS), broker.producer(**{"queue.buffering.max.messages": BACKLOG})
    for number in range(BACKLOG):
        producer.produce(topic, kafka_sender.encode(number), partition=number % PARTITIONS)
    assert producer.flush(120) == 0
    rate(write_in_run, broker.address, topic)  # The workers import their packages, and the broker compiles its code.
    cases = {
        "To a function": {STREAM: sum_in_stream, BOUNDED: sum_in_run, LOOP: sum_in_loop},
        "To Parquet files": {STREAM: write_in_stream, BOUNDED: write_in_run, LOOP: write_in_loop},
    }
    for _ in range(ROUNDS):
        for case, ways in cases.items():
            rates = {column: rate(work, broker.address, topic) for column, work in ways.items()}
            for column, value in rates.items():
                record("backlog", case, "messages/s", value, column=column)
            record("ratios", case, "", rates[STREAM] / rates[BOUNDED], column="Stream, divided by one bounded run")


def measure() -> None:
    mobula.init(num_cpus=2)
    with kafka_broker.running(tempfile.mkdtemp()) as broker:
        backlog(broker)
        latency(broker)


if __name__ == "__main__":
    main(measure)
