"""The guide docs/clusters/long-jobs.md, whose submissions use Data and Tune, can be followed."""

import pytest
from support import guide


@pytest.mark.timeout(600)
def test_guide_can_be_followed(binary: str) -> None:
    guide.follow("long-jobs.md", __file__, binary)
