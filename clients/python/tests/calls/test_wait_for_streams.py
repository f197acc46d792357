"""A loop over `wait` may keep the streams that have ended in its list, or remove them."""

import threading

import pytest

import mobula

pytestmark = pytest.mark.usefixtures("node")


@mobula.remote(num_cpus=0, max_concurrency=2)
class Source:
    def __init__(self):
        self.opened = threading.Event()

    def items(self):
        assert self.opened.wait(120)
        yield "late"

    def open(self):
        self.opened.set()


@mobula.remote
def early(fails=False):
    yield "early"
    if fails:
        raise KeyError("no more")


def test_a_stream_whose_end_was_reported_and_read_does_not_hide_the_others():
    source = Source.remote()
    streams = [early.remote(), source.items.remote()]
    seen = []
    while seen.count("end") < len(streams):
        (stream,), rest = mobula.wait(streams, timeout=60)
        assert rest == [other for other in streams if other is not stream]
        try:
            seen.append(mobula.get(next(stream)))
        except StopIteration:
            seen.append("end")
            source.open.remote()
    assert seen == ["early", "end", "late", "end"]
    assert mobula.wait(streams, num_returns=2, timeout=60) == (streams, [])


def test_the_end_of_a_stream_that_was_read_without_wait_is_reported():
    source = Source.remote()
    ended = early.remote()
    pending = source.items.remote()
    list(ended)
    assert mobula.wait([pending, ended], timeout=60) == ([ended], [pending])


def test_the_end_of_a_stream_is_reported_after_its_error():
    source = Source.remote()
    failing = early.remote(fails=True)
    pending = source.items.remote()
    is_end = []
    for _ in range(3):
        assert mobula.wait([pending, failing], timeout=60) == ([failing], [pending])
        is_end.append(next(failing, None) is None)
    assert is_end == [False, False, True]
