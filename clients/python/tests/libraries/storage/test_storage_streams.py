"""A stream reads the new files of a bucket, and keeps its position there."""

import pytest

from mobula import data
from mobula.data import streaming

pytestmark = pytest.mark.usefixtures("node")

_SERVERS = [pytest.param(kind, marks=pytest.mark.long) for kind in ("s3", "s3fs", "azure", "gcs")]


@pytest.mark.parametrize("bucket", ["local", "flat", *_SERVERS], indirect=True)
def test_a_later_run_takes_over_a_stream_in_a_bucket(bucket):
    calls = []

    def catch_up(sink):
        lines = data.read_new_files(bucket.path("in"), data.read_text, filesystem=bucket.given)
        stream = streaming.Stream(lines, sink, bucket.path("position"), filesystem=bucket.given)
        stream.run(until_caught_up=True)

    def keep(batch, batch_id):
        calls.append((batch_id, *batch["text"]))

    def take_over(batch, batch_id):
        bucket.put("in/day 2/run#1%41.txt", b"second")
        catch_up(keep)

    bucket.put("in/first.txt", b"first")
    with pytest.raises(streaming.StreamTakenOverError):
        catch_up(take_over)
    bucket.put("in/a.txt", b"third")
    catch_up(keep)
    assert calls == [(0, "first"), (1, "second"), (2, "third")]
    assert len([key for key in bucket.keys() if key.startswith("position/_")]) == 3
