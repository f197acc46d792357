"""A forked worker behaves like a fresh interpreter."""

import sys

import pytest
from support.large_packages import run

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="workers are forked on Linux only")


@pytest.mark.needs("zygote")
def test_preloaded_packages_have_their_settings_threads_and_generators(binary, tmp_path):
    script = """
import os, sys, large, mobula
from support.eventually import eventually
mobula.init(num_cpus=2)
once = mobula.remote(max_calls=1, num_cpus=2)
eventually(lambda: mobula.get(once(lambda: "large" in sys.modules).remote()))

@once
def sets_first():
    os.environ["SETTING"] = "task"
    import large
    return large.SETTING
assert mobula.get(sets_first.remote()) == "task"

with_hook = once(lambda: large.SETTING).options(runtime_env={"worker_process_setup_hook": "sets_it.hook"})
assert mobula.get(with_hook.remote()) == "module"

look = once(lambda: (large.threads("thread"), {name: large.draw(name) for name in large.DRAWS}))
(threads, first), (_, second) = mobula.get([look.remote(), look.remote()])
assert threads == 2
assert [name for name in first if first[name] == second[name]] == [name for name in first if name.endswith("seeded")]
"""
    run(tmp_path, "-c", script)
