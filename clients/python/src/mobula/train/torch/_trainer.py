"""The trainer, and the process group of torch.distributed that it sets up."""

from __future__ import annotations

import contextlib
import datetime
import os
import socket
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Self

from mobula._library_api.ray_options import ray_keywords
from mobula._library_api.torch_store import listening_on
from mobula.air import Checkpoint, RunConfig, ScalingConfig, get_context
from mobula.air._metrics import Metrics
from mobula.train._backend import Backend, BackendConfig
from mobula.train._datasets import DataConfig, Datasets
from mobula.train._group import WorkerGroup
from mobula.train._model_checkpoint import ModelCheckpoint
from mobula.train._network import interface_of, listen
from mobula.train._trainer import DataParallelTrainer
from mobula.train.torch._devices import get_device

if TYPE_CHECKING:
    import torch

    from mobula.data import Preprocessor


@dataclass
class TorchConfig(BackendConfig):
    """The settings of the process group.

    Attributes:
        backend: the backend of torch.distributed. The default is "nccl" with GPUs, and otherwise "gloo".
        init_method: "env" (the default) or "tcp". With either, the ranks connect to MASTER_ADDR and MASTER_PORT.
        timeout_s: how long a torch collective waits for the other ranks, in seconds. The default is 1,800.
    """

    backend: str | None = None
    init_method: str = "env"
    timeout_s: float = 1800

    def __post_init__(self) -> None:
        if self.init_method not in ("env", "tcp"):
            raise ValueError(f'init_method is "env" or "tcp", not {self.init_method!r}')

    @property
    def backend_cls(self) -> type[Backend]:
        """The backend, which sets up the process group."""
        return _TorchBackend

    @property
    def train_func_context(self) -> Callable[[], contextlib.AbstractContextManager[object]]:
        """Makes the worker's GPU the current device of the training thread."""
        return _on_device


class _TorchBackend(Backend):
    share_cuda_visible_devices = True
    _first_imports = ("torch",)  # `on_start` imports torch before any user code runs.

    def on_start(self, worker_group: WorkerGroup, backend_config: TorchConfig) -> None:
        worker_group.execute(_connect, backend_config, *worker_group.execute_single(0, _listen))

    def on_shutdown(self, worker_group: WorkerGroup, backend_config: TorchConfig) -> None:
        worker_group.execute(_disconnect)


def _listen() -> tuple[int, int]:
    """Returns the port and the descriptor of a listening socket for the ranks' rendezvous.

    If torch created the socket, it would listen on all interfaces, and another process could take its port first.
    """
    listener = listen(os.environ["MASTER_ADDR"])
    return listener.getsockname()[1], listener.detach()


def _connect(config: TorchConfig, port: int, descriptor: int) -> None:
    from torch import distributed

    rank = get_context().world_rank
    size = get_context().world_size
    device = _select_device()
    os.environ.update(MASTER_PORT=str(port), ACCELERATE_TORCH_DEVICE=str(device))
    if device.type == "cpu":
        # Otherwise Accelerate trains a separate model on each rank.
        os.environ.setdefault("ACCELERATE_USE_CPU", "true")
    if interface := interface_of(os.environ["NODE_ADDR"]):
        # By default gloo uses the host name, which often resolves to a loopback address.
        os.environ.setdefault("GLOO_SOCKET_IFNAME", interface)
    timeout = datetime.timedelta(seconds=config.timeout_s)
    listening = listening_on(descriptor) if rank == 0 else {}
    store = distributed.TCPStore(os.environ["MASTER_ADDR"], port, size, rank == 0, timeout, **listening)
    backend = config.backend or ("nccl" if device.type == "cuda" else "gloo")
    binding = _binding(backend, device)
    distributed.init_process_group(backend, store=store, rank=rank, world_size=size, timeout=timeout, **binding)


def _binding(backend: str, device: torch.device) -> dict[str, Any]:
    """Returns the argument that binds NCCL's group to a rank's device, if torch would choose another device.

    From version 2.15 on, torch chooses by LOCAL_RANK. An explicit device also makes NCCL connect at once, and changes
    how it creates subgroups, so it is not passed where torch's own choice is right.
    """
    import torch

    if "nccl" not in backend or device.type != "cuda" or torch.__version__ < "2.15.0a0":
        return {}
    return {} if device.index == int(os.environ["LOCAL_RANK"]) % torch.cuda.device_count() else {"device_id": device}


def _disconnect() -> None:
    from torch import distributed

    if distributed.is_initialized():
        distributed.destroy_process_group()


def _select_device() -> torch.device:
    import torch

    device = get_device()
    if device.type == "cuda":
        if not torch.cuda.is_available():
            raise RuntimeError(f"use_gpu is set, but torch {torch.__version__} finds no GPU on {socket.gethostname()}")
        torch.cuda.set_device(device)
    return device


@contextlib.contextmanager
def _on_device() -> Iterator[torch.device]:
    yield _select_device()


class TorchTrainer(DataParallelTrainer):
    """Runs a PyTorch training function on every worker of a group.

    It is a DataParallelTrainer whose workers are the ranks of torch.distributed's default process group.

    Args:
        train_loop_per_worker: the training function. It takes ``train_loop_config``, or no argument.
        train_loop_config: a dict of which each worker gets a copy. By default, the function gets an empty dict.
        torch_config: the settings of the process group. By default, it uses NCCL with GPUs, and otherwise gloo.
        scaling_config: how many workers there are, and their resources. The default is one worker with one CPU.
        run_config: where results go, which checkpoints are kept, and how often the group may fail. The default is
            ``RunConfig()``.
        datasets: the datasets for ``get_dataset_shard`` by name, or functions that return them. By default, there are
            none.
        dataset_config: which datasets are split among the workers. By default, all are split.
        resume_from_checkpoint: what ``get_checkpoint`` returns while the run has no checkpoint of its own. The default
            is None.
        metadata: what ``get_context().get_metadata()`` returns. The default is an empty dict.

    Examples:
        >>> import mobula
        >>> from mobula import train
        >>> from mobula.train.torch import TorchTrainer, prepare_model
        >>> def train_func(config):
        ...     import torch
        ...
        ...     x = torch.linspace(-1, 1, 8).unsqueeze(1)
        ...     model = prepare_model(torch.nn.Linear(1, 1))
        ...     optimizer = torch.optim.SGD(model.parameters(), lr=config["lr"])
        ...     for _ in range(30):
        ...         loss = torch.nn.functional.mse_loss(model(x), 2 * x)
        ...         optimizer.zero_grad()
        ...         loss.backward()
        ...         optimizer.step()
        ...     train.report({"loss": loss.item()})
        >>> _ = mobula.init(num_cpus=2)
        >>> two_workers = train.ScalingConfig(num_workers=2)
        >>> result = TorchTrainer(train_func, train_loop_config={"lr": 0.5}, scaling_config=two_workers).fit()
        >>> round(result.metrics["loss"], 6)
        0.0
    """

    @ray_keywords(refused={"validation_config": None})
    def __init__(
        self,
        train_loop_per_worker: Callable[[Metrics], object] | Callable[[], object],
        *,
        train_loop_config: Metrics | None = None,
        torch_config: TorchConfig | None = None,
        scaling_config: ScalingConfig | None = None,
        run_config: RunConfig | None = None,
        datasets: Datasets | None = None,
        dataset_config: DataConfig | None = None,
        resume_from_checkpoint: Checkpoint | None = None,
        metadata: Metrics | None = None,
    ) -> None:
        super().__init__(
            train_loop_per_worker,
            train_loop_config=train_loop_config,
            backend_config=torch_config or TorchConfig(),
            scaling_config=scaling_config,
            run_config=run_config,
            datasets=datasets,
            dataset_config=dataset_config,
            resume_from_checkpoint=resume_from_checkpoint,
            metadata=metadata,
        )


class TorchCheckpoint(ModelCheckpoint):
    """A checkpoint that consists of one ``torch.save`` file.

    A new file lasts only as long as the object, so pass the object to ``report``.
    """

    MODEL_FILENAME = "model.pt"

    @classmethod
    def from_state_dict(cls, state_dict: Mapping[str, object], *, preprocessor: Preprocessor | None = None) -> Self:
        """Returns a checkpoint of weights, without the prefix that DistributedDataParallel gives their names."""
        return cls._of({name.removeprefix("module."): value for name, value in state_dict.items()}, preprocessor)

    @classmethod
    def from_model(cls, model: torch.nn.Module, *, preprocessor: Preprocessor | None = None) -> Self:
        """Returns a checkpoint of a whole model, with its class."""
        from torch.nn.parallel import DistributedDataParallel

        return cls._of(model.module if isinstance(model, DistributedDataParallel) else model, preprocessor)

    @classmethod
    def _of(cls, value: object, preprocessor: Preprocessor | None) -> Self:
        import torch

        from mobula._library_api import pickling

        return cls._create(lambda file: torch.save(value, file, pickle_module=pickling), preprocessor)

    def get_model(self, model: torch.nn.Module | None = None) -> torch.nn.Module:
        """Returns the stored model, or the given one with the stored weights.

        Like any pickle, the file must be trusted.
        """
        import torch

        with self.as_directory() as directory:
            stored = torch.load(os.path.join(directory, self.MODEL_FILENAME), map_location="cpu", weights_only=False)
        if isinstance(stored, torch.nn.Module):
            return stored
        if model is None:
            raise ValueError(f"{self.path} has only weights: pass the model to load them into")
        model.load_state_dict(stored)
        return model
