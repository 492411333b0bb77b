"""The encryption of stored secrets."""

from dataclasses import replace

import pytest

from peercron.core.model.secrets import Ciphertext
from peercron.formats.wire.secret_keys import can_encrypt, decrypt, has_scrypt, key_of
from peercron.system.host.references import Unresolved

OLD, NEW = b"o" * 32, b"n" * 32
PLACE = {"namespace": "shop", "name": "dsn"}
#: Backups have such rows, so this one must never be written again.
KEPT = Ciphertext(
    *map(
        bytes.fromhex,
        ("9cc646580a10f6be", "534f077a6906cb070305ef5e", "ba8c57d956454f1035f7d06345e4a2cd8a5f988cbb7303"),
    )
)


@pytest.mark.parametrize("secrets", [[OLD], [OLD, NEW], [NEW, OLD]])
def test_the_value_of_an_old_backup_is_read_with_the_first_secret_or_the_second(secrets):
    assert decrypt(secrets, KEPT, **PLACE) == "Grüße"


def test_equal_values_have_different_ciphertexts():
    again = key_of(OLD).encrypt("Grüße", **PLACE)
    assert (again.data != KEPT.data, decrypt([OLD], again, **PLACE)) == (True, "Grüße")


@pytest.mark.parametrize(
    ("secret", "ciphertext", "place", "words"),
    [
        (NEW, KEPT, {}, "--second-secret-file"),
        (OLD, None, {}, "does not exist"),
        (OLD, KEPT, {"namespace": "mail"}, "damaged"),
        (OLD, KEPT, {"name": "other"}, "damaged"),
        (OLD, replace(KEPT, data=KEPT.data[::-1]), {}, "damaged"),
    ],
)
def test_a_value_is_bound_to_its_key_its_namespace_and_its_name(secret, ciphertext, place, words):
    with pytest.raises(Unresolved, match=words):
        decrypt([secret], ciphertext, **PLACE | place)


def test_a_digest_depends_on_the_key():
    assert key_of(OLD).digest(b"a") not in (key_of(NEW).digest(b"a"), key_of(OLD).digest(b"b"))


def test_only_a_first_secret_of_32_bytes_encrypts():
    assert [can_encrypt(each) for each in ([], [OLD[1:], NEW], [OLD])] == [False, False, True]


def test_without_scrypt_the_error_names_the_secret_the_reason_and_a_remedy(lose_scrypt):
    assert has_scrypt()
    lose_scrypt()
    assert not has_scrypt()
    with pytest.raises(Unresolved, match=r"secret shop/dsn cannot be read: .*scrypt.*FIPS.*; let the jobs read"):
        decrypt([OLD], KEPT, **PLACE)
