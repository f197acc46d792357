"""Ray's ``ray._private.accelerators``, for machines without accelerators.

Frameworks ask every vendor's class for its devices, also when they run on CPUs.
"""

from __future__ import annotations

import glob
import importlib.util
import shutil

__path__: list[str] = []  # In Ray, each class is also in a submodule.


class _Manager:
    """Finds no device if the vendor's driver is absent, and otherwise refuses to count."""

    @staticmethod
    def _has_driver() -> bool:
        raise NotImplementedError

    @classmethod
    def _check(cls) -> None:
        if cls._has_driver():
            raise NotImplementedError(
                f"{cls.__name__} cannot inspect this machine's devices with Mobula's own libraries; with Ray "
                "installed, MOBULA_RAY_LIBRARIES=ray or `python -m mobula.ray --libraries=ray` uses Ray's class"
            )

    @classmethod
    def get_current_node_num_accelerators(cls) -> int:
        """Returns 0. Raises NotImplementedError if the machine has the vendor's driver."""
        cls._check()
        return 0

    @classmethod
    def get_current_node_accelerator_type(cls) -> None:
        """Returns None. Raises NotImplementedError if the machine has the vendor's driver."""
        cls._check()


class NvidiaGPUAcceleratorManager(_Manager):
    """NVIDIA's GPUs."""

    @staticmethod
    def _has_driver() -> bool:
        return bool(glob.glob("/dev/nvidia[0-9]*") or shutil.which("nvidia-smi"))


class AMDGPUAcceleratorManager(_Manager):
    """AMD's GPUs."""

    @staticmethod
    def _has_driver() -> bool:
        return bool(glob.glob("/dev/kfd"))


class IntelGPUAcceleratorManager(_Manager):
    """Intel's GPUs, which Ray finds only through the package dpctl."""

    @staticmethod
    def _has_driver() -> bool:
        return importlib.util.find_spec("dpctl") is not None


class NPUAcceleratorManager(_Manager):
    """Huawei's Ascend processors."""

    @staticmethod
    def _has_driver() -> bool:
        return bool(glob.glob("/dev/davinci[0-9]*"))
