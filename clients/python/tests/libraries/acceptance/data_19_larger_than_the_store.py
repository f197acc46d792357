"""CSV of ten times the object store, through a class in two actors and a groupby, into Parquet: the sums are right and
memory stays bounded.
"""

import contextlib
import tempfile
import threading
from pathlib import Path

import psutil
import pyarrow.parquet as pq
import ray

STORE = 80 << 20
FILES = 40
ROWS = 100_000
SHOPS = 10


class Pricer:
    def __init__(self, price):
        self.price = price

    def __call__(self, batch):
        return {"shop": batch["shop"], "revenue": batch["units"] * self.price}


def watch(peaks, done):
    """Notes the most memory that each process of the program has had."""
    me = psutil.Process()
    while not done.wait(0.1):
        for process in [me, *me.children(recursive=True)]:
            with contextlib.suppress(psutil.Error):
                peaks[process.pid] = max(peaks.get(process.pid, 0), process.memory_info().rss)


with tempfile.TemporaryDirectory() as folder:
    sales = Path(folder, "sales")
    totals = Path(folder, "totals")
    sales.mkdir()
    with open(sales / "0.csv", "w") as file:
        file.write("shop,units,note\n")
        file.writelines(f"{n % SHOPS},{n},{'x' * 210}\n" for n in range(ROWS))
    for n in range(1, FILES):
        (sales / f"{n}.csv").hardlink_to(sales / "0.csv")
    size = sum(path.stat().st_size for path in sales.iterdir())
    assert size > 10 * STORE

    ray.init(num_cpus=3, object_store_memory=STORE)
    peaks = {}
    done = threading.Event()
    watcher = threading.Thread(target=watch, args=(peaks, done), daemon=True)
    watcher.start()
    priced = ray.data.read_csv(str(sales)).map_batches(Pricer, fn_constructor_args=(3,), concurrency=2, batch_size=4096)
    priced.groupby("shop").sum("revenue").write_parquet(str(totals))
    done.set()
    watcher.join()

    found = {row["shop"]: row["sum(revenue)"] for row in pq.read_table(totals).to_pylist()}
    assert found == {shop: 3 * FILES * sum(range(shop, ROWS, SHOPS)) for shop in range(SHOPS)}, found
    print(f"{size >> 20} MiB of CSV; the largest of {len(peaks)} processes had {max(peaks.values()) >> 20} MiB")
    assert max(peaks.values()) < size / 2
