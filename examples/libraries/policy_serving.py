"""A policy served inside a program: an actor answers batches of states for tasks that simulate, and is given better policies as they are learnt."""

import gymnasium
import numpy as np

import mobula
from mobula import rl

CARTS, STEPS = 16, 150


@mobula.remote
class PolicyServer:
    """Has the newest policy."""

    def update(self, policy: rl.Policy) -> None:
        """Answers with this policy from now on."""
        self.policy = policy

    def act(self, states: np.ndarray) -> np.ndarray:
        """Returns the best action for each state."""
        return self.policy.compute_actions(states, explore=False)[0]


@mobula.remote
def drive(server: mobula.ActorHandle, seed: int) -> int:
    """Drives carts as the server says, and returns how often a pole fell."""
    carts = gymnasium.make_vec("CartPole-v1", CARTS)
    states, falls = carts.reset(seed=seed)[0], 0
    for _ in range(STEPS):
        states, _, fallen, _, _ = carts.step(mobula.get(server.act.remote(states)))
        falls += int(fallen.sum())
    return falls


def main() -> None:
    config = rl.PPOConfig().environment("CartPole-v1").env_runners(num_env_runners=0, num_envs_per_env_runner=8).debugging(seed=0)
    algorithm = config.training(lr=2e-3, num_epochs=6, train_batch_size=2000, model={"fcnet_hiddens": [32, 32]}).build_algo()
    server = PolicyServer.remote()
    for _ in range(50):
        mobula.get(server.update.remote(algorithm.get_policy()))
        driving = [drive.remote(server, seed) for seed in range(2)]
        algorithm.train()  # while they drive
        falls = sum(mobula.get(driving))
        print(f"policy {algorithm.iteration}: {falls} poles fell")
        if falls == 0:
            break
    assert falls == 0


if __name__ == "__main__":
    main()
