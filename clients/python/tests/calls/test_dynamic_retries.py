"""A retried dynamic generator does not mix the items of its attempts."""

import pytest

import mobula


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
