"""Rewards capital letters. The first function is for verl, and the second for OpenRLHF."""


def compute_score(solution_str, **_):
    return float(sum(map(str.isupper, solution_str)))


def reward_func(queries, prompts, labels):
    return {"rewards": compute_score(queries[0])}
