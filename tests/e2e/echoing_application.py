"""A web application that records each request as it came, and whether it could send its whole answer.

The last segment of the path chooses the answer, and the query has its arguments.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import dataclass
from urllib.parse import parse_qsl


@dataclass
class Arrival:
    method: str
    target: str
    headers: dict[str, str]
    body: bytes
    #: None: the answer is still being sent.
    is_finished: bool | None = None


class Application:
    def __init__(self) -> None:
        self.arrivals: list[Arrival] = []

    async def talk(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        line, *fields = (await reader.readuntil(b"\r\n\r\n")).decode("latin-1").strip("\r\n").split("\r\n")
        method, target, _ = line.split(" ")
        headers = {name.lower(): value.strip(" ") for name, _, value in (each.partition(":") for each in fields)}
        arrival = Arrival(method, target, headers, await reader.readexactly(int(headers.get("content-length", 0))))
        self.arrivals.append(arrival)
        with suppress(ConnectionError):
            await _answer(writer, arrival)
            arrival.is_finished = True
        arrival.is_finished = bool(arrival.is_finished)


async def _answer(writer: asyncio.StreamWriter, arrival: Arrival) -> None:
    path, _, query = arrival.target.partition("?")
    kind, given = path.rpartition("/")[2], dict(parse_qsl(query))
    if kind == "silence":
        return
    status, location = int(given.get("status", 200)), given.get("to")
    if kind == "batch" and (left := int(given["left"])):
        status, location = 307, f"?left={left - 1}"
    head = f"HTTP/1.1 {status} X\r\nContent-Type: text/plain\r\nSet-Cookie: seen=1\r\n"
    head += f"Location: {location}\r\n" if location else ""
    head += "Content-Length: 0\r\n" * int(given.get("lengths", 0))
    if status in (204, 304) or arrival.method == "HEAD" or "lengths" in given:
        writer.write(f"{head}\r\n{given.get('more', '')}".encode())
        return
    writer.write(f"{head}Transfer-Encoding: chunked\r\n\r\n".encode())
    part = b"." * int(given.get("bytes", 1))
    for _ in range(int(given.get("parts", 1))):
        await asyncio.sleep(float(given.get("pause", 0)))
        writer.write(b"%x\r\n%b\r\n" % (len(part), part))
        await writer.drain()
    if kind != "broken":
        writer.write(b"0\r\n\r\n" if location else b"e\r\ncarts expired.\r\n0\r\n\r\n")
