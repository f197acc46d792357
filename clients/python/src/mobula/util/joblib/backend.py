"""Runs joblib's batches in a process pool."""

from __future__ import annotations

import math
from typing import Any

from joblib._parallel_backends import MultiprocessingBackend
from joblib.disk import memstr_to_bytes

import mobula
from mobula._program.connection_state import needs_init
from mobula.util.multiprocessing import Pool

__all__ = ["MobulaBackend"]


class MobulaBackend(MultiprocessingBackend):  # type: ignore[misc]  # joblib has no types
    """Runs batches in the processes of a :class:`mobula.util.multiprocessing.Pool`.

    As with joblib's own backends, a function gets writable copies of its array arguments, up to the size
    ``max_nbytes``. Larger arrays are shared and read-only, unless
    ``mmap_mode`` is None or "c". ``ray_remote_args`` in ``parallel_backend`` sets the options of the pool's actors.
    """

    supports_sharedmem = False
    supports_return_generator = True

    def __init__(self, *args: Any, ray_remote_args: dict[str, Any] | None = None, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._remote_args = ray_remote_args

    def effective_n_jobs(self, n_jobs: int | None) -> int:
        """Returns the number of processes for ``n_jobs``. -1 means all CPUs of the cluster."""
        if n_jobs == 0:
            raise ValueError("n_jobs == 0 in Parallel has no meaning")
        if needs_init():
            mobula.init()
        cpus = max(1, int(mobula.cluster_resources().get("CPU", 1)))
        if n_jobs is None:
            return 1
        return n_jobs if n_jobs > 0 else max(1, cpus + 1 + n_jobs)

    def configure(
        self,
        n_jobs: int = 1,
        parallel: Any = None,
        prefer: Any = None,
        require: Any = None,
        max_nbytes: int | str | None = "1M",
        mmap_mode: str | None = "r",
        **_: Any,
    ) -> int:
        """Creates the pool for one use of ``Parallel``."""
        del prefer, require
        n_jobs = self.effective_n_jobs(n_jobs)
        self._pool: Pool | None = Pool(processes=n_jobs, ray_remote_args=self._remote_args)
        if max_nbytes is None or mmap_mode in (None, "c"):
            self._pool._copied_bytes = math.inf
        else:
            self._pool._copied_bytes = memstr_to_bytes(max_nbytes) if isinstance(max_nbytes, str) else max_nbytes
        self.parallel = parallel
        return n_jobs

    def terminate(self) -> None:
        """Stops the pool."""
        if self._pool is not None:
            self._pool.close()
            self._pool.terminate()
            self._pool = None
        self.reset_batch_stats()  # The batch size is measured again for each use, as on joblib's own backends.
