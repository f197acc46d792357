"""Opens a new session after a driver has lost its node, or when a draining node asks the driver to move."""

from __future__ import annotations

import contextlib
import os
import sys
import threading
import time
from collections.abc import Callable
from queue import Empty, SimpleQueue
from types import FrameType

from mobula._gen import session_pb2
from mobula._program.connection_state import watchers
from mobula._program.dial import Dialer, Opened
from mobula._session.process import process
from mobula._session.session import Session

_LOOK_SECONDS = 1.0
"""How often the thread checks the session without being woken. It is also the pause between attempts to move."""
_SUBMIT_SECONDS = 60.0
"""How long a move waits for other threads to finish their submissions to the old session."""
_FAILURES_MAX = 5
"""How many different reasons for failed attempts are logged until an attempt succeeds."""
_PACKAGE = os.path.dirname(os.path.dirname(__file__))
_SUBMITTING_FOLDERS = (os.path.join(_PACKAGE, "_calls"), os.path.join(_PACKAGE, "stubs"))
_SUBMITTING_FUNCTIONS = frozenset({"remote", "put", "kill", "get_actor"})


class Reconnector(threading.Thread):
    """Keeps a driver connected until `stop`. It is a daemon thread, and no call ever waits for it."""

    def __init__(self, dialer: Dialer, first: Opened, install: Callable[[Opened], None]) -> None:
        """``install`` makes a session that of the process. It is called with the process's lock held."""
        super().__init__(name="mobula-reconnect", daemon=True)
        self.has_recovered = False  # whether a lost session was replaced
        self._dialer = dialer
        self._install = install
        self._bell: SimpleQueue[None] = SimpleQueue()
        self._logged: set[str] = set()  # the messages about the current session
        self._failures = 0
        # Changed under the process's lock.
        self._current = first
        self._left: list[Opened] = []  # the sessions that finish their work on draining nodes
        self._stopped = False

    def stop(self) -> None:
        """Closes the earlier sessions.

        An attempt that is in progress closes its own session. Needs the process's lock.
        """
        self._stopped = True
        self._bell.put(None)
        while self._left:
            self._left.pop().close()

    def run(self) -> None:
        """Follows the state of the current session."""
        while not self._stopped:
            s = self._current.session
            pause = _LOOK_SECONDS
            s.on_change = self._on_change
            s.watch_lazily()
            watchers.update()
            self._close_finished()
            if s.closed and not s.lost:
                self._log(f"the session is closed: {s.why().message}")
                return
            if s.closed:
                self._log(
                    f"{s.why().message}. Reconnecting to {', '.join(self._dialer.addresses)}; calls fail until then"
                )
                self._replace(moves=False)
                pause = self._dialer.pause_seconds
            elif s.drain:
                self._log(f"node {s.node_id.hex()}, to which this program is connected, is draining")
                if s.drain == session_pb2.Notice.DRAIN_MOVE:
                    self._replace(moves=True)
            if self._current.session is s:
                with contextlib.suppress(Empty):
                    self._bell.get(timeout=pause)

    def _on_change(self) -> None:
        watchers.update()
        self._bell.put(None)

    def _replace(self, *, moves: bool) -> None:
        """Tries each address once, beginning after the current one."""
        old = self._current
        for address in self._dialer.addresses_after(old.address):
            if self._stopped or (moves and address == old.address):
                return
            try:
                new = self._dialer.open_next(address, old.session, moves=moves)
            except Exception as e:  # The next attempt may succeed, whatever the reason was.
                if self._failures < _FAILURES_MAX:
                    self._failures += self._log(f"cannot connect to {address} yet: {e}")
                continue
            if self._switch(new):
                self._announce(old, new, moves=moves)
                if moves:
                    _await_submissions(new.session)
                    old.session.queries.notify(session_pb2.Query(leave=True))
            return

    def _switch(self, new: Opened) -> bool:
        """Gives all new calls to a session.

        If the program has shut down meanwhile, it closes the session instead and returns False.
        """
        from mobula._calls.adoptions import Adoptions

        with process.lock:
            if not self._stopped:
                old = self._current
                new.session.adoptions = Adoptions(new.session, old.session)
                self.has_recovered |= old.session.closed
                self._left.append(old)
                self._current = new
                self._install(new)
                return True
        new.close()
        return False

    def _announce(self, old: Opened, new: Opened, *, moves: bool) -> None:
        self._logged = set()
        self._failures = 0
        self._log(f"{'moved' if moves else 'reconnected'} to {new.address}, as the new job {new.session.job_id.hex()}")
        if old.snapshots() != new.snapshots():
            self._log(
                "files of the runtime environment have changed since the last session, "
                "and new workers use the changed files"
            )
        if process.on_open:
            with contextlib.suppress(RuntimeError):  # the interpreter is shutting down
                HookThread().start()

    def _close_finished(self) -> None:
        for old in list(self._left):
            if old.session.closed or old.session.drain == session_pb2.Notice.DRAIN_DONE:
                with process.lock:
                    if self._stopped:
                        return
                    self._left.remove(old)
                old.close()

    def _log(self, message: str) -> bool:
        """Logs a message unless it is a repetition, and reports whether it did."""
        if self._stopped or message in self._logged:
            return False
        self._logged.add(message)
        _warn(message)
        return True


class HookThread(threading.Thread):
    """Runs the hooks of a new session. They may wait for tasks, which must not delay the next reconnection."""

    def __init__(self) -> None:
        super().__init__(name="mobula-session-hooks", daemon=True)

    def run(self) -> None:
        """Logs the error of each hook that fails."""
        s = process.session
        for hook in list(process.on_open):
            try:
                hook()
            except Exception as e:
                if s is None or s.closed or process.session is not s:
                    return
                _warn(f"the setup of the new session has failed: {e}")


def _warn(message: str) -> None:
    import logging

    logging.getLogger("mobula").warning("mobula: %s", message)


def _await_submissions(new: Session) -> None:
    """Waits for the calls that may have chosen the old session before the switch.

    It looks at the stacks of the threads, because a lock or a counter would make every call slower.
    """
    deadline = time.monotonic() + _SUBMIT_SECONDS
    running = _submissions(new)
    while running and time.monotonic() < deadline:
        time.sleep(0.002)
        running &= _submissions(new)


def _submissions(new: Session) -> set[FrameType]:
    """Returns the frames of submissions.

    A thread that waits in the new session does not count, because the node may answer only after the move.
    """
    import traceback

    frames: list[FrameType] = []
    tops = sys._current_frames()
    # Otherwise this frame would be in a cycle that keeps the refs of other threads alive.
    del tops[threading.get_ident()]
    for top in tops.values():
        stack = [frame for frame, _ in traceback.walk_stack(top)]
        if not any(f.f_code is Session.wait_for.__code__ and f.f_locals.get("self") is new for f in stack):
            frames += stack
    return {
        f
        for f in frames
        if f.f_code.co_name in _SUBMITTING_FUNCTIONS and f.f_code.co_filename.startswith(_SUBMITTING_FOLDERS)
    }
