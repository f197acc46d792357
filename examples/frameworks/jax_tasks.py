"""Gradient descent with JAX: tasks compute the gradients of their shards, and the driver averages them.

Run it with `python examples/frameworks/jax_tasks.py`. It needs jax.
"""

import jax
import jax.numpy as jnp

import mobula


@jax.jit
def loss(params, x, y):
    return jnp.mean((x @ params["weights"] + params["bias"] - y) ** 2)


@mobula.remote
def gradient(params, shard):
    return jax.grad(loss)(params, *shard)


mobula.init()
truth = jnp.array([2.0, -1.0, 0.5])
inputs = jax.random.normal(jax.random.key(0), (4, 256, 3))
shards = [mobula.put((x, x @ truth + 3)) for x in inputs]  # Each shard is stored once, for all steps.

params = {"weights": jnp.zeros(3), "bias": jnp.zeros(())}
for _ in range(30):
    gradients = mobula.get([gradient.remote(params, shard) for shard in shards])
    params = jax.tree.map(lambda value, *parts: value - 0.2 * sum(parts) / len(parts), params, *gradients)

print(params)
assert isinstance(gradients[0]["weights"], jax.Array)
assert jnp.allclose(params["weights"], truth, atol=1e-3) and jnp.allclose(params["bias"], 3, atol=1e-3)
