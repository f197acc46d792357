"""``ray.serve``: Ray's names for `mobula.serve`."""

from typing import TYPE_CHECKING

from mobula.ray import _library
from mobula.serve import Client, start

if TYPE_CHECKING:
    from mobula.serve import *  # noqa: F403

# Just before and after Ray 1.0, the methods of the client were functions of this module.
_client = Client()
init = start
create_backend = _client.create_backend
update_backend_config = _client.update_backend_config
get_backend_config = _client.get_backend_config
list_backends = _client.list_backends
delete_backend = _client.delete_backend
create_endpoint = _client.create_endpoint
set_traffic = _client.set_traffic
list_endpoints = _client.list_endpoints
delete_endpoint = _client.delete_endpoint
get_handle = _client.get_handle

_library.declare(
    __name__,
    {
        "": "mobula.serve",
        "api batching context deployment": "mobula.serve",
        "config": "mobula.serve.config mobula.serve:BackendConfig",
        "exceptions": "mobula.serve.exceptions",
        "handle": "mobula.serve.handle RayServeSyncHandle=mobula.serve.handle:RayServeHandle",
        "metrics": "mobula.util.metrics",
        "schema": "mobula.serve.schema mobula.serve:LoggingConfig",
    },
)
