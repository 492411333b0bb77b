"""Opens a session of PAM as cron does, which gives this process a user's limits and returns the user's variables."""

from __future__ import annotations

import ctypes
import os
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count, takewhile
from typing import Final

_TTY: Final = 3
_SILENT: Final = 0x8000
_ESTABLISH_CREDENTIALS: Final = 0x2
_DELETE_CREDENTIALS: Final = 0x4
_CONVERSATION_FAILED: Final = 19
_Converse = ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_int, ctypes.c_void_p, ctypes.c_void_p, ctypes.c_void_p)


class _Conversation(ctypes.Structure):
    _fields_ = (("converse", _Converse), ("data", ctypes.c_void_p))


class PamError(Exception):
    """PAM has refused the session. The message is that of PAM."""


@contextmanager
def pam_session(service: str, user: str) -> Iterator[dict[str, str]]:
    """Check the account, open a session by the rules in /etc/pam.d/SERVICE, and yield its variables.

    Only root can do this. Raises PamError, or OSError if the host has no PAM.
    """
    pam = ctypes.CDLL("libpam.so.0", mode=os.RTLD_GLOBAL)
    pam.pam_strerror.restype = ctypes.c_char_p
    pam.pam_getenvlist.restype = ctypes.POINTER(ctypes.c_char_p)
    handle, nobody_answers = ctypes.c_void_p(), _Conversation(_Converse(lambda *_: _CONVERSATION_FAILED), None)

    def check(code: int) -> None:
        if code:
            raise PamError(os.fsdecode(pam.pam_strerror(handle, code)))

    check(pam.pam_start(os.fsencode(service), os.fsencode(user), ctypes.byref(nobody_answers), ctypes.byref(handle)))
    try:
        check(pam.pam_set_item(handle, _TTY, b"cron"))  # rules of pam_access name this terminal
        check(pam.pam_acct_mgmt(handle, _SILENT))
        check(pam.pam_setcred(handle, _ESTABLISH_CREDENTIALS | _SILENT))
        check(pam.pam_open_session(handle, _SILENT))
        try:
            entries = pam.pam_getenvlist(handle)
            texts = map(os.fsdecode, takewhile(bool, (entries[n] for n in count())) if entries else ())
            yield dict(text.partition("=")[::2] for text in texts)
        finally:
            pam.pam_setcred(handle, _DELETE_CREDENTIALS | _SILENT)
            pam.pam_close_session(handle, _SILENT)
    finally:
        pam.pam_end(handle, 0)
