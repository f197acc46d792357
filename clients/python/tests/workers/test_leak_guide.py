"""The guide docs/clusters/greedy-work.md can be followed."""

import pytest
from support import guide

pytestmark = pytest.mark.needs("memory usage")


@pytest.mark.long(ci=True)
def test_guide_can_be_followed(binary: str) -> None:
    guide.follow("greedy-work.md", __file__, binary)
