"""Graphs of actor methods that are validated once and executed many times.

Ray's compiled graphs keep channels open between actors to avoid the cost of a call. In Mobula a call is cheap, so a
compiled graph is an ordered list of calls. An execution submits all of them at once and passes refs between them. The
rules for graphs, inputs and refs are the same as in Ray. Features that need channels between GPUs are rejected.
"""

from __future__ import annotations

import os
from collections.abc import Generator, Mapping
from typing import TYPE_CHECKING, Any, NoReturn

from mobula import exceptions
from mobula._calls.api import get, kill, wait
from mobula._calls.get_each import RefOutcome
from mobula._calls.graph import drawing
from mobula._calls.graph.inputs import DAGInputData

if TYPE_CHECKING:
    from mobula._calls.graph.nodes import DAGNode
    from mobula._calls.refs import ObjectRef


def _default_timeout() -> float | None:
    """Returns the seconds of RAY_CGRAPH_get_timeout, or None for no limit. ``init`` warns about a malformed value."""
    text = os.environ.get("RAY_CGRAPH_get_timeout", "")
    return int(text) if text.isdecimal() else None


class CompiledDAG:
    """A validated graph, as `DAGNode.experimental_compile` returns it."""

    def __init__(self, root: DAGNode, enable_asyncio: bool, in_flight_max: int | None) -> None:
        """Validates the graph that ends in root. Raises NotImplementedError or ValueError if it cannot be compiled."""
        self._order = root._execution_order()
        self._root = root
        self._asyncio = enable_asyncio
        self._in_flight_max = in_flight_max
        # executions that were unfinished at the last check; used only with in_flight_max
        self._pending: list[ObjectRef[Any]] = []
        self._executions = 0
        self._closed = False
        for node in self._order:
            node._check_compilable(node is root)
        self._count, self._keywords = root._compiled_signature()

    def execute(self, /, *args: Any, **kwargs: Any) -> CompiledDAGRef | list[CompiledDAGRef]:
        """Runs the graph and returns the ref of its result, or a list of refs if it has several outputs.

        Raises:
            ValueError: the inputs do not match the graph.
            RayChannelError: the graph was torn down.
            RayCgraphCapacityExceeded: the number of unfinished executions has reached the limit given to
                `experimental_compile`.
        """
        if self._asyncio:
            raise ValueError("Use execute_async if enable_asyncio=True")
        refs, index = self._submit(args, kwargs)
        if isinstance(refs, list):
            return [CompiledDAGRef(ref, index, channel) for channel, ref in enumerate(refs)]
        return CompiledDAGRef(refs, index, None)

    async def execute_async(self, /, *args: Any, **kwargs: Any) -> CompiledDAGFuture | list[CompiledDAGFuture]:
        """Runs the graph like `execute`, and returns an awaitable for its result, or a list of awaitables."""
        if not self._asyncio:
            raise ValueError("Use execute if enable_asyncio=False")
        refs, index = self._submit(args, kwargs)
        if isinstance(refs, list):
            return [CompiledDAGFuture(ref, index) for ref in refs]
        return CompiledDAGFuture(refs, index)

    def visualize(
        self, filename: str = "compiled_graph", format: str = "png", view: bool = False, channel_details: bool = False
    ) -> str:
        """Draws the graph.

        With the format "ascii", returns the drawing as text. Otherwise writes a picture file and returns its Graphviz
        source.

        ``view`` prints the text or opens the picture. Pictures need the Python package graphviz and the program
        Graphviz.
        """
        if channel_details:
            raise ValueError("a compiled graph has no channels in Mobula, so channel_details is not supported")
        if format != "ascii":
            return drawing.picture(self._order, filename, format, view)
        text = drawing.text(self._order)
        if view:
            print(text)
        return text

    def teardown(self, kill_actors: bool = False) -> None:
        """Rejects further executions. Running executions continue, unless ``kill_actors`` kills the actors."""
        self._closed = True
        if kill_actors:
            for handle in {node._actor_handle() for node in self._order}:
                if handle is not None:
                    kill(handle)

    def _submit(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> tuple[Any, int]:
        """Submits the calls. Returns the ref or refs of the outputs, and the number of the execution."""
        if self._closed:
            raise exceptions.RayChannelError("Channel closed.")
        if len(args) != self._count:
            raise ValueError(
                f"dag.execute() or dag.execute_async() must be called with {self._count} positional args, "
                f"got {len(args)}"
            )
        for keyword in self._keywords:
            if keyword not in kwargs:
                raise ValueError(f"dag.execute() or dag.execute_async() must be called with kwarg `{keyword}`")
        if self._in_flight_max is not None:
            self._check_capacity(self._in_flight_max)
        given = DAGInputData(args, kwargs)
        results: dict[DAGNode, Any] = {}
        for node in self._order:
            results[node] = node._run_compiled(results, given)
        out = results[self._root]
        if self._in_flight_max is not None:
            self._pending.append(out[-1] if isinstance(out, list) else out)
        self._executions += 1
        return out, self._executions - 1

    def _check_capacity(self, limit: int) -> None:
        if len(self._pending) >= limit:
            _, self._pending = wait(self._pending, num_returns=len(self._pending), timeout=0)
        if len(self._pending) >= limit:
            raise exceptions.RayCgraphCapacityExceeded(
                f"The compiled graph can't have more than {limit} in-flight executions, "
                f"and you currently have {len(self._pending)} in-flight "
                "executions. Retrieve an output using ray.get before submitting more requests or increase "
                "`_max_inflight_executions`."
            )


class CompiledDAGRef:
    """The result of an execution. It can be read only once, and cannot be passed to a task."""

    def __init__(self, ref: ObjectRef[Any], execution: int, channel: int | None) -> None:
        """Wraps the ref of an output, for `CompiledDAG.execute`."""
        self._ref: ObjectRef[Any] | None = ref
        self._execution = execution
        self._channel = channel

    def get(self, timeout: float | None = None) -> Any:
        """Returns the value. It may succeed only once. Raises RayChannelTimeoutError after timeout seconds."""
        if self._ref is None:
            raise ValueError("ray.get() can only be called once on a CompiledDAGRef, and it was already called.")
        if timeout is None:
            timeout = _default_timeout()
        try:
            value = get(self._ref, timeout=timeout)
        except exceptions.GetTimeoutError as e:
            raise exceptions.RayChannelTimeoutError(
                f"the execution did not finish within {timeout} s; you can get its ref again"
            ) from e
        except BaseException:
            self._ref = None
            raise
        self._ref = None
        return value

    def _mobula_get(self, timeout: float | None) -> Any:
        # `mobula.get` calls this method on objects that are not ObjectRefs.
        return self.get(timeout)

    def _mobula_outcome(self) -> RefOutcome:
        return RefOutcome(self._ref, _default_timeout())

    def __reduce__(self) -> NoReturn:
        raise TypeError("Serialization of CompiledDAGRef is not supported.")

    def __repr__(self) -> str:
        return f"CompiledDAGRef(execution_index={self._execution}, channel_index={self._channel})"


class CompiledDAGFuture:
    """The result of an execution. It can be awaited only once."""

    def __init__(self, ref: ObjectRef[Any], execution: int) -> None:
        """Wraps the ref of an output, for `CompiledDAG.execute_async`."""
        self._ref: ObjectRef[Any] | None = ref
        self._execution = execution

    def __await__(self) -> Generator[Any, None, Any]:
        ref, self._ref = self._ref, None
        if ref is None:
            raise ValueError("CompiledDAGFuture can only be awaited upon once.")
        return ref.__await__()

    def __reduce__(self) -> NoReturn:
        raise TypeError("Serialization of CompiledDAGFuture is not supported.")

    def __repr__(self) -> str:
        return f"CompiledDAGFuture(execution_index={self._execution})"
