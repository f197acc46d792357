"""From Python 3.15 on, ``lazy import`` leaves a proxy in a module's globals until the name is first used."""

import pickle
import sys
from typing import Any

import pytest

from mobula import _cloudpickle
from mobula._values import pickling

pytestmark = pytest.mark.skipif(sys.version_info < (3, 15), reason="imports can be lazy from Python 3.15 on")


@pytest.mark.parametrize("dumps", [_cloudpickle.dumps, pickling.dumps])
def test_a_function_uses_names_that_are_imported_lazily(dumps: Any) -> None:
    script = {"__name__": "__main__"}
    exec(
        "lazy import colorsys\nlazy from math import tau\nuse = lambda: (colorsys.rgb_to_hsv(0, 0, 0), int(tau))",
        script,
    )
    assert pickle.loads(dumps(script["use"]))() == ((0, 0, 0), 6)
