"""Extra attempts of tasks whose host falls silent."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from support.eventually import eventually

pytestmark = [pytest.mark.long, pytest.mark.timeout(300)]

# The first attempt on the member waits until the test has cut that host off.
_PROGRAM = """
import pathlib, socket, sys, time
import mobula

shared = pathlib.Path(sys.argv[1])

@mobula.remote(speculative_attempts=1)
def where(padding):
    if socket.gethostname() == "member":
        (shared / "started").touch()
        time.sleep(600)
    while not (shared / "cut").exists():
        time.sleep(0.05)
    return socket.gethostname(), bytes(padding)

refs = [where.remote(int(sys.argv[2])) for _ in range(2)]
assert [host for host, _ in mobula.get(refs, timeout=120)] == ["head", "head"]
print(time.time() - (shared / "cut").stat().st_mtime)
"""


@pytest.mark.parametrize(("fault", "padding"), [("cable", 0), ("power", 1 << 20)])
def test_a_task_does_not_wait_for_the_lease_of_a_silent_host(hosts, fault, padding):
    head, member = hosts.add("head"), hosts.add("member")
    join = head.must(f"mobula up --detach --listen {head.address} --cpus 1").splitlines()[-1]
    member.must(f"{join} --detach --cpus 1")
    head.write("main.py", _PROGRAM)
    with ThreadPoolExecutor(1) as pool:
        output = pool.submit(head.must, f"MOBULA_ADDRESS=auto python main.py {hosts.shared} {padding}")
        eventually((hosts.shared / "started").exists)
        if fault == "cable":
            member.cable.pull()
        else:
            member.power_off()
        (hosts.shared / "cut").touch()
        assert float(output.result()) < 15, "the lease takes 30 seconds"
