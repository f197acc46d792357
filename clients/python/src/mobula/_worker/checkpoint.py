"""Actor checkpoints.

``__checkpoint__`` returns the actor's state, and ``__restore__`` receives that state after a restart.
"""

from __future__ import annotations

import sys
import threading
import traceback
from typing import TYPE_CHECKING, Any

from mobula import _values
from mobula._calls.call import is_coroutine
from mobula._gen import session_pb2, task_pb2
from mobula._wire import frames
from mobula._worker import run

if TYPE_CHECKING:
    from mobula._session.session import Session

_ERROR_MAX = 4096  # characters; the node keeps no more


class Checkpointer:
    """Saves the state of an actor on the node, and restores it."""

    def __init__(self, session: Session, actor: Any, actor_id: bytes, options: task_pb2.Options) -> None:
        self._session = session
        self._actor = actor
        self._actor_id = actor_id
        # The node keeps the checkpoint that arrives last. So this is held from reading a state until it has been sent.
        self._turn = threading.Lock()
        self._durable = options.durable  # the node must learn of each state that is not saved
        self.ends_only_on_request = options.durable and options.lifetime == task_pb2.LIFETIME_DETACHED
        if options.durable or options.replace:
            self._tell_node(session_pb2.Checkpoint(actor_id=actor_id, ready=True))

    def _tell_node(self, checkpoint: session_pb2.Checkpoint) -> None:
        self._session.post(frames.CHECKPOINT, checkpoint.SerializeToString())

    def report_exit(self, method: str) -> None:
        """Tells the node that the running call has tried to end the process."""
        error = f"its method {method} has called sys.exit(0)"
        self._tell_node(session_pb2.Checkpoint(actor_id=self._actor_id, error=error, ends_process=True))

    def restore(self, execute: session_pb2.Execute) -> None:
        """Restores the state that the actor saved in its previous incarnation, if there is any."""
        saved = execute.checkpoint
        if not saved.object_id:
            return
        if saved.value:
            stored = self._session.work.open_value(saved.value, execute, saved.object_id)
        else:  # the state did not fit in the frame
            (stored,) = self._session.get((saved.object_id,), release_cpu=False)
        self._actor.__restore__(self._unpack(stored, self._session.work.templates[execute.template]))

    def _unpack(self, stored: Any, template: task_pb2.Template) -> object:
        """Returns the state in a checkpoint. The state shares no memory with the checkpoint."""
        if stored.format != _values.PICKLE5:
            state = run.argument(stored)
            return state.copy() if type(state).__module__ == "numpy" else state
        from mobula._release import catalog, matching, restore

        def read_catalog() -> list[catalog.Entry]:
            if not template.definition:
                return []
            (definition,) = self._session.get((template.definition,), release_cpu=False)
            return catalog.read(definition.buffers)

        release = matching.Release(self._actor, template.options.replace, read_catalog)
        return _values.unpickle_with(lambda: restore.loads(stored.meta, stored.buffers, release), stored.refs)

    def save(self) -> None:
        """Saves the state after a call, before the call's outcome is sent."""
        try:
            with self._turn:
                state = self._actor.__checkpoint__()
                if state is None:
                    return
                object_id = self._session.put(_values.pack_state(state))
                self._tell_node(session_pb2.Checkpoint(actor_id=self._actor_id, object_id=object_id))
            self._session.release(object_id)
        except BaseException as e:  # from user code or a full store; the call itself has still run
            if self._durable:
                why = "".join(traceback.format_exception_only(e)).strip()[:_ERROR_MAX]
                error = f"__checkpoint__ has failed: {why}".encode(errors="replace").decode()
                self._tell_node(session_pb2.Checkpoint(actor_id=self._actor_id, error=error))
            if not isinstance(e, Exception):
                raise
            print(
                f"The state of the actor {type(self._actor).__name__} was not saved. If it is restarted, "
                "it gets the previously saved state:",
                file=sys.stderr,
            )
            traceback.print_exc()


def for_actor(session: Session, actor: Any, actor_id: bytes, options: task_pb2.Options) -> Checkpointer | None:
    """Returns the checkpointer of an actor, or None if the actor has no hooks or is never restarted.

    Raises:
        TypeError: the actor has only one of the two hooks, or a hook is a coroutine function.
    """
    hooks = [getattr(type(actor), name, None) for name in ("__checkpoint__", "__restore__")]
    if hooks == [None, None]:
        return None
    if None in hooks or any(map(is_coroutine, hooks)):
        raise TypeError(
            f"{type(actor).__name__} needs both __checkpoint__(self) and __restore__(self, state), as plain methods"
        )
    return Checkpointer(session, actor, actor_id, options) if options.max_restarts else None
