"""Graphs of calls that are built first and run later.

Write ``.bind()`` instead of ``.remote()``, and run the graph with ``.execute()``.

```python
with InputNode() as x:
    graph = add.bind(double.bind(x), 1)
mobula.get(graph.execute(3))
```
"""

from mobula._calls.graph.compiled import CompiledDAG, CompiledDAGFuture, CompiledDAGRef
from mobula._calls.graph.inputs import DAGInputData
from mobula._calls.graph.nodes import (
    ClassMethodNode,
    ClassNode,
    DAGNode,
    FunctionNode,
    InputAttributeNode,
    InputNode,
    MultiOutputNode,
)

__all__ = [
    "ClassMethodNode", "ClassNode", "CompiledDAG", "CompiledDAGFuture", "CompiledDAGRef", "DAGInputData", "DAGNode",
    "FunctionNode", "InputAttributeNode", "InputNode", "MultiOutputNode",
]  # fmt: skip
