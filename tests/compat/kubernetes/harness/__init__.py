"""A real Kubernetes with one node, in namespaces of its own that have no route to the machine's network.

install fetches the programs. sandbox creates the namespaces and removes them. init is their first process: it isolates
them further, and starts the programs that components lists. Tests run inside the namespaces, and use kubectl.
"""
