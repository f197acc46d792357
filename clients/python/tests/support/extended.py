"""The mark ``quick_cases``, which keeps some cases of a parametrized test in the quick run, and gives the mark
``extended`` to the others.
"""

from __future__ import annotations

from collections.abc import Sequence

import pytest


def mark_other_cases(cases: Sequence[pytest.Function]) -> None:
    """Applies the mark to all cases of one test function.

    An id that no case has is an error, because no case might remain quick.
    """
    mark = cases[0].get_closest_marker("quick_cases")
    if mark is None:
        return
    ids = [case.callspec.id for case in cases]
    if unknown := set(mark.args) - set(ids):
        pytest.fail(f"{cases[0].originalname} has no case {sorted(unknown)}. Its cases are {ids}.", pytrace=False)
    for case in cases:
        if case.callspec.id not in mark.args:
            case.add_marker(pytest.mark.extended)
