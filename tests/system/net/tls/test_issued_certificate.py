"""Under `--tls auto`, nodes with one secret trust each other and nobody else, on any day. OpenSSL is the judge."""

from __future__ import annotations

import ssl
from contextlib import suppress
from itertools import pairwise
from types import SimpleNamespace

import pytest
from cryptography import x509

from peercron.clock import SystemClock
from peercron.errors import ConfigError
from peercron.system import linux
from peercron.system.config.settings import load
from peercron.system.net.tls import authority as authority_module
from peercron.system.net.tls.authority import Authority, pin_of
from peercron.system.net.tls.certificates import NodeCertificates
from peercron.system.net.tls.contexts import MS_PER_DAY
from peercron.system.net.tls.handshake_errors import reason_of
from peercron.system.net.tls.issued_certificate import PERIOD_MS

OLD, NEW, OTHER = (letter * 32 for letter in "onx")
NODE = {"peers": "127.0.0.1:7400", "tls": "auto"}
PERIOD_START_MS = 700 * PERIOD_MS
#: The output of `peercron authority` of release 0.5.0, for the secret OLD.
PRINTED_BY_0_5_0 = """\
-----BEGIN CERTIFICATE-----
MIIBwzCCAWmgAwIBAgIUIViUjjzpos8tgGEY6Bx64/zur5wwCgYIKoZIzj0EAwIw
LjEsMCoGA1UEAwwjcGVlcmNyb24gYXV0aG9yaXR5IDg5UEJfSFQ4N29TWTZ5Zmow
IBcNNzAwMTAxMDAwMDAwWhgPOTk5OTEyMzEyMzU5NTlaMC4xLDAqBgNVBAMMI3Bl
ZXJjcm9uIGF1dGhvcml0eSA4OVBCX0hUODdvU1k2eWZqMFkwEwYHKoZIzj0CAQYI
KoZIzj0DAQcDQgAEt6VKxcvRZUhhmZM1vwsXGSj3Tdsb3KU1LuMtr68rVvMw2aOZ
Eq9OvJs0Z3juMppC0Ionmti5QLyWpT19jmaaUaNjMGEwHQYDVR0OBBYEFAM2Bpqf
iARDUqCe3SXNuSUb6l2GMB8GA1UdIwQYMBaAFAM2BpqfiARDUqCe3SXNuSUb6l2G
MA8GA1UdEwEB/wQFMAMBAf8wDgYDVR0PAQH/BAQDAgIEMAoGCCqGSM49BAMCA0gA
MEUCIE4rGSc8IVxRboo8IOg3OODuotYnuktqUMceqigNcle1AiEA/RWwjcQg3FoE
z/+YrMT0iUt5JHrd7QwkgYXMoXt6miE=
-----END CERTIFICATE-----
"""


@pytest.fixture
def node(tmp_path):
    def create(secret=OLD, second=None, wall_ms=None, **flags):
        if second:
            (tmp_path / "second").write_text(second)
            flags["second_secret_file"] = str(tmp_path / "second")
        return NodeCertificates.of(load(NODE | flags, {"PEERCRON_SECRET": secret}), wall_ms)

    return create


def failure(client: ssl.SSLContext, server: ssl.SSLContext, host: str = "localhost") -> str:
    """Return why the first end to give up has done so, or "" if both have completed the handshake."""
    to_client, to_server = ssl.MemoryBIO(), ssl.MemoryBIO()
    for context in (client, server):
        context.verify_flags |= ssl.VERIFY_X509_STRICT
    ends = client.wrap_bio(to_client, to_server, server_hostname=host), server.wrap_bio(to_server, to_client, True)
    done = set()
    for end in ends * 5:
        try:
            end.do_handshake()
            done.add(end)
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLError as error:
            return reason_of(error)
    assert len(done) == 2
    return ""


def between(dialer: NodeCertificates, listener: NodeCertificates, host: str = "localhost") -> str:
    return failure(dialer.current.peer_client, listener.current.peer_server, host)


def shown(node: NodeCertificates, host: str = "localhost", at: str = "") -> bytes:
    """Return the certificate that the HTTP server shows to a client which asks for this host at an address."""
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    client.check_hostname, client.verify_mode = False, ssl.CERT_NONE
    to_client, to_server = ssl.MemoryBIO(), ssl.MemoryBIO()
    asking = client.wrap_bio(to_client, to_server, server_hostname=host)
    for end in (asking, node.http_server_at(at or host).wrap_bio(to_server, to_client, True)) * 3:
        with suppress(ssl.SSLWantReadError):
            end.do_handshake()
    return asking.getpeercert(binary_form=True)


def test_a_restart_gives_the_same_certificate_until_its_renewal(node):
    first, last, renewed = (
        shown(node(wall_ms=lambda ms=ms: PERIOD_START_MS + ms)) for ms in (0, PERIOD_MS - 1, PERIOD_MS)
    )
    assert first == last != renewed


def test_each_certificate_has_a_key_and_a_serial_number_of_its_own(node):
    changes = ({}, {"secret": NEW}, {"cluster": "staging"}, {"tls_name": "a"}, {"wall_ms": lambda: 0})
    found = [x509.load_der_x509_certificate(shown(node(**change))) for change in changes]
    found += x509.load_pem_x509_certificates(node(OLD, NEW).authorities.encode())
    assert len({each.serial_number for each in found}) == len(found)
    assert len({each.public_key().public_numbers() for each in found}) == len(found)


def test_a_client_that_asks_for_a_name_gets_the_same_certificate_whatever_the_addresses(node):
    now_ms = SystemClock().wall_ms()
    server, client = (node(tls_name="a.test", wall_ms=lambda: now_ms) for _ in range(2))
    first = shown(server, "a.test")
    for address, gone in (("192.0.2.1", "192.0.2.2"), ("192.0.2.2", "192.0.2.1")):
        server.set_addresses(["127.0.0.1", address])
        assert shown(server, "a.test", at=address) == first
        for host in ("a.test", address):
            assert failure(client.current.http_client, server.http_server_at(address), host) == ""
            assert between(client, server, host) == ""
        assert "not valid for" in failure(client.current.http_client, server.http_server_at(gone), gone)
    client.set_addresses(["192.0.2.2", "198.51.100.1"])  # as when Docker adds a network
    assert shown(client, "192.0.2.2") == shown(server, "192.0.2.2")


def test_the_authority_has_the_same_bytes_on_each_node_and_after_a_restart(node):
    assert node().authorities == node(tls_name="b").authorities == Authority(OLD.encode(), "peercron").pem
    assert node(OLD, NEW).authorities == node(OLD, NEW).authorities


def test_the_authority_that_an_earlier_release_printed_still_verifies_a_node(node):
    for server in (node(), node(NEW, OLD)):
        assert failure(ssl.create_default_context(cadata=PRINTED_BY_0_5_0), server.current.http_server) == ""


def test_without_deterministic_signatures_nodes_connect_and_use_no_serial_number_twice(node, monkeypatch):
    other = node()
    monkeypatch.setattr(authority_module, "_signs_deterministically", lambda: False)
    assert between(node(), other) == between(other, node()) == ""
    assert len({x509.load_der_x509_certificate(shown(each)).serial_number for each in (other, node(), node())}) == 3


def test_the_pin_of_a_secret_never_changes():
    authority = Authority(OLD.encode(), "peercron")
    assert authority.pin == pin_of(authority.pem) == "89PB_HT87oSY6yfj5AMqQWJwC4wwzGYu9_-dhAsJYe0"
    with pytest.raises(ValueError, match="PEM"):
        pin_of("nonsense")


def test_only_nodes_with_the_same_secret_and_cluster_connect(node):
    assert between(node(), node()) == ""
    for stranger in (node(OTHER), node(cluster="staging")):
        assert between(node(), stranger).endswith("all nodes need the same secret and the same --cluster")
        stranger.current.peer_client.load_verify_locations(cadata=node().authorities)  # anyone can fetch it
        assert "certificate is refused" in between(stranger, node())


def test_the_certificate_names_the_hosts_of_the_node_and_no_other(node):
    flags = {"peers": "a.test.:7400", "self": "a.test.:7400", "http": "[fd00::1]:8400"}
    server, client = node(tls_name="cron.test,*.pods.test,10.1.2.3", **flags), node()
    for host in ("a.test", "fd00::1", "cron.test", "p0.pods.test", "10.1.2.3", "localhost", "127.0.0.1", "::1"):
        assert between(client, server, host) == ""
    assert "not valid for 'b.test'" in between(client, server, "b.test")


def test_nodes_connect_in_each_step_of_a_change_of_the_secret_and_the_old_one_is_out_afterwards(node):
    steps = [node(OLD), node(OLD, NEW), node(NEW, OLD), node(NEW)]
    for earlier, later in pairwise(steps):
        assert between(earlier, later) == between(later, earlier) == ""
    assert between(steps[0], steps[3]) != "" != between(steps[3], steps[0])
    for secret in (OLD, NEW):
        client = ssl.create_default_context(cadata=Authority(secret.encode(), "peercron").pem)
        assert [failure(client, each.current.http_server) for each in steps[1:3]] == ["", ""]
    assert pin_of(steps[2].authorities) == steps[2].pin == steps[3].pin


@pytest.mark.parametrize("step_days", [1, 29, 100, -3])
def test_a_certificate_is_valid_from_yesterday_for_at_least_sixty_days_however_the_clock_moves(node, step_days):
    clock = SimpleNamespace(ms=1_800_000_000_000)
    certificates, issued = node(wall_ms=lambda: clock.ms), set()
    for _ in range(400 // max(4, abs(step_days))):
        clock.ms += step_days * MS_PER_DAY
        issued.add(certificates.current.own)
        assert certificates.current.own.not_before_ms <= clock.ms - MS_PER_DAY
        assert certificates.days_left(clock.ms) > 60
    assert step_days != 1 or len(issued) == 4


def test_a_node_whose_clock_is_weeks_ahead_is_told_by_the_clock(node):
    ahead_ms = node().current.own.not_before_ms + 64 * MS_PER_DAY
    reason = between(node(), node(wall_ms=lambda: ahead_ms))
    assert "not yet valid" in reason
    assert reason.endswith("; compare the clocks of both hosts")


def test_a_renewal_that_fails_keeps_the_old_certificate_and_is_tried_again(node, monkeypatch):
    clock = SimpleNamespace(ms=1_800_000_000_000)
    certificates = node(wall_ms=lambda: clock.ms)
    first = certificates.current
    clock.ms += 30 * MS_PER_DAY

    def refuse(content):
        raise OSError(24, "Too many open files")

    with monkeypatch.context() as patch:
        patch.setattr(linux, "file_in_memory", refuse)
        assert certificates.current is first
        assert certificates.problem == "cannot issue a certificate: Too many open files"
    assert certificates.current is not first
    assert certificates.problem == ""


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ({"secret": "hunter2"}, "the secret has 7 bytes, and --tls auto needs at least 32.*openssl rand -hex 32"),
        ({"secret": ""}, "auto needs --secret-file"),
        ({"second": "hunter2"}, "--second-secret-file.*the secret has 7 bytes"),
        ({"second": OLD}, "has the same secret as --secret-file"),
        ({"secret": "", "second": NEW, "tls": "off"}, "requires --secret-file"),
        ({"tls_cert": __file__, "tls_key": __file__}, "leave out either this or --tls-cert"),
        ({"tls_name": "https://a"}, "without a port or a scheme"),
        ({"tls_name": "a:8400"}, "without a port or a scheme"),
        ({"tls_name": "a", "tls": "off"}, "requires --tls auto"),
    ],
)
def test_wrong_settings_are_refused_with_the_remedy(node, given, message):
    with pytest.raises(ConfigError, match=message):
        node(**given)
