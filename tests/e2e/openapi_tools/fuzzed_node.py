"""Runs schemathesis against a new node. `tests/e2e/test_fuzzed_api.py` starts this program in its sandbox."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
from pathlib import Path

from peercron.formats.api.credentials import digest_of
from tests.e2e.openapi_tools.environment import SOURCES, TOOLS
from tests.e2e.processes import cluster_in, wait_for


def fuzz(options: list[str]) -> int:
    """Return the exit code of schemathesis. The files of the node stay in the working directory."""
    interfaces = [name for _, name in socket.if_nameindex()]
    if interfaces != ["lo"] or os.geteuid() == 0:
        sys.exit(f"cannot fuzz as user {os.geteuid()} with {interfaces}: use tests/e2e/test_fuzzed_api.py")
    secret = Path("secret").resolve()
    secret.touch(0o600)
    secret.write_text("0123456789abcdef" * 4)
    with cluster_in(Path.cwd(), size=1, flags=("--profile", "wan", "--secret-file", str(secret))) as cluster:
        node = cluster["n1"]
        url = f"http://{node.host}:{node.http_port}"
        token = "pcr_" + "1" * 40
        admin = {"Authorization": f"Bearer {token}"}
        row = {"name": "fuzzer", "scopes": ["admin"], "digest": digest_of(token).hex()}
        wait_for(lambda: node.request("POST", "/v1/tokens", row, headers=admin)[0] == 201, "the first token")
        variables = {
            "FUZZED_URL": url,
            "FUZZED_AUTHORIZATION": f"Bearer {token}",
            "SCHEMATHESIS_HOOKS": str(SOURCES / "fuzz_hooks.py"),
        }
        command = [TOOLS / "bin/st", "run", f"{url}/openapi.json", "-H", f"Authorization: Bearer {token}", *options]
        code = subprocess.run(command, env=os.environ | variables, check=False).returncode
        status, body = node.request("PUT", "/v1/state/default/end", 1, headers=admin)
        assert status == 200, f"the node no longer takes the fuzzer's writes: {status} {body}"
    return code


if __name__ == "__main__":
    sys.exit(fuzz(sys.argv[1:]))
