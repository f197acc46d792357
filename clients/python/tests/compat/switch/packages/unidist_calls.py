"""unidist: tasks, an actor and objects on its Ray backend."""
# requires: unidist[ray]==0.7.2

import unidist
from unidist.config import Backend

Backend.put("ray")
unidist.init()


@unidist.remote
def cube(number):
    return number**3


@unidist.remote
class Total:
    def __init__(self):
        self.total = 0

    def add(self, number):
        self.total += number
        return self.total


cubes = [cube.remote(unidist.put(number)) for number in range(4)]
ready, waiting = unidist.wait(cubes, num_returns=4)
assert (len(ready), len(waiting)) == (4, 0)
total = Total.remote()
assert unidist.get([total.add.remote(ref) for ref in cubes]) == [0, 1, 9, 36]
assert unidist.num_cpus() >= 1
assert unidist.get_ip() in unidist.cluster_resources()
unidist.shutdown()
print("OK")
