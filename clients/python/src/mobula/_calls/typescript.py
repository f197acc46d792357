"""Functions and classes of TypeScript, by their names."""

from __future__ import annotations

from typing import TYPE_CHECKING

from mobula._calls.actor import ForeignActorClass
from mobula._calls.function import ForeignFunction
from mobula._calls.options import check_actor, check_task

if TYPE_CHECKING:
    from typing import Unpack

    from mobula._calls import typed

TYPESCRIPT = 3


def typescript_function(name: str, /, **options: Unpack[typed.AnyTaskOptions]) -> ForeignFunction:
    """Returns a remote TypeScript or JavaScript function by its name, "module#function".

    An example is ``typescript_function("./tools.js#square")``.

    The module is imported from the driver's working directory, where the npm package ``mobula`` must be installed. The
    module must export the function or register it with ``remote``. The node runs it with the Node.js in the environment
    variable MOBULA_NODE, or else with ``node``. Arguments and results must be portable, as for `go_function`.

    Raises:
        TypeError, ValueError: as in ``remote``. A name without a module raises ValueError.
    """
    check_task(options, in_options=False, is_generator=True)
    return ForeignFunction(_checked(name), TYPESCRIPT, options)


def typescript_actor(name: str, /, **options: Unpack[typed.ActorOptions]) -> ForeignActorClass:
    """Returns a TypeScript or JavaScript actor class by its name, "module#Class". See `typescript_function`.

    Raises:
        TypeError, ValueError: as in ``typescript_function``.
    """
    check_actor(options, in_options=False)
    return ForeignActorClass(_checked(name), name, TYPESCRIPT, options)


def _checked(name: str) -> str:
    module, _, short = name.rpartition("#")
    if not module or not short:
        raise ValueError(
            f'{name!r} is not the name of a TypeScript function or class, which has the form "module#name", '
            'as in "./tools.js#square"'
        )
    return name
