"""The frames in which requests and their answers travel over the socket of a host's node, one request at a time.

A client opens with OPENING instead of `hello`, and the node confirms with a frame. A frame is two lengths, a head in
JSON, and the body that HTTP would carry. The head of a request is [method, target, headers]. That of an answer is
[status, state index, feature level]. Later releases may append to a head.
"""

from __future__ import annotations

import json
import struct
from typing import Final

#: A node announces this number in its `NodeRecord`. It declines each request that its release does not serve.
PROTOCOL: Final = 1
OPENING: Final = b'{"is":"requests"}\n'
LENGTHS: Final = struct.Struct("!II")
#: The longest head and body of a request together. Longer ones go over HTTP, which has its own limits.
REQUEST_BYTES_MAX: Final = 512 * 1024
#: Statuses that HTTP lacks. After either, the request has had no effect. DECLINED: send it over HTTP.
#: CLOSED: the node stops. It says so unasked, because a request may be on its way.
DECLINED, CLOSED = 1, 2


def frame(head: object, body: bytes = b"") -> bytes:
    encoded = json.dumps(head).encode()
    return b"".join((LENGTHS.pack(len(encoded), len(body)), encoded, body))
