"""Draws compiled graphs, as text or with the package graphviz."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from mobula._calls.graph.nodes import DAGNode

__all__: list[str] = []

_GAP = 4
"""The number of spaces between the columns of a text drawing."""


def _edges(order: Sequence[DAGNode]) -> list[tuple[int, int]]:
    """Returns the edges as pairs of positions in the order: the upstream node first."""
    numbers = {node: i for i, node in enumerate(order)}
    return [(numbers[above], numbers[node]) for node in order for above in dict.fromkeys(node._upstream)]


def text(order: Sequence[DAGNode]) -> str:
    """Draws a graph as text: the nodes in layers, each below its upstream nodes, and then the list of edges.

    In ``order``, each node must come after its upstream nodes.
    """
    edges = _edges(order)
    layer = [0] * len(order)
    for above, below in edges:
        layer[below] = max(layer[below], layer[above] + 1)
    # (node, 0), or (-1, n) for edge n crossing the layer
    layers: list[list[tuple[int, int]]] = [[] for _ in range(max(layer) + 1)]
    for node, at in enumerate(layer):
        layers[at].append((node, 0))
    links: list[list[tuple[tuple[int, int], tuple[int, int]]]] = [[] for _ in layers]  # from each layer to the next
    for number, (above, below) in enumerate(edges, 1):
        last = (above, 0)
        for at in range(layer[above] + 1, layer[below]):
            layers[at].append((-1, number))
            links[at - 1].append((last, (-1, number)))
            last = (-1, number)
        links[layer[below] - 1].append((last, (below, 0)))
    titles = {(i, 0): f"{i}:{node._title()}" for i, node in enumerate(order)}
    width = max(map(len, titles.values())) + _GAP
    lines: list[str] = []
    columns: dict[tuple[int, int], int] = {}
    for at, places in enumerate(layers):
        if at:  # sort by the mean column of the upstream nodes, so that few lines cross
            above_of: dict[tuple[int, int], list[int]] = {place: [] for place in places}
            for upper, lower in links[at - 1]:
                above_of[lower].append(columns[upper])
            places.sort(key=lambda place, found=above_of: sum(found[place]) / len(found[place]))  # type: ignore[misc]
        columns.update((place, i * width) for i, place in enumerate(places))
        if at:
            lines.append(_links([(columns[upper], columns[lower]) for upper, lower in links[at - 1]]))
        lines.append("".join(titles.get(place, "|").ljust(width) for place in places).rstrip())
    drawn = "\n".join(lines)
    return f"{drawn}\n\nEdges:\n" + "".join(f"{above} ---> {below}\n" for above, below in edges)


def _links(pairs: Sequence[tuple[int, int]]) -> str:
    """Returns the row between two layers, which connects each pair of columns."""
    line = [" "] * (max(map(max, pairs)) + 1)
    for start, end in pairs:
        for x in range(min(start, end) + 1, max(start, end)):
            line[x] = "-" if line[x] == " " else line[x]
    for start, end in pairs:
        if start < end:
            line[end - 1] = ">"
        elif end < start:
            line[end + 1] = "<"
    for x in {x for pair in pairs for x in pair}:
        line[x] = "|"
    return "".join(line)


def picture(order: Sequence[DAGNode], filename: str, format: str, view: bool) -> str:
    """Writes a picture to ``filename`` with the format as its extension, and returns the Graphviz source.

    Raises ImportError if the package graphviz is missing, and that package's error if the program Graphviz is missing.
    """
    try:
        import graphviz  # type: ignore[import-not-found,unused-ignore]
    except ImportError:
        raise ImportError(
            "Please install graphviz to visualize the compiled graph. "
            "You can install it by running `pip install graphviz`."
        ) from None
    drawing: Any = graphviz.Digraph(name="compiled_graph", format=format)
    for i, node in enumerate(order):
        shape, colour = ("oval", "lightgreen") if node._is_method else ("rectangle", "lightblue")
        drawing.node(str(i), f"{i}: {node._title()}", shape=shape, style="filled", fillcolor=colour)
    for above, below in _edges(order):
        drawing.edge(str(above), str(below))
    drawing.render(filename, view=view)
    return str(drawing.source)
