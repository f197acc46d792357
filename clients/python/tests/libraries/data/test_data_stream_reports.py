"""A stream reports its rate and its lag, in one status document and in series that do not grow with its batches."""

import json
import re
import subprocess
import urllib.request

import pytest
from support.eventually import eventually

import mobula
from mobula import data
from mobula.data import streaming

MESSAGES = 8


class Numbers(streaming.StreamSource):
    def get_name(self):
        return "Numbers"

    def available(self):
        return {"all": range(MESSAGES)}

    def read(self, partition, start, stop):
        yield {"number": list(range(start, stop))}


@pytest.fixture
def address(binary):
    yield mobula.init(num_cpus=2, _metrics_export_port=0).address_info["address"]
    mobula.shutdown()


def served():
    """Returns the value of each metric of the stream."""
    with urllib.request.urlopen(f"http://127.0.0.1:{mobula.nodes()[0]['MetricsExportPort']}/metrics") as answer:
        lines = re.findall(r'^ray_data_stream_(\w+)\{.*stream="orders".*\} (\S+)$', answer.read().decode(), re.M)
    return {name: float(value) for name, value in lines}


def test_the_metrics_and_one_document_follow_a_stream(address, binary, tmp_path):
    def documents():
        listing = subprocess.check_output([binary, "list", "libraries", "--json", "--address", address])
        return [row["status"] for row in json.loads(listing)["libraries"]]

    class Watching(streaming.ParquetSink):
        def write(self, rows, batch):
            if batch.batch_id == 3:
                eventually(lambda: served().get("messages_total") == 3 and served()["lag"] == MESSAGES - 3)
                assert served()["messages_per_second"] > 0
                eventually(lambda: [each["stream"]["lag"] for each in documents()] == [MESSAGES - 3])
            super().write(rows, batch)

    rows = data.read_stream(Numbers())
    rows.set_name("orders")
    streaming.Stream(rows, Watching(tmp_path / "out"), tmp_path / "at", max_batch_size=1).run(until_caught_up=True)

    eventually(lambda: served() == {"messages": MESSAGES, "messages_total": MESSAGES}, served)
    eventually(lambda: documents()[0]["state"] == "FINISHED")
    (document,) = documents()
    assert (document["name"], document["stream"]["messages"], document["stream"]["lag"]) == ("orders", MESSAGES, 0)
