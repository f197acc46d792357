"""Rewrites ray_data_answers.json. Run it with a Python that has ``ray[data]``, Pillow, polars and datasketches.

With ``--new``, it runs only the cases that have no answer yet.
"""

import json
import os
import sys
import tempfile
from pathlib import Path

from ray_data_cases import answer, cases

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parents[4] / "tests" / "bench"))

from beside_ray import offline  # noqa: E402

kept = json.loads((HERE / "ray_data_answers.json").read_text()) if "--new" in sys.argv else {}
with tempfile.TemporaryDirectory() as folder:
    os.environ.update(offline(Path(folder)))
    import ray

    ray.init(num_cpus=3, include_dashboard=False)
    ray.data.DataContext.get_current().execution_options.preserve_order = True
    lines = []
    for name, case in cases("ray", Path(folder)).items():
        lines.append(f"  {json.dumps(name)}: {json.dumps(kept[name] if name in kept else answer(case))}")
        print(lines[-1], flush=True)
    ray.shutdown()
(HERE / "ray_data_answers.json").write_text("{\n" + ",\n".join(lines) + "\n}\n")
