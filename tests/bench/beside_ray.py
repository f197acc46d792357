"""Keeps a real Ray from sending requests to other hosts. Start Ray only with the variables that `offline` returns."""

from __future__ import annotations

from pathlib import Path


def offline(home: Path) -> dict[str, str]:
    """Prepares a home directory for Ray, and returns the variables with which Ray contacts only this machine."""
    # Without this file, each start of Ray queries the metadata addresses of three clouds.
    (home / "ray_bootstrap_config.yaml").write_text("{}")
    return {
        "HOME": str(home),
        "RAY_USAGE_STATS_ENABLED": "0",
        "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0",  # Nodes use 127.0.0.1.
        "AWS_EC2_METADATA_DISABLED": "true",
    }
