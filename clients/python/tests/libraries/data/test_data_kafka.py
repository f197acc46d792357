"""What Data does without Kafka's client. tests/compat/libraries/kafka has the tests with a broker."""

import sys

import pytest

from mobula import data
from mobula.data import streaming


@pytest.mark.parametrize("reader", [data.read_kafka, streaming.KafkaSource])
def test_the_error_names_the_package_of_the_client(reader, monkeypatch):
    monkeypatch.setitem(sys.modules, "confluent_kafka", None)
    with pytest.raises(ModuleNotFoundError, match=r"pip install .*confluent-kafka"):
        reader("topic", bootstrap_servers="127.0.0.1:1")
