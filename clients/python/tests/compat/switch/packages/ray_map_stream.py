"""ray-map: ordered and unordered maps, errors as values, the async form and a checkpoint."""
# requires: ray-map==1.0.3

import asyncio

from ray_map import RayMap


def inverse(number):
    return 60 // number


async def collect(mapper):
    return [value async for value in mapper.imap_async([2, 3])]


mapper = RayMap(inverse, batch_size=2)
assert list(mapper.imap(range(1, 7))) == [60, 30, 20, 15, 12, 10]
results = dict(mapper.imap(range(4), keep_order=False, safe_exceptions=True, ret_args=True, timeout=30))
assert isinstance(results.pop(0), ZeroDivisionError)
assert results == {1: 60, 2: 30, 3: 20}
assert asyncio.run(collect(mapper)) == [30, 20]
assert RayMap(inverse, checkpoint_path="results.pkl").map([5, 6]) == [12, 10]
print("OK")
