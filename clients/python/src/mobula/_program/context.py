"""What programs may ask about where they run: `RuntimeContext`."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Any

from mobula._session.process import process, running, session, short_name

if TYPE_CHECKING:
    from mobula._gen import task_pb2
    from mobula._session.session import Session

ACCELERATORS = ("GPU", "TPU", "neuron_cores", "NPU", "HPU", "RBLN", "FURIOSA", "TTNPU", "MBLT", "MLU")
"""The resources that consist of numbered devices."""


class RuntimeContext:
    """Describes the driver, task or actor in which the caller runs. Ids are hexadecimal."""

    def get(self) -> dict[str, Any]:
        """Returns the namespace and the ids of the job, the node, the task and the actor.

        Ids that do not apply are left out.
        """
        out = {"job_id": self.job_id, "node_id": self.node_id, "namespace": self.namespace}
        for key, value in (("task_id", self.task_id), ("actor_id", self.actor_id)):
            if value is not None:
                out[key] = value
        return out

    def get_job_id(self) -> str:
        """Returns the id of the job to which this driver or worker belongs."""
        return self._session("Job ID").job_id.hex()

    def get_node_id(self) -> str:
        """Returns the id of the node on which this process runs."""
        return self._session("Node ID").node_id.hex()

    def get_worker_id(self) -> str:
        """Returns the id of this process."""
        s = self._session("Worker ID")
        return (s.job_id if process.worker is None else process.worker.worker_id).hex()

    def get_session_name(self) -> str:
        """Returns a name of the cluster that is the same on all its nodes.

        Metrics have it as the label ``SessionName``.
        """
        s = self._session("Session name")
        return f"session_{(s.cluster_id or s.node_id).hex()}"

    def get_temp_dir(self) -> str:
        """Returns the directory for temporary files."""
        import tempfile

        return tempfile.gettempdir()

    @property
    def worker(self) -> Any:
        """Returns an object that stands in for Ray's worker object. Its ``mode`` tells a driver from a worker."""
        from mobula._program.global_worker import global_worker

        return global_worker

    def _session(self, what: str) -> Session:
        if process.session is None:
            raise RuntimeError(f"{what} is not available because Ray has not been initialized.")
        return process.session

    def _task_id(self) -> str | None:
        task = running()
        return None if task is None else task.task_id.hex()

    def get_task_id(self) -> str | None:
        """Returns the id of the running task, or None in a driver."""
        return self._task_id()

    def get_task_name(self) -> str | None:
        """Returns the task's name, which by default is the name of its function. Returns None in a driver."""
        task = running()
        if task is None:
            return None
        return task.display_name or _task_name(task.template)

    def get_task_function_name(self) -> str | None:
        """Returns the name of the task's function, including its module. Returns None in a driver."""
        task = running()
        return None if task is None else task.template.name

    def get_actor_id(self) -> str | None:
        """Returns the id of the current actor, or None outside an actor."""
        actor_id = self._actor_id()
        return actor_id.hex() if actor_id else None

    def _actor_id(self) -> bytes:
        task = running()
        if task is not None:
            return task.actor_id
        return process.worker.actor_id if process.worker is not None else b""

    def get_actor_name(self) -> str | None:
        """Returns the name of the current actor, which is empty if it has none. Returns None outside an actor."""
        if not self._actor_id() or process.worker is None:
            return None
        return process.worker.actor_name

    @property
    def namespace(self) -> str:
        """The namespace of the job."""
        return session().namespace

    @property
    def job_id(self) -> Any:
        """The job's id as an object; ``get_job_id`` returns it in hexadecimal."""
        from mobula._calls.ids import JobID

        return JobID(self._session("Job ID").job_id)

    @property
    def node_id(self) -> Any:
        """The node's id as an object; ``get_node_id`` returns it in hexadecimal."""
        from mobula._calls.ids import NodeID

        return NodeID(self._session("Node ID").node_id)

    @property
    def task_id(self) -> Any:
        """The task's id as an object, or None outside a task."""
        from mobula._calls.ids import TaskID

        task = running()
        return None if task is None else TaskID(task.task_id)

    @property
    def actor_id(self) -> Any:
        """The actor's id as an object, or None outside an actor."""
        from mobula._calls.ids import ActorID

        actor_id = self._actor_id()
        return ActorID(actor_id) if actor_id else None

    @property
    def was_current_actor_reconstructed(self) -> bool:
        """Whether the current actor has been restarted."""
        if not self._actor_id():
            raise RuntimeError("This method shouldn't be called inside Ray tasks.")
        task = running()
        return (task.incarnation if task is not None else process.worker.incarnation if process.worker else 1) > 1

    @property
    def current_actor(self) -> Any:
        """A handle of the current actor. The handle does not keep the actor alive."""
        if not self._actor_id() or process.worker is None:
            raise RuntimeError("This method is only available in an actor.")
        return process.worker.own_handle()

    def get_placement_group_id(self) -> str | None:
        """Returns the id of the placement group in which the task runs, or None outside a group."""
        group = self._group()
        return None if group is None else group.placement_group_id.hex()

    @property
    def current_placement_group_id(self) -> str | None:
        """The same as ``get_placement_group_id``."""
        return self.get_placement_group_id()

    @property
    def should_capture_child_tasks_in_placement_group(self) -> bool:
        """Whether the work that this task submits runs in the task's placement group."""
        group = self._group()
        return False if group is None else group.capture_child_tasks

    def _group(self) -> Any:
        template = process.worker.actor_template if process.worker is not None else None
        if template is None:
            task = running()
            template = None if task is None else task.template
        if template is None or template.options.scheduling_strategy.WhichOneof("kind") != "placement_group":
            return None
        return template.options.scheduling_strategy.placement_group

    def get_assigned_resources(self) -> dict[str, float]:
        """Returns the resources that are assigned to the task or the actor. Memory is in bytes."""
        if process.worker is None:
            raise AssertionError("This method is only available when the process is a worker.")
        return process.worker.assigned_resources()

    def get_accelerator_ids(self) -> dict[str, list[str]]:
        """Returns the ids of the accelerators of the current task or actor, by resource."""
        none: dict[str, list[str]] = {name: [] for name in ACCELERATORS}
        return none if process.worker is None else none | process.worker.accelerator_ids()

    def get_resource_ids(self) -> dict[str, list[str]]:
        """Returns the same as ``get_accelerator_ids``."""
        return self.get_accelerator_ids()

    def get_runtime_env_string(self) -> str:
        """Returns the runtime environment of this process as JSON."""
        import json

        return json.dumps(self.runtime_env)

    @property
    def runtime_env(self) -> dict[str, Any]:
        """The runtime environment of this process."""
        if process.worker is not None:
            return process.worker.runtime_env()
        if not process.info.get("runtime_env"):
            return {}
        from mobula import _runtime_env

        return _runtime_env.inherited()

    def get_node_labels(self) -> dict[str, str]:
        """Returns the labels of the node."""
        from mobula._program import cluster

        own = self.get_node_id()
        return next((dict(n["Labels"]) for n in cluster.nodes() if n["NodeID"] == own), {})

    @property
    def gcs_address(self) -> str:
        """The address with which a program on any node of the cluster connects to it."""
        # The gateway's address may be valid only on this driver's machine.
        if session().gateway and session().network_address:
            from mobula._program.cluster import head_address

            return head_address()
        return str(process.info.get("address") or getattr(session(), "address", ""))

    def is_canceled(self) -> bool:
        """Reports whether the running task was cancelled. Tasks and methods that are not async can poll it."""
        if process.worker is None:
            raise RuntimeError("This method is only available when the process is a worker.")
        if process.worker.is_async:
            raise RuntimeError("This method is not supported in an async actor.")
        task = running()
        return task is not None and task.cancelled


_runtime_context = RuntimeContext()


def get_runtime_context() -> RuntimeContext:
    """Returns a description of the driver, task or actor in which the caller runs.

    Examples:
        >>> import mobula
        >>> @mobula.remote(num_cpus=0.5)
        ... def resources():
        ...     return mobula.get_runtime_context().get_assigned_resources()
        >>> mobula.get(resources.remote())
        {'CPU': 0.5}

        The driver is not a task:

        >>> print(mobula.get_runtime_context().get_task_id())
        None
    """
    session()
    return _runtime_context


def _task_name(t: task_pb2.Template) -> str:
    """Returns ``f`` of a function, ``C.__init__`` of the creation of an actor, ``C.m`` of a call of a method."""
    from mobula._gen import task_pb2

    if t.kind == task_pb2.TEMPLATE_KIND_ACTOR:
        return f"{short_name(t.name)}.__init__"
    if t.kind == task_pb2.TEMPLATE_KIND_METHOD:
        cls, _, method = t.name.rpartition(".")
        return f"{short_name(cls)}.{method}"
    return short_name(t.name)


def assigned_gpus() -> list[int | str]:
    """Returns the GPUs of the running task or actor.

    They are strings if the node's CUDA_VISIBLE_DEVICES lists them, and otherwise numbers.
    """
    return process.worker.gpu_ids() if process.worker is not None else []


def visible_gpus() -> list[str]:
    """Returns the GPUs that the vendor's variable lists, in the order in which frameworks number them.

    The list is empty without that variable.
    """
    variable = "CUDA_VISIBLE_DEVICES" if process.worker is None else process.worker.gpu_variable()
    return os.environ.get(variable, "").replace(",", " ").split()


def get_gpu_ids() -> list[int | str]:
    """Returns the ids of the GPUs that the running task or actor may use. The list is empty in a driver."""
    session()
    return assigned_gpus()
