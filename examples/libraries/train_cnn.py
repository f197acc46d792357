"""Trains a small convolutional network on two workers, and then tests the best checkpoint.

The data are scikit-learn's 1,797 handwritten digits.

Run it with `python examples/libraries/train_cnn.py`. It needs Mobula's `train` extra, torch and scikit-learn.
"""

import tempfile
from pathlib import Path

import torch
from sklearn.datasets import load_digits
from torch import nn
from torch.utils.data import DataLoader, TensorDataset

import mobula
from mobula import train
from mobula.train.torch import TorchTrainer, prepare_data_loader, prepare_model


def network():
    """Returns a network for pictures of 8 by 8 pixels."""
    features = [nn.Conv2d(1, 16, 3, padding=1), nn.ReLU(), nn.Conv2d(16, 32, 3, padding=1), nn.ReLU(), nn.MaxPool2d(2)]
    return nn.Sequential(*features, nn.Flatten(), nn.Linear(32 * 4 * 4, 10))


def accuracy(model, pictures, labels):
    """Returns the fraction of the pictures that the model classifies correctly."""
    with torch.no_grad():
        return (model(pictures).argmax(1) == labels).float().mean().item()


def train_func(config):
    """Runs on each worker."""
    torch.manual_seed(0)
    unwrapped = network()
    model = prepare_model(unwrapped)
    loader = prepare_data_loader(DataLoader(TensorDataset(*config["train"]), batch_size=32, shuffle=True))
    optimizer = torch.optim.Adam(model.parameters(), lr=0.01)
    for epoch in range(6):
        loader.sampler.set_epoch(epoch)
        for pictures, labels in loader:
            optimizer.zero_grad()
            nn.functional.cross_entropy(model(pictures), labels).backward()
            optimizer.step()
        with tempfile.TemporaryDirectory() as directory:
            torch.save(unwrapped.state_dict(), Path(directory, "model.pt"))
            train.report(
                {"accuracy": accuracy(unwrapped, *config["validation"])}, train.Checkpoint.from_directory(directory)
            )


digits = load_digits()
data = TensorDataset(torch.tensor(digits.images / 16, dtype=torch.float32).unsqueeze(1), torch.tensor(digits.target))
order = torch.randperm(len(data), generator=torch.Generator().manual_seed(0))

mobula.init(num_cpus=2)
result = TorchTrainer(
    train_func,
    train_loop_config={"train": data[order[:1300]], "validation": data[order[1300:1500]]},
    scaling_config=train.ScalingConfig(num_workers=2),
    run_config=train.RunConfig(
        checkpoint_config=train.CheckpointConfig(num_to_keep=1, checkpoint_score_attribute="accuracy")
    ),
).fit()

best = network()
best.load_state_dict(torch.load(Path(result.get_best_checkpoint("accuracy", "max"), "model.pt")))
test_accuracy = accuracy(best, *data[order[1500:]])
print(f"{test_accuracy:.1%} of the unseen digits are read correctly; the run is in {result.path}")
assert test_accuracy > 0.9
