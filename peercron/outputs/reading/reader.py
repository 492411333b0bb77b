"""Reader: the one for whom an output is read, and the places that the node can try for it."""

from __future__ import annotations

from collections.abc import Callable

import aiohttp

from peercron.clock import Clock
from peercron.execution.outputs.copies import OutputCopies
from peercron.first_use import dataclass
from peercron.node.port import NodePort
from peercron.system.net.tls.certificates import NodeCertificates


@dataclass(frozen=True, slots=True, kw_only=True)
class Reader:
    node: NodePort
    clock: Clock
    copies: OutputCopies
    #: The client for requests to other members, and its certificates if the node uses TLS.
    peers: aiohttp.ClientSession
    certificates: NodeCertificates | None
    #: Tells the node the name of an output whose file is damaged, so that it fetches a whole one.
    note_damage: Callable[[str], None]
    #: True: the reader is another member, which asks the further ones itself.
    is_member: bool
    #: False: it wants the worker's own output, and no copy.
    takes_copy: bool
    #: The consistency and the headers with which the node asks other members for this reader.
    consistency: str
    credentials: Callable[[], dict[str, str]]
    is_gone: Callable[[], bool]
    #: Raises Refused if the reader has lost its rights.
    authorize_again: Callable[[], object]
