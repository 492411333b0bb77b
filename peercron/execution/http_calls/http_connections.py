"""Connections to servers outside the cluster. They take each answer that curl takes.

aiohttp drops all that it has parsed of a packet if a later byte is invalid, and reports that as the status 400. But PHP
sends a body after a 204, and a proxy may repeat a header. A retry would then repeat work that is done.
"""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from aiohttp import ClientError, ClientPayloadError, ClientRequest, StreamReader, TCPConnector, hdrs
from aiohttp.client_proto import ResponseHandler
from aiohttp.http import HttpProcessingError, RawResponseMessage

from peercron.execution.constants import HTTP_HEADER_BYTES_MAX

#: Takes the place of `Content-Encoding` in an answer whose body stays compressed.
STILL_ENCODED: Final = "Still-Encoded"
#: aiohttp refuses these encodings unless their optional packages are installed.
_UNREADABLE: Final = {b"br", b"zstd"} - set(ClientRequest.DEFAULT_HEADERS[hdrs.ACCEPT_ENCODING].encode().split(b", "))


class OutsideConnector(TCPConnector):
    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        reader: type[ResponseHandler] = _AnswerReader
        self._factory = partial(reader, loop=self._loop)


class _AnswerReader(ResponseHandler):
    """Gives the parser the head of an answer line by line, so that the head is delivered before any later error."""

    #: The body of the current answer. None: its head is not complete.
    _body: StreamReader | None = None
    #: The beginning of a line of the head.
    _unended = b""
    _lengths = frozenset[bytes]()
    _has_chunks = False

    def set_response_params(self, **params: Any) -> None:
        self._body, self._unended = None, b""
        super().set_response_params(**params)

    def data_received(self, data: bytes) -> None:
        data, start, self._unended = self._unended + data, 0, b""
        while self._body is None and self.exception() is None and (end := data.find(b"\n", start) + 1):
            super().data_received(self._readable(data[start:end]))
            start = end
        if self._body is None and len(data) - start <= HTTP_HEADER_BYTES_MAX:
            self._unended = data[start:]
        else:
            super().data_received(data[start:])

    def _readable(self, line: bytes) -> bytes:
        """Return a line of the head as the parser takes it. The length comes once, at the end. Chunks overrule it."""
        name, _, value = line.lower().partition(b":")
        if name == b"content-length" and len(self._lengths) < 2:
            self._lengths |= {each.strip() for each in value.split(b",")}
            return b""
        if line in (b"\r\n", b"\n"):
            lengths = () if self._has_chunks else self._lengths
            return b"".join(b"Content-Length: %s\r\n" % each for each in lengths) + line
        self._has_chunks |= name == b"transfer-encoding" and b"chunked" in value
        if name == b"content-encoding" and value.strip() in _UNREADABLE:
            return STILL_ENCODED.encode() + b":" + value
        is_misnamed = b" " in name and value and not name.startswith((b"http/", b" ", b"\t"))
        return b"Misnamed:" + value if is_misnamed else line

    def feed_data(self, data: tuple[RawResponseMessage, StreamReader], size: int = 0) -> None:
        head, body = data
        self._lengths, self._has_chunks = frozenset(), False
        if self._body is None and head.code >= 200:
            self._body = body
        super().feed_data(data, size)

    def set_exception(self, exc: BaseException, *cause: Any) -> None:
        if isinstance(exc, HttpProcessingError):
            # The message ends with the invalid line, which may have a secret, and a pointer into it.
            why = " ".join(exc.message.partition("\n\n")[0].partition(": b")[0].split()).rstrip(":")
            exc = ClientError(f"the answer is not valid HTTP: {why}")
            if self._body is not None and not self._body.is_eof():  # aiohttp would wait for the rest for ever
                self._body.set_exception(ClientPayloadError(why))
        super().set_exception(exc, *cause)
