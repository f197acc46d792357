"""A job with a durable actor that has saved a state."""

import time

import mobula


@mobula.remote(durable=True, max_restarts=-1, num_cpus=0)
class Cart:
    def add(self) -> None:
        pass

    def __checkpoint__(self) -> bytes:
        return bytes(200 << 10)

    def __restore__(self, state: bytes) -> None:
        pass


mobula.init()
cart = Cart.options(name="cart").remote()
mobula.get(cart.add.remote())
print(f"job {mobula.get_runtime_context().get_job_id()}\n", end="", flush=True)
time.sleep(3600)
