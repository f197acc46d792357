"""Imports every module that belongs to the extra in the first argument, or to "core"."""

import importlib
import sys
from pathlib import Path

import mobula

OWNERS = {
    "data": "data",
    "rl": "rl",
    "serve": "serve",
    "train": "train",
    "tune": "tune",
    "util.joblib": "joblib",
    "_calls.otlp_http": "otel",
}
# These modules adapt a package that the program itself uses, so no extra has that package.
ADAPTERS = (
    "_values.arrow", "_values.tensor_storage", "_values.tensors",
    "ray._bridge", "ray._path", "ray.util.dask", "rl._models.torch_", "rl.torch", "util.dask",
    "util.weights._formats", "util.weights._target", "util.weights._tensors",
    "train.lightgbm", "train.lightning", "train.sgd.samples", "train.transformers", "train.xgboost",
    "tune.integration.lightgbm", "tune.integration.pytorch_lightning", "tune.integration.xgboost",
)  # fmt: skip


def owner(name: str) -> str:
    return next((extra for prefix, extra in OWNERS.items() if name.removeprefix("ray.").startswith(prefix)), "core")


package = Path(mobula.__file__).parent
assert package.is_relative_to(sys.prefix), package
failures = []
for path in sorted(package.rglob("*.py")):
    name = ".".join(path.relative_to(package).with_suffix("").parts)
    if owner(name) == sys.argv[1] and not name.startswith(ADAPTERS) and path.stem != "__main__":
        try:
            importlib.import_module(f"mobula.{name}".removesuffix(".__init__"))
        except ImportError as error:
            failures.append(f"{name}: {error}")
sys.exit("\n".join(failures) or 0)
