"""A process has its devices from its start, and keeps them."""

from __future__ import annotations

import os
import random
from collections.abc import Iterator
from typing import Any

import pytest
from support.eventually import eventually
from support.proc import PROC

import mobula
from mobula.util.placement_group import placement_group, remove_placement_group
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy


@pytest.fixture(scope="module", autouse=True)
def node(binary: str) -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.delenv("CUDA_VISIBLE_DEVICES", raising=False)
        patch.setenv("NEURON_RT_VISIBLE_CORES", "4-5")
        patch.setenv("MOBULA_PRELOAD", "")  # A preloaded zygote would replace the first zygote at an unknown time.
        mobula.init(num_cpus=2, num_gpus=2, resources={"neuron_cores": 2})
        yield
        mobula.shutdown()


@mobula.remote(max_calls=0)
def look(resource: str = "GPU", variable: str = "CUDA_VISIBLE_DEVICES") -> tuple[str | None, list[str], int]:
    """Returns the variable as the kernel gave it to the interpreter, before a zygote's imports or any other code."""
    with open(f"{PROC}/self/environ", errors="replace") as f:
        first = dict(entry.partition("=")[::2] for entry in f.read().split("\0")).get(variable)
    assert os.environ.get(variable) == first
    return first, mobula.get_runtime_context().get_accelerator_ids()[resource], os.getpid()


@pytest.mark.long
def test_every_task_of_a_random_mix_runs_in_a_process_that_started_with_its_gpus() -> None:
    amounts = random.Random(1).choices([0, 0.25, 0.5, 1, 2], k=80)
    seen = mobula.get([look.options(num_gpus=amount).remote() for amount in amounts], timeout=100)
    for amount, (first, ids, _) in zip(amounts, seen, strict=True):
        assert len(ids) == -(-amount // 1)
        assert first == (",".join(ids) or None)
    assert len({pid for _, _, pid in seen}) < 20  # with max_calls=0, a process serves later tasks on the same GPUs


@pytest.mark.parametrize(
    ("resource", "variable", "options", "want"),
    [
        ("GPU", "CUDA_VISIBLE_DEVICES", {"num_gpus": 0.5}, "0011"),
        ("neuron_cores", "NEURON_RT_VISIBLE_CORES", {"resources": {"neuron_cores": 0.5}}, "4455"),
    ],
)
def test_bundles_share_devices(resource: str, variable: str, options: dict[str, Any], want: str) -> None:
    group = placement_group([{resource: 0.5}] * 4)
    for index, device in enumerate(want):
        task = look.options(num_cpus=0, scheduling_strategy=PlacementGroupSchedulingStrategy(group, index), **options)
        assert mobula.get(task.remote(resource, variable), timeout=60)[:2] == (device, [device])
    remove_placement_group(group)


@pytest.mark.parametrize(
    ("amounts", "want"), [([0.25] * 4, [[0.25] * 4]), ([0.4] * 2 + [0.3] * 4, [[0.4, 0.3, 0.3]] * 2)]
)
def test_bundles_are_packed_as_the_manual_shows(amounts: list[float], want: list[list[float]]) -> None:
    group = placement_group([{"GPU": amount} for amount in amounts])
    by_device: dict[str | None, list[float]] = {}
    for index, amount in enumerate(amounts):
        task = look.options(
            num_cpus=0, num_gpus=amount, scheduling_strategy=PlacementGroupSchedulingStrategy(group, index)
        )
        by_device.setdefault(mobula.get(task.remote(), timeout=60)[0], []).append(amount)
    remove_placement_group(group)
    assert list(by_device.values()) == want


def test_a_worker_exits_after_a_task_with_a_gpu() -> None:
    task = mobula.remote(num_gpus=2)(lambda: os.getpid())
    first, second = (mobula.get(task.remote(), timeout=60) for _ in range(2))
    assert first != second
    eventually(lambda: not os.path.exists(f"{PROC}/{first}"))


@pytest.mark.needs("zygote")
def test_each_set_of_devices_has_one_zygote() -> None:
    @mobula.remote(num_cpus=0, num_gpus=0.5)
    class Holder:
        def describe(self) -> tuple[str, int]:
            return os.environ["CUDA_VISIBLE_DEVICES"], os.getppid()

    holders = [Holder.remote() for _ in range(4)]
    seen = set(mobula.get([holder.describe.remote() for holder in holders], timeout=60))
    for holder in holders:
        mobula.kill(holder)
    assert sorted(devices for devices, _ in seen) == ["0", "1"]
    assert len({parent for _, parent in seen}) == 2


def test_by_default_an_actor_keeps_no_cpu() -> None:
    @mobula.remote
    class Idle:
        def ping(self) -> bool:
            return True

    actor = Idle.remote()
    assert mobula.get(actor.ping.remote(), timeout=60)
    mobula.get(look.options(num_cpus=2).remote(), timeout=60)
    assert mobula.get(actor.ping.remote(), timeout=60)


def test_a_waiting_task_releases_its_cpus_and_keeps_its_gpu() -> None:
    @mobula.remote(num_cpus=2, num_gpus=1)
    def parent() -> Any:
        return mobula.get(look.options(num_gpus=1).remote())[0], os.environ["CUDA_VISIBLE_DEVICES"]

    assert sorted(mobula.get(parent.remote(), timeout=60)) == ["0", "1"]


def test_rays_variable_hides_the_gpus_from_work_without_any() -> None:
    hidden = look.options(runtime_env={"env_vars": {"RAY_ACCEL_ENV_VAR_OVERRIDE_ON_ZERO": "1"}})
    assert mobula.get(hidden.remote(), timeout=60)[:2] == ("", [])


def test_a_list_without_an_entry_for_the_assigned_device_is_refused() -> None:
    copied = look.options(num_gpus=2, runtime_env={"env_vars": {"CUDA_VISIBLE_DEVICES": "1"}})
    with pytest.raises(
        mobula.exceptions.RayError, match="CUDA_VISIBLE_DEVICES=1 lists fewer than the node's 2 devices"
    ):
        mobula.get(copied.remote(), timeout=60)


def test_a_copy_of_a_workers_environment_does_not_pass_on_its_gpu() -> None:
    @mobula.remote(num_gpus=1)
    def parent() -> Any:
        return mobula.get(look.options(num_gpus=1, runtime_env={"env_vars": dict(os.environ)}).remote())[0], os.environ[
            "CUDA_VISIBLE_DEVICES"
        ]

    assert sorted(mobula.get(parent.remote(), timeout=60)) == ["0", "1"]


def test_the_warning_says_why_fractions_do_not_fit(capfd) -> None:
    group = placement_group([{"GPU": 0.6}] * 3)
    eventually(
        lambda: not group.wait(0.2) and "a fraction cannot be split between two devices" in capfd.readouterr().err
    )
    remove_placement_group(group)
