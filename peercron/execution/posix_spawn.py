"""Starts a program with posix_spawn(3). This is faster than a fork, because it copies no page tables.

This module calls the C library directly, because `os.posix_spawn` starts programs with the signals 32 and 33 ignored.
Listing both signals in `setsigdef` would prevent that, but Python drops them from the list.
"""

from __future__ import annotations

import ctypes
import os
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

#: Signals that glibc and musl use internally.
INTERNAL_SIGNALS: Final = (32, 33, 34)
_SETSIGDEF, _SETSIGMASK, _SETSID = 0x04, 0x08, 0x80
#: Size of the buffers for attributes, file actions and signal sets. glibc and musl need less.
_OBJECT_BYTES: Final = 1_024
_WORD_BITS: Final = 8 * ctypes.sizeof(ctypes.c_ulong)

_libc = ctypes.CDLL(None)


class Spawner:
    """Starts each program in a new session.

    In the program, no signal is blocked, and the signals in `default_signals` have their default action.
    """

    def __init__(self, default_signals: Iterable[int]) -> None:
        self._attributes = ctypes.create_string_buffer(_OBJECT_BYTES)
        _check(_libc.posix_spawnattr_init(self._attributes))
        _check(
            _libc.posix_spawnattr_setsigdefault(self._attributes, _signal_set({*default_signals, *INTERNAL_SIGNALS}))
        )
        _check(_libc.posix_spawnattr_setsigmask(self._attributes, _signal_set(())))
        _check(_libc.posix_spawnattr_setflags(self._attributes, ctypes.c_short(_SETSIGDEF | _SETSIGMASK | _SETSID)))

    def spawn(self, path: str, argv: Sequence[str], environment: Mapping[str, str], streams: Sequence[int]) -> int:
        """Start a program, and return its pid. Raises OSError or ValueError if it cannot be started.

        `streams` are the descriptors of its standard input, output and error.
        """
        if "=" in "".join(environment):
            raise ValueError("the name of a variable contains =")
        variables = _strings([f"{name}={value}" for name, value in environment.items()])
        pid, actions = ctypes.c_int(), ctypes.create_string_buffer(_OBJECT_BYTES)
        _check(_libc.posix_spawn_file_actions_init(actions))
        try:
            for number, descriptor in enumerate(streams):
                _check(_libc.posix_spawn_file_actions_adddup2(actions, descriptor, number))
            arguments = (os.fsencode(path), actions, self._attributes, _strings(argv), variables)
            _check(_libc.posix_spawn(ctypes.byref(pid), *arguments))
        finally:
            _libc.posix_spawn_file_actions_destroy(actions)
        return pid.value


def _check(code: int) -> None:
    if code:
        raise OSError(code, os.strerror(code))


def _strings(texts: Sequence[str]) -> ctypes.Array[ctypes.c_char_p]:
    encoded = os.fsencode("\0".join(texts)).split(b"\0") if texts else []
    if len(encoded) != len(texts):
        raise ValueError("an argument or a variable contains a zero byte")
    return (ctypes.c_char_p * (len(encoded) + 1))(*encoded, None)


def _signal_set(signals: Iterable[int]) -> ctypes.Array[ctypes.c_ulong]:
    words = (ctypes.c_ulong * (_OBJECT_BYTES // ctypes.sizeof(ctypes.c_ulong)))()
    for signum in signals:
        words[(signum - 1) // _WORD_BITS] |= 1 << (signum - 1) % _WORD_BITS
    return words
