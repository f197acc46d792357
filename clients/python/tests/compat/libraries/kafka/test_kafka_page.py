"""The examples of docs/libraries/data-kafka.md work."""

import json

import kafka_broker
import pytest
from support import manual

PAGE = manual.ROOT / "docs/libraries/data-kafka.md"
BLOCKS = [block for block in manual.BLOCK.finditer(PAGE.read_text()) if block["mark"] == "tested"]
assert BLOCKS


@pytest.fixture(scope="module")
def reviews(broker):
    texts = "good tea", "bad jam", "fine bread"
    broker.send(broker.create_topic(name="reviews"), [json.dumps({"text": text}) for text in texts])


@pytest.mark.parametrize("block", BLOCKS, ids=range(len(BLOCKS)))
def test_example_works(binary, broker, reviews, block, tmp_path):
    code = block["code"].replace("localhost:9092", broker.address).replace("localhost:9093", broker.sasl_address)
    variables = {"KAFKA_USER": kafka_broker.USER, "KAFKA_PASSWORD": kafka_broker.PASSWORD}
    manual.run(manual.Program(PAGE.name, {}, [(code, block["output"])]), tmp_path, variables)
