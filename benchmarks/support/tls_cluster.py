"""Three nodes with certificates and an access token."""

from __future__ import annotations

import asyncio
import json
import os
import secrets
import ssl
import sys
from pathlib import Path
from typing import Any

import aiohttp
import trustme

from benchmarks.support.cluster import BenchmarkFailed, Node, Peercron, wait_until

TIMEOUT_S = 90.0


def url_of(node: Node) -> str:
    return f"https://{node.http[0]}:{node.http[1]}"


class TlsCluster(Peercron):
    """The certificates have RSA keys of 2,048 bits. The caller closes `session`.

    The nodes run the code in `checkout`. Without one, they run the installed code and record the turns of their loops.
    """

    def __init__(self, folder: Path, checkout: Path | None = None) -> None:
        folder.mkdir()
        authority = trustme.CA(key_type=trustme.KeyType.RSA)
        issued = authority.issue_cert("127.0.0.1", key_type=trustme.KeyType.RSA)
        files = {
            "secret-file": secrets.token_hex(32).encode(),
            "tls-ca": authority.cert_pem.bytes(),
            "tls-cert": issued.cert_chain_pems[0].bytes(),
            "tls-key": issued.private_key_pem.bytes(),
        }
        for name, content in files.items():
            (folder / name).touch(0o600)
            (folder / name).write_bytes(content)
        super().__init__(folder, flags=[f"--{name}={folder / name}" for name in files], checkout=checkout)
        program = str(Path(__file__).with_name("node_with_turn_timing.py"))
        for node in self.nodes:
            if checkout is None:
                node.command[1:3] = ["-P", program, str(node.log.with_suffix(".turns"))]
            node.command.append(f"--first-token={node.log.with_suffix('.token')}")
        self.cacert, self.token = folder / "tls-ca", ""
        self.urls = [url_of(node) for node in self.nodes]
        tls = ssl.create_default_context(cafile=self.cacert)
        self.session = aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=tls))

    async def start(self) -> None:
        """Start the nodes, and send their first token with all later requests."""
        for node in self.nodes:
            node.spawn()
        await wait_until(self.caught_up, TIMEOUT_S, "all nodes to start", every=0.2)
        self.token = self.nodes[0].log.with_suffix(".token").read_text(encoding="ascii").strip()
        self.session.headers["Authorization"] = f"Bearer {self.token}"

    async def get(self, node: Node, path: str) -> bytes:
        """Return the body of the response, or b"" if the request fails."""
        try:
            async with asyncio.timeout(10), self.session.get(url_of(node) + path, raise_for_status=True) as response:
                return await response.read()
        except (aiohttp.ClientError, OSError):
            return b""

    async def call(self, method: str, path: str, body: object = None) -> Any:
        """Return the JSON of a response of the first living node. Raises BenchmarkFailed if it is an error."""
        node = next(node for node in self.nodes if node.alive)
        async with self.session.request(method, url_of(node) + path, json=body) as response:
            if not response.ok:
                raise BenchmarkFailed(f"{method} {path}: {response.status} {await response.text()}")
            return await response.json()

    async def command(self, *arguments: str) -> str:
        """Run a command of the CLI, and return its output. Raises BenchmarkFailed if it fails."""
        own = {"PEERCRON_ADDR": ",".join(self.urls), "PEERCRON_CACERT": str(self.cacert), "PEERCRON_TOKEN": self.token}
        pipe, merged = asyncio.subprocess.PIPE, asyncio.subprocess.STDOUT
        process = await asyncio.create_subprocess_exec(
            sys.executable,
            "-m",
            "peercron",
            *arguments,
            env=os.environ | own,
            stdout=pipe,
            stderr=merged,
            cwd=self.checkout,
        )
        output = (await process.communicate())[0].decode()
        if process.returncode:
            raise BenchmarkFailed(f"peercron {' '.join(arguments)}: {output}")
        return output

    async def status(self, node: Node) -> dict[str, Any]:
        return dict(json.loads(await self.get(node, "/v1/status?consistency=stale") or "{}"))

    async def caught_up(self) -> bool:
        return all([await self.get(node, "/readyz") for node in self.nodes])

    def pids(self) -> list[int]:
        """Return the process ids of the living nodes."""
        return [node.process.pid for node in self.nodes if node.process is not None and node.alive]

    def longest_turn_ms(self, since_s: float) -> tuple[float, float]:
        """Return the longest turn of any node on the clock, and the longest in processor time."""
        files = [node.log.with_suffix(".turns") for node in self.nodes]
        lines = [line for file in files for line in file.read_bytes().split(b"\n")[:-1]]
        turns = [turn for turn in map(json.loads, lines) if turn["at_s"] > since_s]
        wall_ms, cpu_ms = (max((turn[key] for turn in turns), default=0.0) for key in ("wall_ms", "cpu_ms"))
        return wall_ms, cpu_ms
