"""A stream's memory and stored position stay level. MOBULA_STREAM_MINUTES says for how long, and -s shows samples."""

import os
import statistics
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import kafka_sender
import psutil
import pytest
from support.eventually import eventually

from mobula import data
from mobula.data import streaming

MINUTES = float(os.environ.get("MOBULA_STREAM_MINUTES", "60"))
RATE = 1000
SAMPLES = 120


class Tally:
    """A sink that checks the order of each partition, and keeps nothing that grows."""

    def __init__(self):
        self.next_offsets = Counter()
        self.rows = self.total = 0

    def __call__(self, batch, batch_id):
        for partition, offset in zip(batch["partition"].tolist(), batch["offset"].tolist(), strict=True):
            assert offset == self.next_offsets[partition]
            self.next_offsets[partition] += 1
        self.total += int(batch["number"].sum())
        self.rows += len(batch["number"])


def mebibytes(process):
    """Returns a process's share of anonymous and shared memory. Its share of mapped files depends on other programs."""
    try:
        lines = Path(f"/proc/{process.pid}/smaps_rollup").read_text().splitlines()
    except (FileNotFoundError, ProcessLookupError):
        return 0
    return sum(int(line.split()[1]) for line in lines if line.startswith(("Pss_Anon", "Pss_Shmem"))) / 1024


def memory(node):
    workers = sum(map(mebibytes, node.children(recursive=True)))
    return {"driver": mebibytes(psutil.Process()), "node": mebibytes(node), "workers": workers}


def stored_bytes(folder):
    try:
        return sum(path.stat().st_size for path in folder.iterdir())
    except FileNotFoundError:  # A temporary file was renamed.
        return stored_bytes(folder)


@pytest.mark.timeout(60 * MINUTES + 600)
def test_memory_and_position_stay_level(cluster, broker, tmp_path):
    class Model:
        def __call__(self, batch):
            numbers = [int(value.split(b" ", 1)[0]) for value in batch["value"]]
            return {"partition": batch["partition"], "offset": batch["offset"], "number": numbers}

    [(_, process)] = cluster.add_node(num_cpus=2).live_processes()
    manager = psutil.Process(process.pid)
    cluster.connect()
    topic, tally, samples = broker.create_topic(4), Tally(), []
    messages = data.read_stream(streaming.KafkaSource(topic, bootstrap_servers=broker.address))
    stream = streaming.Stream(messages.map_batches(Model, concurrency=1), tally, tmp_path)
    with kafka_sender.sending(broker.address, topic, RATE) as sender, ThreadPoolExecutor(1) as threads:
        running, began = threads.submit(stream.run), time.monotonic()
        try:
            while len(samples) < SAMPLES and not running.done():
                time.sleep(max(0, began + 60 * MINUTES * (len(samples) + 1) / SAMPLES - time.monotonic()))
                samples.append({**memory(manager), "position": stored_bytes(tmp_path)})
                sizes = ", ".join(f"{name} {samples[-1][name]:.1f} MiB" for name in ("driver", "node", "workers"))
                print(
                    f"{(time.monotonic() - began) / 60:5.1f} min: {sizes}, position {samples[-1]['position']} B, "
                    f"{tally.rows} messages, batch {stream.progress.batch_id}, lag {stream.progress.lag}",
                    flush=True,
                )
            sent = sender.finish()
            eventually(lambda: running.done() or tally.rows >= sent, "the last messages")
        finally:
            stream.stop()
        running.result()
    assert (tally.rows, tally.total) == (sent, sum(range(sent)))
    # In the first half, the node's records of finished tasks grow to their limit.
    third, last = samples[SAMPLES // 2 : 3 * SAMPLES // 4], samples[3 * SAMPLES // 4 :]
    for name in "driver", "node", "workers", "position":
        before, after = (statistics.median(sample[name] for sample in quarter) for quarter in (third, last))
        print(f"{name}: {before:.1f} in the third quarter, {after:.1f} in the last")
        # The position is about twice as large while a batch is open, and a write has a temporary file.
        assert after <= (2048 if name == "position" else 1.05 * before), name
