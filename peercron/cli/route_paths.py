"""Paths of the HTTP routes that the commands call.

The functions import the client library lazily, so that `peercron --help` starts fast.
"""

from __future__ import annotations


def job_path(name: str, action: str = "") -> str:
    return resource_path("jobs", name, action)


def run_path(run_id: str, action: str = "") -> str:
    return resource_path("runs", run_id, action)


def flow_path(flow_id: str, action: str = "") -> str:
    return resource_path("flows", flow_id, action)


def job_parameters(name: str) -> dict[str, str]:
    """Return the path parameters of a job, for `Options.call`."""
    from peercron.client.request_encoding import checked_name

    return {"name": checked_name("job", name)}


def run_parameters(run_id: str) -> dict[str, str]:
    """Return the path parameters of a run, for `Options.call`."""
    from peercron.client.request_encoding import checked_name

    return {"id": checked_name("run", run_id)}


def lock_path(name: str, action: str = "") -> str:
    from peercron.client.request_encoding import name_path

    return name_path("locks", name, action)


def queue_path(name: str, action: str = "") -> str:
    from peercron.client.request_encoding import name_path

    return name_path("queues", name, action)


def key_path(key: str, action: str = "") -> str:
    """Return the path of a key of the shared state."""
    from peercron.client import request_encoding

    return request_encoding.key_path(key, action)


def resource_path(kind: str, name: str, action: str = "") -> str:
    """Return the path of a resource, such as a member. `kind` is in the plural, like "members"."""
    from peercron.client import request_encoding

    return request_encoding.resource_path(kind, name, action)
