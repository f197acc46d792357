"""A job in which some tasks fail. Its names, errors and output contain HTML, which the pages must show as text."""

import mobula

MARKUP = "</script><img src=x onerror=alert(1)><!--"


@mobula.remote
def load(part: int) -> list[int]:
    return [part] * 100


@mobula.remote(runtime_env={"env_vars": {"API_KEY": "secret-" + str(6 * 7)}})
def parse(rows: list[int]) -> int:
    print(f"parsing part {rows[0]} {MARKUP}")
    if rows[0] % 4 == 3:
        raise ValueError(f"bad row {MARKUP}")
    return len(rows)


@mobula.remote
def merge(*counts: int) -> int:
    return sum(counts)


@mobula.remote
class Tally:
    def add(self, count: int) -> int:
        return count


mobula.init()
tally = Tally.options(name=MARKUP).remote()
mobula.get(tally.add.remote(1))
counts = [parse.options(name=MARKUP).remote(load.remote(part)) for part in range(12)]
total = merge.remote(*counts)
mobula.wait([*counts, total], num_returns=13)
print(f"job {mobula.get_runtime_context().get_job_id()}\n", end="", flush=True)
mobula.get(total)
