"""The two tiers of tests. A test is quick unless it has the mark ``long``, and a plain ``pytest`` runs the quick tests.

With the option ``ci=True``, every run of CI has the test, although it is long. Use it for a test of the packages, the
docs or another tool such as pip.

The mark ``quick_cases`` keeps some cases of a parametrized test quick, and makes the other cases long.
"""

from __future__ import annotations

from collections.abc import Sequence

import pytest

_OPTIONS: tuple[dict[str, bool], ...] = ({}, {"ci": True})


def check_options(item: pytest.Item) -> None:
    """Refuses an unknown option of the mark ``long``, with which the test would miss its stage."""
    for mark in item.iter_markers("long"):
        if mark.args or mark.kwargs not in _OPTIONS:
            pytest.fail(f"{item.name}: the mark long takes either ci=True or nothing.", pytrace=False)


def mark_other_cases(cases: Sequence[pytest.Function]) -> None:
    """Applies ``quick_cases`` to the cases of one test function.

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
            case.add_marker(pytest.mark.long)
