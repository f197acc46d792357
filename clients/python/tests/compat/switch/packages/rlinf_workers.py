"""RLinf: two groups of workers exchange tensors directly and through a channel."""
# requires: rlinf==0.3.0

import torch
from rlinf.scheduler import Channel, Cluster, NodePlacementStrategy, Worker


class Producer(Worker):
    def rank(self):
        return self._rank

    def send_weights(self):
        self.send({"weights": torch.full((4,), self._rank + 1.0)}, "consumer", 0)

    def produce(self, channel):
        channel.put(torch.arange(3) * (self._rank + 1))


class Consumer(Worker):
    def receive_weights(self):
        return [self.recv("producer", rank)["weights"].sum().item() for rank in range(2)]

    async def consume(self, channel):
        return sorted([(await channel.get(async_op=True).async_wait()).tolist() for _ in range(2)])


cluster = Cluster(num_nodes=1)
producers = Producer.create_group().launch(cluster, NodePlacementStrategy([0, 0]), name="producer")
consumer = Consumer.create_group().launch(cluster, NodePlacementStrategy([0]), name="consumer")
assert producers.rank().wait() == [0, 1]
assert producers.execute_on(1).rank().wait() == [1]

sent = producers.send_weights()
assert consumer.receive_weights().wait() == [[4.0, 8.0]]
sent.wait()

channel = Channel.create("rollouts")
produced = producers.produce(channel)
assert consumer.consume(channel).wait() == [[[0, 1, 2], [0, 2, 4]]]
produced.wait()
print("OK")
