from libraries.serve.conftest import serve_node, url

__all__ = ["serve_node", "url"]
