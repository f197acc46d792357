"""Each module has one node and one proxy, and each test begins without applications."""

import pytest

import mobula
from mobula import serve


@pytest.fixture(scope="module")
def serve_node(binary, request):
    mobula.init(num_cpus=4)
    yield serve.start(http_options={"port": 0, **getattr(request.module, "HTTP_OPTIONS", {})}).root_url
    mobula.shutdown()


@pytest.fixture
def url(serve_node):
    yield serve_node
    client = serve.connect()
    for name in client.list_endpoints():
        client.delete_endpoint(name)
    for name in serve.status().applications:
        serve.delete(name)
