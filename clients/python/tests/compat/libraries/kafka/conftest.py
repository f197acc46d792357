"""These tests need the packages of .venv-sources and a broker's jar files, which `make kafka-test` installs."""

import kafka_broker
import pytest

import mobula


@pytest.fixture(scope="session")
def broker(tmp_path_factory):
    with kafka_broker.running(tmp_path_factory.mktemp("broker")) as running:
        yield running


@pytest.fixture(scope="module")
def node(binary):
    mobula.init(num_cpus=2)
    yield
    mobula.shutdown()
