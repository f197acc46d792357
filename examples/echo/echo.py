"""Calls two remote functions, and passes the result of the first to the second.

Run it with `python examples/echo/echo.py`.
"""

import mobula


@mobula.remote
def echo(text: str) -> str:
    """Returns its argument."""
    return text


@mobula.remote
def ohce(text: str) -> str:
    """Returns its argument reversed."""
    return text[::-1]


def main() -> None:
    with mobula.init():
        echoed = echo.remote("Hello, 世界")  # returns a ref at once
        backwards = ohce.remote(echoed)  # runs when the result of echo is ready
        print(mobula.get(echoed))
        print(mobula.get(backwards))


if __name__ == "__main__":
    main()
