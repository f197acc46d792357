"""A large value moves between two nodes."""

import mobula
from mobula.cluster_utils import Cluster

cluster = Cluster(initialize_head=True, head_node_args={"num_cpus": 1})
cluster.add_node(num_cpus=1, resources={"other": 1})
mobula.init(cluster.address)
twice = mobula.remote(lambda data: data * 2).options(resources={"other": 1})
assert mobula.get(twice.remote(b"x" * (4 << 20))) == b"x" * (8 << 20)
mobula.shutdown()
cluster.shutdown()
print("ok")
