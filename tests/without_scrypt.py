"""A host that cannot derive the keys of stored secrets."""

import hashlib

import pytest

from peercron.formats.wire.secret_keys import key_of


@pytest.fixture(params=["forbidden", "missing"])
def lose_scrypt(request, monkeypatch):
    """Return a function that takes scrypt away, as FIPS mode does, or a Python that was built without it."""

    def forbidden(*_, **__):
        raise ValueError("[digital envelope routines] unsupported")

    def lose():
        key_of.cache_clear()
        if request.param == "missing":
            monkeypatch.delattr(hashlib, "scrypt")
        else:
            monkeypatch.setattr(hashlib, "scrypt", forbidden)

    return lose
