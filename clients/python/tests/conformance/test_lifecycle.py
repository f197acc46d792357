"""init and shutdown, in programs of their own."""

from __future__ import annotations

import pytest


def test_init_is_implied(program):
    done = program("""
        import ray

        @ray.remote
        def f():
            return 1

        assert not ray.is_initialized()
        print(ray.get(f.remote()))
        assert ray.is_initialized()
    """)
    assert done.stdout.splitlines()[-1] == "1", done.stderr
    assert done.returncode == 0


@pytest.mark.long
def test_use_after_shutdown_starts_anew(program):
    done = program("""
        import ray
        ray.init(num_cpus=1)
        ray.shutdown()

        @ray.remote
        def f():
            return 2

        print(ray.get(f.remote()))
    """)
    assert done.stdout.splitlines()[-1] == "2", done.stderr


@pytest.mark.long
def test_ref_of_an_ended_session_is_not_one_of_the_next(program):
    done = program("""
        import ray
        ray.init(num_cpus=1)
        old = ray.put(1)
        ray.shutdown()
        ray.init(num_cpus=1)
        try:
            ray.get(old, timeout=3)
        except Exception as error:
            print("refused", type(error).__name__)
    """)
    assert done.stdout.splitlines()[-1].startswith("refused"), done.stderr


@pytest.mark.long
def test_gpus_that_were_declared(program):
    done = program("""
        import os, ray
        ray.init(num_cpus=2, num_gpus=2)

        @ray.remote(num_gpus=1)
        def one():
            return ray.get_gpu_ids(), os.environ["CUDA_VISIBLE_DEVICES"]

        @ray.remote(num_gpus=0.5)
        class Half:
            def look(self):
                return ray.get_gpu_ids(), ray.get_runtime_context().get_accelerator_ids()["GPU"]

        ids, visible = ray.get(one.remote())
        assert len(ids) == 1 and visible == str(ids[0]), (ids, visible)
        halves = [Half.remote() for _ in range(2)]
        seen = ray.get([h.look.remote() for h in halves])
        assert seen[0][0] == seen[1][0] and seen[0][1] == [str(i) for i in seen[0][0]], seen
        print("end")
    """)
    assert done.stdout.splitlines()[-1] == "end", done.stderr


@pytest.mark.long
def test_threads_of_the_driver_and_exit_without_shutdown(program):
    done = program("""
        import threading, ray
        ray.init(num_cpus=2)

        @ray.remote
        def f(x):
            return x

        results = []
        threads = [threading.Thread(target=lambda i=i: results.append(ray.get(f.remote(i)))) for i in range(4)]
        [t.start() for t in threads]
        [t.join() for t in threads]
        print(sorted(results))
    """)
    assert done.stdout.splitlines()[-1] == "[0, 1, 2, 3]", done.stderr
    assert done.returncode == 0
    assert "Traceback" not in done.stderr


def test_interrupt_ends_a_get(program):
    done = program("""
        import os, signal, threading, time, ray
        ray.init(num_cpus=1)

        @ray.remote
        def forever():
            time.sleep(1000)

        ref = forever.remote()
        try:
            threading.Timer(1, os.kill, (os.getpid(), signal.SIGINT)).start()
            ray.get(ref)
        except KeyboardInterrupt:
            print("interrupted")
    """)
    assert done.stdout.splitlines()[-1] == "interrupted", done.stderr


@pytest.mark.long
def test_functions_of_the_main_program_and_of_a_module_beside_it(program, tmp_path):
    (tmp_path / "beside.py").write_text(
        "def triple(x):\n    return 3 * x\n\nclass Thing:\n    def __init__(self, x):\n        self.x = x\n"
    )
    done = program("""
        import ray
        import beside

        class Own:
            def __init__(self, x):
                self.x = x

        def helper(x):
            return beside.triple(x)

        @ray.remote
        def f(own, thing):
            return helper(own.x) + thing.x

        if __name__ == "__main__":
            ray.init(num_cpus=1)
            print(ray.get(f.remote(Own(2), beside.Thing(1))))
            print(ray.get(ray.remote(beside.triple).remote(5)))
    """)
    assert done.stdout.splitlines()[-2:] == ["7", "15"], done.stderr


@pytest.mark.long
def test_working_directory_and_environment_are_the_drivers(program, tmp_path):
    done = program("""
        import os, ray
        os.chdir(os.path.dirname(os.path.abspath(__file__)))
        ray.init(num_cpus=1)

        @ray.remote
        def look():
            return os.getcwd(), os.environ.get("CONFORMANCE_OWN")

        print(ray.get(look.remote()) == (os.getcwd(), "set"))
    """, CONFORMANCE_OWN="set")  # fmt: skip
    assert done.stdout.splitlines()[-1] == "True", done.stdout + done.stderr


@pytest.mark.long
def test_runtime_env_of_the_job(program):
    done = program("""
        import os, ray
        ray.init(num_cpus=1, runtime_env={"env_vars": {"JOB_WIDE": "yes"}})

        @ray.remote
        def look():
            return os.environ.get("JOB_WIDE"), os.environ.get("OWN")

        @ray.remote
        class Actor:
            def look(self):
                return os.environ.get("JOB_WIDE"), os.environ.get("OWN")

        print(ray.get(look.remote()))
        print(ray.get(look.options(runtime_env={"env_vars": {"OWN": "1"}}).remote()))
        print(ray.get(Actor.options(runtime_env={"env_vars": {"OWN": "2"}}).remote().look.remote()))
    """)
    assert done.stdout.splitlines()[-3:] == ["('yes', None)", "('yes', '1')", "('yes', '2')"], done.stderr


@pytest.mark.long
def test_working_dir_and_py_modules(program, tmp_path):
    directory = tmp_path / "shipped"
    directory.mkdir()
    (directory / "data.txt").write_text("from the working directory")
    (directory / "shipped_module.py").write_text("value = 42\n")
    package = tmp_path / "parts" / "shipped_package"
    package.mkdir(parents=True)
    (package / "__init__.py").write_text("value = 43\n")
    done = program(f"""
        import ray
        ray.init(num_cpus=1, runtime_env={{"working_dir": {str(directory)!r}, "py_modules": [{str(package)!r}]}})

        @ray.remote
        def look():
            import shipped_module, shipped_package
            return open("data.txt").read(), shipped_module.value, shipped_package.value

        print(ray.get(look.remote()))
    """)
    assert done.stdout.splitlines()[-1] == "('from the working directory', 42, 43)", done.stderr
