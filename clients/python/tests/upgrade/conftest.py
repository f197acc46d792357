import os

import pytest


@pytest.fixture(scope="session")
def earlier():
    """The mobula program of an earlier release. Its name ends with its commit."""
    return os.environ.get("MOBULA_EARLIER_BINARY") or pytest.skip("needs a second build: make upgrade-test")
