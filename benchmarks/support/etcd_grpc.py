"""Sets keys and acquires locks in etcd over gRPC, without generated message classes."""

from __future__ import annotations

from importlib import import_module
from importlib.util import find_spec
from typing import Any, Final

#: Lifetime of the lease. Nothing renews the lease, so its lifetime must be longer than the benchmark.
LEASE_S: Final = 24 * 3_600


def grpc_installed() -> bool:
    return find_spec("grpc") is not None


class EtcdGrpc:
    """One channel to a member of etcd, and one lease for all locks, as in etcd's own client libraries."""

    def __init__(self, channel: Any) -> None:
        self._put = channel.unary_unary("/etcdserverpb.KV/Put")
        self._grant = channel.unary_unary("/etcdserverpb.Lease/LeaseGrant")
        self._lock = channel.unary_unary("/v3lockpb.Lock/Lock")
        self._unlock = channel.unary_unary("/v3lockpb.Lock/Unlock")
        self._lease = 0

    @classmethod
    async def connect(cls, address: tuple[str, int]) -> EtcdGrpc:
        grpc = import_module("grpc.aio")
        etcd = cls(grpc.insecure_channel("{}:{}".format(*address)))
        etcd._lease = fields_of(await etcd._grant(_integer(1, LEASE_S)))[2]
        return etcd

    async def put(self, key: bytes, value: bytes) -> None:
        await self._put(_text(1, key) + _text(2, value))

    async def lock(self, name: bytes) -> bytes:
        """Acquire a lock and return the key that unlocks it."""
        key: bytes = fields_of(await self._lock(_text(1, name) + _integer(2, self._lease)))[2]
        return key

    async def unlock(self, key: bytes) -> None:
        await self._unlock(_text(1, key))


def _varint(number: int) -> bytes:
    r"""Encode a number as protobuf does.

    >>> _varint(300)
    b'\xac\x02'
    """
    encoded = bytearray()
    while number > 0x7F:
        encoded.append(number & 0x7F | 0x80)
        number >>= 7
    return bytes([*encoded, number])


def _integer(field: int, number: int) -> bytes:
    return _varint(field << 3) + _varint(number)


def _text(field: int, content: bytes) -> bytes:
    return _varint(field << 3 | 2) + _varint(len(content)) + content


def fields_of(message: bytes) -> dict[int, Any]:
    r"""Return the fields of a protobuf message that has only integers and texts.

    >>> fields_of(_integer(1, 300) + _text(2, b"key"))
    {1: 300, 2: b'key'}
    """
    found: dict[int, Any] = {}
    at = 0

    def varint() -> int:
        nonlocal at
        number = shift = 0
        while True:
            byte = message[at]
            at += 1
            number |= (byte & 0x7F) << shift
            shift += 7
            if byte < 0x80:
                return number

    while at < len(message):
        tag, number = varint(), varint()
        if tag & 7 == 2:
            found[tag >> 3] = message[at : at + number]
            at += number
        else:
            found[tag >> 3] = number
    return found
