"""The smallest Mobula program: two tasks square a number each, and a third task adds their results.

Run it with `python examples/python/hello.py`.
"""

import mobula


@mobula.remote
def square(x: int) -> int:
    return x * x


@mobula.remote
def add(a: int, b: int) -> int:
    return a + b


def main() -> None:
    with mobula.init():  # starts a node, which stops at the end of this block
        # returns two refs at once
        x = square.remote(3)
        y = square.remote(4)
        print(mobula.get(add.remote(x, y)))  # add runs when both results are ready, and get waits for it


if __name__ == "__main__":
    main()
