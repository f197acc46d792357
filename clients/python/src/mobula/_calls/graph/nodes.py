"""The nodes of a graph, and how a graph runs.

A node is a deferred call: a function or a method, and its arguments. The arguments may be other nodes, also inside
lists, tuples and dicts. `DAGNode.execute` submits the call of a node and of each upstream node once, and passes refs
between them. Independent branches therefore run concurrently, and the caller does not wait. A graph stores no results,
so each execution is independent. Nodes can be pickled and executed in another process.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, ClassVar, NoReturn

from mobula._calls.graph.compiled import CompiledDAG
from mobula._calls.graph.inputs import DAGInputData

if TYPE_CHECKING:
    from types import TracebackType

    from mobula._calls.actor import ActorClass
    from mobula._calls.function import RemoteFunction
    from mobula._calls.handle import ActorHandle, ActorMethod


class DAGNode:
    """A deferred call."""

    _bound_args: tuple[Any, ...]
    _bound_kwargs: dict[str, Any]
    _upstream: tuple[DAGNode, ...]  # the nodes that must run before this one, in order
    _uuid: str
    _is_method: ClassVar[bool] = False

    def __init__(self, args: tuple[Any, ...], kwargs: Mapping[str, Any], *before: DAGNode) -> None:
        """Creates a node. ``before`` lists the nodes that must run first although they are not arguments."""
        self._bound_args = args
        self._bound_kwargs = dict(kwargs)
        self._upstream = (*before, *nodes_in(args), *nodes_in(self._bound_kwargs))
        self._uuid = os.urandom(16).hex()

    def execute(self, /, *args: Any, **kwargs: Any) -> Any:
        """Runs the graph up to this node with these inputs, and returns the result of this node's call.

        The result is usually a ref.
        """
        results: dict[DAGNode, Any] = {}
        given = DAGInputData(args, kwargs)
        for node in upstream_first(self):
            results[node] = node._run(results, given)
        return results[self]

    def experimental_compile(
        self,
        _submit_timeout: float | None = None,
        _buffer_size_bytes: int | None = None,
        enable_asyncio: bool = False,
        _max_inflight_executions: int | None = None,
        _max_buffered_results: int | None = None,
        _overlap_gpu_communication: bool | None = None,
        _default_communicator: object = "create",
    ) -> CompiledDAG:
        """Validates a graph of methods of existing actors once, so that it can be executed many times.

        ``_max_inflight_executions`` limits the number of unfinished executions. The buffer limits are not needed in
        Mobula and have no effect. Raises NotImplementedError or ValueError for a graph that Ray could not compile, and
        for transports between GPUs.
        """
        if _overlap_gpu_communication or _default_communicator not in ("create", None):
            raise ValueError(
                "Mobula has no channels between GPUs: _overlap_gpu_communication and communicators are not supported"
            )
        return CompiledDAG(self, enable_asyncio, _max_inflight_executions)

    def with_tensor_transport(
        self,
        transport: object = "auto",
        device: str = "default",
        _static_shape: bool = False,
        _direct_return: bool = False,
    ) -> DAGNode:
        """Returns this node if the transport uses shared memory. Raises ValueError for any other transport."""
        if transport not in ("auto", "shm") or device != "default":
            raise ValueError(
                f"tensors go through shared memory in Mobula: transport {transport!r} to device {device!r} is "
                "not supported"
            )
        return self

    def get_args(self) -> tuple[Any, ...]:
        """Returns the positional arguments that were bound."""
        return self._bound_args

    def get_kwargs(self) -> dict[str, Any]:
        """Returns the keyword arguments that were bound."""
        return dict(self._bound_kwargs)

    def get_options(self) -> dict[str, Any]:
        """Returns the options of the call."""
        return {}

    def get_stable_uuid(self) -> str:
        """Returns an id of this node that stays the same when the node is pickled."""
        return self._uuid

    def _run(self, results: Mapping[DAGNode, Any], given: DAGInputData) -> Any:
        """Submits the call.

        ``results`` has the results of all upstream nodes, and ``given`` has the inputs of this execution.
        """
        raise NotImplementedError

    def _call(self, call: Callable[..., Any], results: Mapping[DAGNode, Any]) -> Any:
        if not self._upstream:
            return call(*self._bound_args, **self._bound_kwargs)
        return call(*replaced(self._bound_args, results), **replaced(self._bound_kwargs, results))

    def _name(self) -> str:
        return self._uuid

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self._name()})"

    # CompiledDAG uses the methods below, so it does not need to know the node classes.

    def _execution_order(self) -> list[DAGNode]:
        """Returns the nodes of the graph with this root, in the order in which they run."""
        return upstream_first(self)

    def _check_compilable(self, is_root: bool) -> None:
        """Raises NotImplementedError or ValueError if this node cannot be part of a compiled graph."""
        raise NotImplementedError(f"Compiled DAGs currently only support actor method nodes, not {self!r}")

    def _compiled_signature(self) -> tuple[int, list[str]]:
        """Returns the number of positional inputs and the keywords that the compiled graph with this root takes."""
        order = upstream_first(self)
        keys = [node._key for node in order if isinstance(node, InputAttributeNode)]
        if not keys:
            return 1, []
        whole = next(node for node in order if isinstance(node, InputNode))
        if any(whole in node._upstream for node in order if node._is_method):
            raise ValueError(
                "All tasks must either use InputNode() directly, or they must index to specific args or kwargs."
            )
        positions = [key for key in keys if isinstance(key, int)]
        return max(positions, default=-1) + 1, [key for key in keys if isinstance(key, str)]

    def _run_compiled(self, results: Mapping[DAGNode, Any], given: DAGInputData) -> Any:
        """Is like `_run`, but for a compiled graph, which reads its inputs by other rules."""
        return self._run(results, given)

    def _actor_handle(self) -> ActorHandle[Any] | None:
        """Returns the existing actor that this node calls, if there is one."""
        return None

    def _title(self) -> str:
        """Returns the label of this node in a drawing."""
        return type(self).__name__


class FunctionNode(DAGNode):
    """A call of a remote function."""

    def __init__(self, function: RemoteFunction[..., Any], args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> None:
        """Creates the node that ``f.bind()`` returns."""
        super().__init__(args, kwargs)
        self._function = function

    def get_options(self) -> dict[str, Any]:
        """Returns the options of the function."""
        return dict(self._function._options)

    def _run(self, results: Mapping[DAGNode, Any], given: DAGInputData) -> Any:
        return self._call(self._function.remote, results)

    def _name(self) -> str:
        return self._function._function_name


class ClassNode(DAGNode):
    """The creation of an actor, whose methods can be bound. Each execution creates a new actor."""

    def __init__(self, cls: ActorClass[Any], args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> None:
        """Creates the node that ``A.bind()`` returns. Raises ValueError if an argument is an input of the graph."""
        super().__init__(args, kwargs)
        self._actor_class = cls
        # The method that was bound last. Methods run in the order in which they were bound, even if their results are
        # unused.
        self._last: ClassMethodNode | None = None
        if any(isinstance(node, (InputNode, InputAttributeNode)) for node in self._upstream):
            raise ValueError(
                "InputNode handles user dynamic input the DAG, and cannot be used as args, kwargs, "
                "or other_args_to_resolve in ClassNode "
                "constructor because it is not available at class construction or binding time."
            )

    def __getattr__(self, name: str) -> UnboundMethod:
        if name.startswith("_") or name == "bind":
            raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}")
        getattr(self._actor_class._class, name)
        return UnboundMethod(self, name, {})

    def get_options(self) -> dict[str, Any]:
        """Returns the options of the actor."""
        return dict(self._actor_class._default_options)

    def _run(self, results: Mapping[DAGNode, Any], given: DAGInputData) -> Any:
        return self._call(self._actor_class.remote, results)

    def _name(self) -> str:
        return self._actor_class._class_name

    def _check_compilable(self, is_root: bool) -> None:
        raise ValueError("Compiled DAGs can only bind methods to an actor that is already created with Actor.remote()")


class UnboundMethod:
    """A method of an actor that the graph will create."""

    def __init__(self, node: ClassNode, name: str, options: dict[str, Any]) -> None:
        """Creates the method with the options for its calls."""
        self._node = node
        self._method_name = name
        self._options = options

    def bind(self, /, *args: Any, **kwargs: Any) -> ClassMethodNode:
        """Returns the node of a call, which runs after the calls that were bound earlier on the same actor."""
        node = self._node._last = _FutureMethodNode(self._node, self._method_name, self._options, args, kwargs)
        return node

    def options(self, **options: Any) -> UnboundMethod:
        """Returns this method with other options for its calls."""
        return UnboundMethod(self._node, self._method_name, {**self._options, **options})


class ClassMethodNode(DAGNode):
    """A call of a method of an actor."""

    _is_method = True

    def get_method_name(self) -> str:
        """Returns the name of the method."""
        raise NotImplementedError

    def _check_compilable(self, is_root: bool) -> None:
        if not self._upstream:
            raise ValueError(
                f"No InputNode found in the DAG: when traversing upwards, no upstream node was found for {self!r}."
            )
        for argument in (*self._bound_args, *self._bound_kwargs.values()):
            inside = [] if isinstance(argument, DAGNode) else list(nodes_in(argument))
            if inside:
                raise ValueError(
                    f"Found {len(inside)} DAGNodes from the arg {argument} in {self!r}. "
                    "Please ensure that the argument is a single DAGNode and "
                    "that a DAGNode is not allowed to be placed inside any type of container."
                )


class _FutureMethodNode(ClassMethodNode):
    """A method call on an actor that the same execution creates."""

    def __init__(
        self, actor: ClassNode, name: str, options: dict[str, Any], args: tuple[Any, ...], kwargs: Mapping[str, Any]
    ) -> None:
        before = (actor,) if actor._last is None else (actor, actor._last)
        super().__init__(args, kwargs, *before)
        self._actor = actor
        self._method_name = name
        self._options = options

    def get_method_name(self) -> str:
        return self._method_name

    def get_options(self) -> dict[str, Any]:
        return dict(self._options)

    def _run(self, results: Mapping[DAGNode, Any], given: DAGInputData) -> Any:
        method = getattr(results[self._actor], self._method_name)
        return self._call((method.options(**self._options) if self._options else method).remote, results)

    def _name(self) -> str:
        return f"{self._actor._name()}.{self._method_name}"


class HandleMethodNode(ClassMethodNode):
    """A method call on an existing actor."""

    def __init__(self, method: ActorMethod, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> None:
        """Creates the node that ``handle.method.bind()`` returns."""
        super().__init__(args, kwargs)
        self._method = method

    def get_method_name(self) -> str:
        """Returns the name of the method."""
        return self._method._method.name

    def get_options(self) -> dict[str, Any]:
        """Returns the options of the call."""
        return {**self._method._method.options, **(self._method._overrides or {})}

    def _run(self, results: Mapping[DAGNode, Any], given: DAGInputData) -> Any:
        return self._call(self._method.remote, results)

    def _name(self) -> str:
        return f"{self._method._handle!r}.{self._method._method.name}"

    def _actor_handle(self) -> ActorHandle[Any]:
        return self._method._handle

    def _title(self) -> str:
        return f"Actor_{self._method._handle._mobula_id.hex()[-6:]}:{self.get_method_name()}"


class MethodOutputNode(ClassMethodNode):
    """One result of a method with several return values."""

    def __init__(self, call: HandleMethodNode, index: int) -> None:
        """Creates the node for the result with this index."""
        super().__init__((call,), {})
        self._of = call
        self._index = index

    def get_method_name(self) -> str:
        """Returns a name that has the index of the result."""
        return f"return_idx_{self._index}"

    def _run(self, results: Mapping[DAGNode, Any], given: DAGInputData) -> Any:
        return results[self._of][self._index]

    def _name(self) -> str:
        return f"{self._of._name()}[{self._index}]"

    def _title(self) -> str:
        return f"Output[{self._index}]"


def bind_method(
    method: ActorMethod, args: tuple[Any, ...], kwargs: Mapping[str, Any]
) -> ClassMethodNode | tuple[ClassMethodNode, ...]:
    """Returns the node for a method call on an existing actor.

    If ``num_returns`` is above 1, returns one node for each result.
    """
    call = HandleMethodNode(method, args, kwargs)
    returns = call.get_options().get("num_returns")
    if isinstance(returns, int) and returns > 1:
        return tuple(MethodOutputNode(call, i) for i in range(returns))
    return call


class InputNode(DAGNode):
    """The input of a graph. Inside ``with InputNode() as x``, bind x itself, ``x[0]``, ``x["key"]`` or ``x.name``.

    If ``execute`` gets exactly one positional argument, x is that argument,
    ``x[k]`` is its item and ``x.name`` is its attribute. Otherwise ``x[0]`` is the first positional argument, and
    ``x.name`` is the keyword argument with that name.
    """

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        """Creates the node. Raises ValueError if any argument is given."""
        if args or kwargs:
            raise ValueError("InputNode should not take any args or kwargs.")
        super().__init__((), {})
        self._entered = False

    def __enter__(self) -> InputNode:
        self._entered = True
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        pass

    def __getattr__(self, name: str) -> InputAttributeNode:
        if name.startswith("_"):
            raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}")
        return InputAttributeNode(self, name, attribute=True)

    def __getitem__(self, key: int | str) -> InputAttributeNode:
        assert isinstance(key, (int, str)), (
            "Please only use int index or str as first-level key to access fields of dag input."
        )
        return InputAttributeNode(self, key, attribute=False)

    def __iter__(self) -> NoReturn:
        raise TypeError("an InputNode cannot be iterated over: the number of inputs is unknown. Use x[0], x[1], …")

    def _run(self, results: Mapping[DAGNode, Any], given: DAGInputData) -> Any:
        assert self._entered, (
            "InputNode is a singleton instance that should be only used in context manager for dag building "
            "and execution. "
            "See the docstring of class InputNode for examples."
        )
        return given._args[0] if len(given._args) == 1 and not given._kwargs else given

    def _name(self) -> str:
        return "input"

    def _check_compilable(self, is_root: bool) -> None:
        if is_root:
            super()._check_compilable(is_root)

    def _run_compiled(self, results: Mapping[DAGNode, Any], given: DAGInputData) -> Any:
        return given._args[0] if given._args else given


class InputAttributeNode(DAGNode):
    """A part of the input of a graph."""

    def __init__(self, whole: InputNode, key: int | str, *, attribute: bool) -> None:
        """Creates the node for an item or an attribute of the input."""
        super().__init__((whole,), {})
        self._whole = whole
        self._key = key
        self._attribute = attribute

    def _run(self, results: Mapping[DAGNode, Any], given: DAGInputData) -> Any:
        whole = results[self._whole]
        if self._attribute and not isinstance(whole, DAGInputData):
            return getattr(whole, str(self._key))
        return whole[self._key]

    def _name(self) -> str:
        return f"input.{self._key}" if self._attribute else f"input[{self._key!r}]"

    def _check_compilable(self, is_root: bool) -> None:
        if is_root:
            super()._check_compilable(is_root)

    def _run_compiled(self, results: Mapping[DAGNode, Any], given: DAGInputData) -> Any:
        return given[self._key]

    def _title(self) -> str:
        return f"InputAttributeNode[{self._key}]"


class MultiOutputNode(DAGNode):
    """A list of nodes. Executing it returns the list of their results."""

    def __init__(self, args: list[Any] | tuple[Any, ...]) -> None:
        """Takes a list of nodes. Raises ValueError for anything else."""
        if not isinstance(args, (list, tuple)):
            raise ValueError(f"Invalid input type for `args`, {type(args)}.")
        super().__init__(tuple(args), {})

    def _run(self, results: Mapping[DAGNode, Any], given: DAGInputData) -> Any:
        return list(replaced(self._bound_args, results))

    def _name(self) -> str:
        return ", ".join(map(repr, self._bound_args))

    def _check_compilable(self, is_root: bool) -> None:
        if not is_root or not self._bound_args:
            super()._check_compilable(is_root)
        if not all(isinstance(x, ClassMethodNode) for x in self._bound_args):
            raise ValueError("the outputs of a compiled graph must be results of actors' methods")


def upstream_first(root: DAGNode) -> list[DAGNode]:
    """Returns a node and all upstream nodes. Each node appears once, after the nodes that it depends on."""
    order: dict[DAGNode, None] = {}
    stack: list[tuple[DAGNode, Iterator[DAGNode]]] = [(root, iter(root._upstream))]
    while stack:
        node, rest = stack[-1]
        above = next((n for n in rest if n not in order), None)
        if above is None:
            order[node] = None
            stack.pop()
        else:
            stack.append((above, iter(above._upstream)))
    return list(order)


def nodes_in(value: Any) -> Iterator[DAGNode]:
    """Yields the value if it is a node, or else the nodes inside its lists, tuples and dicts."""
    if isinstance(value, DAGNode):
        yield value
    elif type(value) in (list, tuple):
        for item in value:
            yield from nodes_in(item)
    elif type(value) is dict:
        yield from nodes_in(list(value.values()))


def replaced(value: Any, results: Mapping[DAGNode, Any]) -> Any:
    """Returns a value in which each node is replaced by its result."""
    if isinstance(value, DAGNode):
        return results[value]
    if type(value) in (list, tuple):
        return type(value)(replaced(item, results) for item in value)
    if type(value) is dict:
        return {key: replaced(item, results) for key, item in value.items()}
    return value
