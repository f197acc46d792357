"""RaySGD's form: an operator from creators, and epochs that the program calls for."""
# not on Ray: it has removed ray.util.sgd

import ray
import torch
from ray.util.sgd import TorchTrainer
from ray.util.sgd.torch import TrainingOperator
from ray.util.sgd.torch.examples.train_example import LinearDataset
from torch.utils.data import DataLoader


def model_creator(config):
    torch.manual_seed(0)
    return torch.nn.Linear(1, 1)


def optimizer_creator(model, config):
    return torch.optim.SGD(model.parameters(), lr=config["lr"])


def data_creator(config):
    return DataLoader(LinearDataset(2, 5), config["batch_size"], shuffle=True), DataLoader(
        LinearDataset(2, 5, size=400), config["batch_size"]
    )


def scheduler_creator(optimizer, config):
    return torch.optim.lr_scheduler.StepLR(optimizer, step_size=4, gamma=0.5)


ray.init(num_cpus=2)
Operator = TrainingOperator.from_creators(
    model_creator, optimizer_creator, data_creator, torch.nn.MSELoss, scheduler_creator
)
config = {"lr": 0.02, "batch_size": 10}
trainer = TorchTrainer(
    training_operator_cls=Operator,
    num_workers=2,
    use_gpu=False,
    use_tqdm=True,
    config=config,
    scheduler_step_freq="epoch",
)
epochs = [trainer.train() for _ in range(5)]
losses = [epoch["train_loss"] for epoch in epochs]
assert losses == sorted(set(losses), reverse=True), losses
assert (epochs[-1]["epoch"], epochs[-1]["num_samples"], epochs[-1]["batch_count"]) == (5, 1000, 50)
assert trainer.state_dict()["optimizers"][0]["param_groups"][0]["lr"] == 0.01

before = trainer.validate()["val_loss"]
trainer.save("trainer.pt")
trainer.train()
assert trainer.validate()["val_loss"] < before
trainer.load("trainer.pt")
assert trainer.validate()["val_loss"] == before
assert abs(trainer.get_model().weight.item() - 2) < 0.2
trainer.shutdown()
