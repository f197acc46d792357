"""Two workers learn a line together, and the checkpoint has its weights: those that one process finds with all the
data.
"""

import os
import tempfile

import ray
import ray.train.torch
import torch
from ray import train
from torch.utils.data import DataLoader, TensorDataset


def learn(prepare_model, prepare_loader, epochs):
    torch.manual_seed(0)
    x = torch.randn(64, 2)
    loader = prepare_loader(DataLoader(TensorDataset(x, x @ torch.tensor([[2.0], [-3.0]]) + 1), batch_size=64))
    plain = torch.nn.Linear(2, 1)
    model = prepare_model(plain)
    optimizer = torch.optim.SGD(model.parameters(), lr=0.1)
    for _ in range(epochs):
        for features, target in loader:
            loss = torch.nn.functional.mse_loss(model(features), target)
            optimizer.zero_grad()
            loss.backward()
            optimizer.step()
    return plain.state_dict(), {"loss": loss.item(), "rows": len(target)}


def train_func(config):
    weights, metrics = learn(train.torch.prepare_model, train.torch.prepare_data_loader, config["epochs"])
    with tempfile.TemporaryDirectory() as directory:
        torch.save(weights, os.path.join(directory, "model.pt"))
        first = train.get_context().get_world_rank() == 0
        train.report(metrics, checkpoint=train.Checkpoint.from_directory(directory) if first else None)


ray.init(num_cpus=2)
result = train.torch.TorchTrainer(
    train_func, train_loop_config={"epochs": 55}, scaling_config=train.ScalingConfig(num_workers=2)
).fit()
print("loss", result.metrics["loss"])
assert result.metrics["loss"] < 1e-6 and result.metrics["rows"] == 32
with result.checkpoint.as_directory() as directory:
    torch.testing.assert_close(
        torch.load(os.path.join(directory, "model.pt")), learn(lambda model: model, lambda loader: loader, 55)[0]
    )
