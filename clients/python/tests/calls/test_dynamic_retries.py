"""A retried dynamic generator does not mix the items of its attempts."""

import pytest

import mobula
from mobula._session.process import session


@pytest.mark.parametrize("size", [1, 200_000], ids=["inline", "stored"])
def test_the_result_has_only_the_items_of_the_last_attempt(node, size, tmp_path):
    @mobula.remote(num_returns="dynamic", max_retries=1, retry_exceptions=[KeyError])
    def letters():
        if not (tmp_path / "failed").exists():
            (tmp_path / "failed").touch()
            yield "b" * size
            raise KeyError("the first attempt")
        yield "a" * size
        yield "b" * size

    assert [mobula.get(ref)[0] for ref in mobula.get(letters.remote())] == ["a", "b"]


def test_the_items_are_put_if_the_node_does_not_collect_them(node, monkeypatch):
    monkeypatch.setattr(session(), "collects_items", False)

    @mobula.remote(num_returns="dynamic")
    def numbers():
        yield from range(3)

    result = numbers.remote()
    items = list(mobula.get(result))
    assert mobula.get(items) == [0, 1, 2]
    assert result.task_id() not in {item.task_id() for item in items}
