"""Graphs of calls that are described first and run later: ``.bind()`` where ``.remote()`` would run at once, ``.execute()`` to run.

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
    "ClassMethodNode", "ClassNode", "CompiledDAG", "CompiledDAGFuture", "CompiledDAGRef", "DAGInputData", "DAGNode", "FunctionNode",
    "InputAttributeNode", "InputNode", "MultiOutputNode",
]  # fmt: skip
