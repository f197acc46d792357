"""A cluster of 0.4.0 or later restarts on this version with all that it has stored.

The clients of the earlier release write the data, so its pickles, checkpoints and programs are that release's.
"""

import contextlib
import json
import random
import shutil
import socket
import urllib.request

import pytest
from installation import ROOT, Installation, Release
from machines import Machines
from support.eventually import SECONDS, eventually
from support.nodes import loopback_host, nodes

pytestmark = [pytest.mark.long, pytest.mark.short_lease, pytest.mark.timeout(900)]

LANGUAGES = ("go", "python", "typescript")
SERVERS = ("first", "second", "third")
LARGE_BYTES = 300_000  # A state above 100 KiB is a file.


@pytest.fixture(scope="module")
def old(earlier, tmp_path_factory):
    return Release.from_history(earlier, tmp_path_factory.mktemp("earlier"))


@pytest.fixture(scope="module")
def new(binary, tmp_path_factory):
    return Release(binary, ROOT, tmp_path_factory.mktemp("current"))


class Cluster:
    """Three servers and a member, on which the earlier release has stored one thing of each kind."""

    def __init__(self, group, release):
        self.directory = group.directory
        self.programs = Installation(group.directory / "programs")
        self.programs.install(release)
        self.machines = Machines(group)
        self.machines.add("first", "up", "--shards=2")
        self.machines.start(release.binary, "first")
        self.join = self.head.join_arguments()
        for name, flags in {"second": ["--control"], "third": ["--control"], "member": []}.items():
            self.machines.add(name, *self.join, *flags)
            self.machines.start(release.binary, name)
        self.machines.await_voters(3)

        with socket.create_server((loopback_host(), 0)) as free:
            self.proxy = "{}:{}".format(*free.getsockname())
        self.programs.run(self.head, self.programs.python, "python/shop.py", "create", self.proxy)
        self.jobs = self.job_ids()
        self.token = self.head.must("api-token", "create").strip()
        self.head.must("submit", "--submission-id=finished", "--", "echo", "the report")
        self.head.must(
            *("submit", "--no-wait", "--submission-id=waiting", '--entrypoint-resources={"printer": 1}'),
            *("--working-dir=programs/python", "--", "cat", "stock.py"),
            cwd=self.directory,
        )
        self.journals = {language: {f"{language}-small": [], f"{language}-large": []} for language in LANGUAGES}
        self.append("deploy")
        self.append("add")

    @property
    def head(self):
        return self.machines.nodes["first"]

    def job_ids(self):
        return {job["job_id"] for job in self.head.query("list", "jobs")["jobs"]}

    def routes(self):
        """Returns the routes of Serve's proxy, or None if it does not answer."""
        with (
            contextlib.suppress(OSError),
            urllib.request.urlopen(f"http://{self.proxy}/-/routes", timeout=SECONDS) as answer,
        ):
            return json.load(answer)

    def append(self, argument):
        """Gives each journal a new entry, and checks that it has all earlier ones."""
        for language, journals in self.journals.items():
            entries = {name: random.randbytes(LARGE_BYTES // 2 if "large" in name else 4).hex() for name in journals}
            found = self.programs.journal(self.head, language, argument, entries)
            for name, entry in entries.items():
                journals[name].append(entry)
                same = found[name] == journals[name]  # pytest would take minutes to show the difference.
                assert same, f"{name} has entries of the lengths {[len(entry) for entry in found[name]]}"

    def upgrade(self, release, *names):
        self.programs.install(release)
        self.machines.start(release.binary, *names)

    def check(self, release):
        """Uses all that was stored, except for the token."""
        self.append("add")
        self.programs.run(self.head, self.programs.python, "python/shop.py", "check")
        eventually(
            lambda: self.routes() == {"/greet": "greeter"},
            lambda: f"Serve's proxy:\n{self.head.must('list', 'actors')}",
            pause=0.2,
        )
        assert self.jobs and self.jobs <= self.job_ids()
        assert "SUCCEEDED" in self.head.must("submission", "status", "finished")
        self.machines.add("printer", *self.join)
        self.machines.start(release.binary, "printer")
        eventually(lambda: "SUCCEEDED" in self.head.must("submission", "status", "waiting"), "the submission", pause=1)
        assert "class Stock" in self.head.must("submission", "logs", "waiting")

    def files(self, name):
        """Returns the large states and the Go programs in the directory of a node."""
        node = self.directory / name
        return {file.relative_to(node) for kind in ("checkpoints", "programs") for file in node.glob(f"{kind}/*")}

    def copy_files(self, source, target):
        for kind in "checkpoints", "programs":
            shutil.copytree(self.directory / source / kind, self.directory / target / kind, dirs_exist_ok=True)


@pytest.fixture
def cluster(old, new):
    with nodes(new.binary) as group:
        yield Cluster(group, old)


@pytest.mark.parametrize("how", ["stop", "kill"])
def test_all_data_survives_and_the_actors_take_new_code(cluster, new, how):
    for node in reversed(cluster.machines.nodes.values()):
        getattr(node, how)()
    cluster.upgrade(new, *SERVERS, "member")
    cluster.check(new)
    assert cluster.head.call("GET", "/api/jobs/finished", token=cluster.token)[0] == 200
    assert "the report" in cluster.head.must("submission", "logs", "finished")

    cluster.append("deploy")
    cluster.machines.stop("printer", "member", *SERVERS)
    cluster.machines.start(new.binary, *SERVERS, "member")
    cluster.append("add")


def test_a_member_gives_its_files_to_the_servers(cluster, new):
    cluster.machines.stop("member", *SERVERS)
    needed = cluster.files("member")
    assert sum(file.parent.name == "checkpoints" for file in needed) >= len(LANGUAGES)
    assert any(file.parent.name == "programs" for file in needed)
    cluster.upgrade(new, *SERVERS, "member")
    eventually(lambda: all(needed & cluster.files("member") <= cluster.files(name) for name in SERVERS), "the copies")
    cluster.machines.nodes["member"].kill()
    shutil.rmtree(cluster.directory / "member")
    cluster.machines.start(new.binary, "member")
    cluster.check(new)


def test_the_members_may_lose_their_directories_if_a_server_has_their_files(cluster, new):
    cluster.copy_files("member", "second")
    cluster.machines.stop("member", *SERVERS)
    shutil.rmtree(cluster.directory / "member")
    cluster.upgrade(new, *SERVERS, "member")
    cluster.check(new)


def test_a_backup_is_restored_with_the_files_of_the_member(cluster, new):
    cluster.head.must("backup", "backup", cwd=cluster.directory)
    cluster.machines.stop("member", *SERVERS)
    shutil.rmtree(cluster.directory / "first")
    cluster.programs.install(new)
    cluster.programs.run(
        cluster.head, new.binary, "restore", "../backup", "--restart-detached", f"--dir={cluster.head.directory}"
    )
    cluster.copy_files("member", "first")
    shutil.rmtree(cluster.directory / "member")
    cluster.machines.start(new.binary, "first")
    cluster.join = cluster.head.join_arguments()
    cluster.machines.add("member", *cluster.join)
    cluster.machines.start(new.binary, "member")
    cluster.check(new)
