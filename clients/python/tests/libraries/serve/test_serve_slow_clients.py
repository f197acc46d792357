"""A client that reads slowly holds no slot of a replica that has finished its response."""

import contextlib
import http.client
import random
from urllib.parse import urlsplit

import pytest
import requests
from serving import PATHS
from starlette.responses import FileResponse, StreamingResponse

from mobula import serve

SIZE = 24 << 20  # more than the kernel buffers


def content():
    return random.Random(1).randbytes(SIZE)


@contextlib.contextmanager
def stalled(url, kind):
    """Gives a response of which only the head was read."""
    with contextlib.closing(http.client.HTTPConnection(urlsplit(url).netloc, timeout=60)) as connection:
        connection.request("GET", f"/?kind={kind}")
        with connection.getresponse() as response:
            yield response


@pytest.mark.parametrize("path", PATHS)
def test_stalled_downloads_leave_the_replica_free_and_outlive_it(url, tmp_path, path):
    expected = content()
    (file := tmp_path / "file").write_bytes(expected)

    @serve.deployment(max_ongoing_requests=1, ray_actor_options=PATHS[path], logging_config={"log_level": "CRITICAL"})
    def downloads(request):
        async def chunks(count, *, fails=False):
            data = file.read_bytes()
            for start in range(0, SIZE, SIZE // count):
                yield data[start : start + SIZE // count]
            assert not fails

        return {
            "bytes": file.read_bytes,
            "file": lambda: FileResponse(file),
            "chunk": lambda: StreamingResponse(chunks(1)),
            "chunks": lambda: StreamingResponse(chunks(8)),
            "failure": lambda: StreamingResponse(chunks(1, fails=True)),
            "small": lambda: "small",
        }[request.query_params["kind"]]()

    serve.run(downloads.bind())
    # On a socket, a stream of large chunks waits for its client, and so is not finished.
    kinds = ["failure", "bytes", "file", "chunk"] + ["chunks"] * (path == "node")
    with contextlib.ExitStack() as stack:
        failed, *responses = [stack.enter_context(stalled(url, kind)) for kind in kinds]
        assert requests.get(url, params={"kind": "small"}, timeout=20).text == "small"
        serve.delete("default")
        assert [response.read() == expected for response in responses] == [True] * len(responses)
        with pytest.raises(http.client.IncompleteRead):
            failed.read()
