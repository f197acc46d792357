"""The driver that test_kafka_faults.py kills. It runs one stream for each kind of sink."""

import json
import os
import sys
import threading
import traceback
from pathlib import Path

import mobula
from mobula import data
from mobula.data import streaming

SINKS = ("parquet", "delta", "iceberg", "function")
TAKEN_OVER = 3
"""The exit code of a driver whose checkpoints another driver has opened."""


def catalog(folder):
    return {"name": "lake", "uri": f"sqlite:///{folder}/catalog", "warehouse": f"file://{folder}/iceberg"}


class Model:
    def __call__(self, batch):
        return {"number": [int(value.split(b" ", 1)[0]) for value in batch["value"]]}


def sink(kind, folder):
    def append(batch, batch_id):
        # The first newline finishes a line that a killed driver has left incomplete.
        with open(folder / "function", "ab", buffering=0) as file:
            file.write(b"\n" + json.dumps([batch_id, batch["number"].tolist()]).encode() + b"\n")

    if kind == "parquet":
        return streaming.ParquetSink(folder / "parquet")
    if kind == "delta":
        return streaming.DeltaSink(folder / "delta")
    return streaming.IcebergSink("shop.numbers", catalog(folder)) if kind == "iceberg" else append


def exit_at_once(failure):
    traceback.print_exception(failure.exc_value)
    sys.stderr.flush()
    os._exit(TAKEN_OVER if isinstance(failure.exc_value, streaming.StreamTakenOverError) else 1)


def main(cluster, broker, topic, folder, until):
    mobula.init(address=cluster)
    threading.excepthook = exit_at_once
    threads = []
    for kind in SINKS:
        messages = data.read_stream(streaming.KafkaSource(topic, bootstrap_servers=broker))
        # The table formats use a pool of actors, and the others use tasks.
        if kind in ("delta", "iceberg"):
            numbers = messages.map_batches(Model, concurrency=1)
        else:
            numbers = messages.map_batches(Model().__call__)
        stream = streaming.Stream(numbers, sink(kind, Path(folder)), f"{folder}/position-{kind}", interval_s=0.2)
        threads.append(threading.Thread(target=stream.run, kwargs={"until_caught_up": until == "caught-up"}))
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


if __name__ == "__main__":
    main(*sys.argv[1:])
