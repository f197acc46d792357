"""Serves a policy from an actor while the policy is being trained.

Simulation tasks send batches of states to the actor. The driver updates the actor's policy after each iteration.

Run it with `python examples/libraries/policy_serving.py`. It needs Mobula's `rl` extra.
"""

import gymnasium
import numpy as np

import mobula
from mobula import rl

CARTS = 16
STEPS = 150


@mobula.remote
class PolicyServer:
    """Computes actions with the latest policy."""

    def update(self, policy: rl.Policy) -> None:
        """Replaces the policy."""
        self.policy = policy

    def act(self, states: np.ndarray) -> np.ndarray:
        """Returns the best action for each state."""
        return self.policy.compute_actions(states, explore=False)[0]


@mobula.remote
def drive(server: mobula.ActorHandle, seed: int) -> int:
    """Simulates carts with the server's actions, and returns how often a pole fell."""
    carts = gymnasium.make_vec("CartPole-v1", CARTS)
    states = carts.reset(seed=seed)[0]
    falls = 0
    for _ in range(STEPS):
        states, _, fallen, _, _ = carts.step(mobula.get(server.act.remote(states)))
        falls += int(fallen.sum())
    return falls


def main() -> None:
    config = (
        rl.PPOConfig()
        .environment("CartPole-v1")
        .env_runners(num_env_runners=0, num_envs_per_env_runner=8)
        .debugging(seed=0)
    )
    algorithm = config.training(
        lr=2e-3, num_epochs=6, train_batch_size=2000, model={"fcnet_hiddens": [32, 32]}
    ).build_algo()
    server = PolicyServer.remote()
    for _ in range(50):
        mobula.get(server.update.remote(algorithm.get_policy()))
        driving = [drive.remote(server, seed) for seed in range(2)]
        algorithm.train()  # runs at the same time as the simulation tasks
        falls = sum(mobula.get(driving))
        print(f"policy {algorithm.iteration}: {falls} poles fell")
        if falls == 0:
            break
    assert falls == 0


if __name__ == "__main__":
    main()
