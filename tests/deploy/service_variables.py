"""The variables that Kubernetes gives a container for a service. test_helm_chart.py compares them with a real pod's."""

from __future__ import annotations

from typing import Any


def service_variables(service: dict[str, Any]) -> dict[str, str]:
    """Return the variables that each container gets for a service in its namespace."""
    address, ports = service["spec"]["clusterIP"], service["spec"]["ports"]
    if address == "None":
        return {}
    found = {"SERVICE_HOST": address, "SERVICE_PORT": ports[0]["port"], "PORT": f"tcp://{address}:{ports[0]['port']}"}
    for port in ports:
        number, link = port["port"], f"PORT_{port['port']}_TCP"
        found |= {f"SERVICE_PORT_{port['name']}": number, link: f"tcp://{address}:{number}"}
        found |= {f"{link}_PROTO": "tcp", f"{link}_PORT": number, f"{link}_ADDR": address}
    return {f"{service['metadata']['name']}_{key}".upper().replace("-", "_"): str(text) for key, text in found.items()}
