"""The certificate authority of `--tls auto`. All nodes derive it from their secret, so it needs no file.

Keys, serial numbers and signatures are derived too. So a certificate has the same bytes whenever it is issued again,
and browsers keep the exception that their user has made for it.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import ipaddress
from collections.abc import Sequence
from datetime import UTC, datetime
from functools import cache
from typing import Final

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import PublicKeyTypes
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.scrypt import Scrypt
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

#: The number of points of the curve P-256.
_ORDER: Final = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
#: An authority is valid from the first of these instants to the second, which means "no end" in RFC 5280.
_ALWAYS: Final = (datetime(1970, 1, 1, tzinfo=UTC), datetime(9999, 12, 31, 23, 59, 59, tzinfo=UTC))


class Authority:
    """The authority of a secret and the name of a cluster.

    Its key and its name must never change: tokens carry the pin, and nodes of several releases sign with it.
    """

    def __init__(self, secret: bytes, cluster: str) -> None:
        # Anyone can fetch the public key, and test guesses of the secret against it. scrypt makes each guess slow.
        self._seed = Scrypt(b"peercron authority " + cluster.encode(), length=48, n=2**14, r=8, p=1).derive(secret)
        self._key = _key_of(self._seed)
        self.public_key = self._key.public_key()
        self.pin = _pin(self.public_key)
        self.name = _named(f"peercron authority {self.pin[:16]}")
        self.pem = self.vouch_for(self)

    def vouch_for(self, other: Authority) -> str:
        """Return the certificate (PEM) of an authority. With it in a chain, trust in this one extends to the other."""
        signs_certificates = x509.KeyUsage(
            digital_signature=False,
            content_commitment=False,
            key_encipherment=False,
            data_encipherment=False,
            key_agreement=False,
            key_cert_sign=True,
            crl_sign=False,
            encipher_only=False,
            decipher_only=False,
        )
        builder = self._builder(other.name, other.public_key, *_ALWAYS)
        builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        return self._sign(builder.add_extension(signs_certificates, critical=True))

    def issue(self, hosts: Sequence[str], from_ms: int, until_ms: int) -> tuple[str, str]:
        """Return a node's certificate for these names and IP addresses, and its key, both as PEM."""
        purpose = "\n".join(["peercron node", str(from_ms), str(until_ms), *hosts])
        key = _key_of(hmac.digest(self._seed, purpose.encode(), "sha384"))
        period = (datetime.fromtimestamp(each // 1_000, UTC) for each in (from_ms, until_ms))
        builder = self._builder(_named("peercron node"), key.public_key(), *period)
        for extension in (
            x509.SubjectAlternativeName(map(_alternative_name, hosts)),
            x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]),
        ):
            builder = builder.add_extension(extension, critical=False)
        return self._sign(builder), key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()

    def _builder(
        self, subject: x509.Name, key: ec.EllipticCurvePublicKey, begin: datetime, end: datetime
    ) -> x509.CertificateBuilder:
        builder = x509.CertificateBuilder(self.name, subject, key, _serial_number(key), begin, end)
        issuer = x509.AuthorityKeyIdentifier.from_issuer_public_key(self.public_key)
        builder = builder.add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
        return builder.add_extension(issuer, critical=False)

    def _sign(self, builder: x509.CertificateBuilder) -> str:
        certificate = builder.sign(self._key, SHA256(), ecdsa_deterministic=_signs_deterministically())
        return certificate.public_bytes(Encoding.PEM).decode()


def pin_of(pem: str) -> str:
    """Return the pin of the first certificate in a PEM text. Raises ValueError if it has none."""
    try:
        key = x509.load_pem_x509_certificate(pem.encode()).public_key()
    except (x509.InvalidVersion, UnsupportedAlgorithm) as error:
        raise ValueError(str(error)) from None
    return _pin(key)


def _key_of(seed: bytes) -> ec.EllipticCurvePrivateKey:
    return ec.derive_private_key(int.from_bytes(seed) % (_ORDER - 1) + 1, ec.SECP256R1())


@cache
def _signs_deterministically() -> bool:
    """Return whether OpenSSL has the signatures of RFC 6979. It lacks them before version 3.2, and in FIPS mode."""
    try:
        ec.ECDSA(SHA256(), deterministic_signing=True)
    except UnsupportedAlgorithm:
        return False
    return True


def _serial_number(key: ec.EllipticCurvePublicKey) -> int:
    """Return the serial number of the certificate for a key.

    Firefox refuses two different certificates with one issuer and one number. So a release that changes the fields of
    a certificate must change this number too.
    """
    if not _signs_deterministically():
        return x509.random_serial_number()
    return int.from_bytes(hashlib.sha256(_pin(key).encode()).digest()[:19])


def _pin(key: PublicKeyTypes) -> str:
    digest = hashlib.sha256(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)).digest()
    return base64.urlsafe_b64encode(digest).decode().rstrip("=")


def _named(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])


def _alternative_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host if host.isascii() else host.encode("idna").decode())
