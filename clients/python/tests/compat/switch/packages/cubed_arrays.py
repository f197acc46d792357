"""Cubed: its Ray executor multiplies and sums chunked arrays."""
# requires: cubed==0.28.0 ray
# conda: python=3.12

import cubed
import cubed.array_api as xp
import numpy as np

spec = cubed.Spec(work_dir="work", allowed_mem="200MB", executor_name="ray")
values = np.arange(64.0).reshape(8, 8)
array = xp.asarray(values, chunks=(4, 4), spec=spec)
total = xp.sum(xp.matmul(array, array) + array, axis=0)
np.testing.assert_array_equal(total.compute(), (values @ values + values).sum(axis=0))
print("OK")
