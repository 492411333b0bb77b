"""Mail through real servers: logins, TLS, international text and addresses, and recipients that are deferred."""

from __future__ import annotations

import ssl
from email import message_from_bytes
from email.policy import default

import pytest
import trustme
from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult
from click.testing import CliRunner

from peercron.alerts.failures import NotHandedOver, NotSent, Rejected
from peercron.alerts.mail import Letter, MailSettings, mail_settings, send_mail
from peercron.alerts.message import Message
from peercron.alerts.output_mail import try_mail
from peercron.alerts.sendmail_socket import submission_arguments
from peercron.cli.root import cli
from peercron.errors import ConfigError
from peercron.system.config.settings import load
from tests.reserved_ports import free_port

pytestmark = pytest.mark.filterwarnings("ignore:Requiring AUTH", "ignore:Session.login_data")

PASSWORD = "pä:ss@w/o#rd?"
MESSAGE = Message("id-1", "Größe", "Grüße 😀\n.\n\0" + "x" * 2_000 + "\n")


class Server:
    """Stores mails. `answers` has the reply to an address, or to "DATA"."""

    #: A mail with these bytes is refused.
    refused = b""

    def __init__(self):
        self.got, self.logins, self.answers, self.hidden, self.port = [], [], {}, (), free_port()

    def check(self, server, session, envelope, mechanism, data):
        self.logins.append(mechanism)
        return AuthResult(success=(data.login, data.password) == (b"me@example.org", PASSWORD.encode()), handled=False)

    async def handle_EHLO(self, server, session, envelope, hostname, lines):  # noqa: N802 - the library calls it
        session.host_name = hostname
        return [line for line in lines if line[4:] not in self.hidden]

    async def handle_RCPT(self, server, session, envelope, address, options):  # noqa: N802 - the library calls it
        envelope.rcpt_tos += [address] * (address not in self.answers)
        return self.answers.get(address, "250 OK")

    async def handle_DATA(self, server, session, envelope):  # noqa: N802 - the library calls it
        if self.refused and self.refused in envelope.content:
            return "554 no"
        self.got += [envelope] * ("DATA" not in self.answers)
        return self.answers.get("DATA", "250 queued")


@pytest.fixture
def serve():
    started = []

    def start(**options):
        server = Server()
        settings = {"hostname": "127.0.0.1", "port": server.port, "server_hostname": "mail.test"}
        started.append(Controller(server, authenticator=server.check, **settings, **options))
        started[-1].start()
        return server

    yield start
    for each in started:
        each.stop()


@pytest.fixture
def with_login(serve, tmp_path, monkeypatch):
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))

    def start(scheme, name="127.0.0.1", *, is_trusted=True, **options):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        (authority if is_trusted else trustme.CA()).issue_cert(name).configure_cert(context)
        tls = {"tls_context": context} if scheme == "smtp" else {"ssl_context": context, "auth_require_tls": False}
        return serve(**{"auth_required": True} | tls | options)

    return start


def settings(smtp, **flags):
    return mail_settings(load({"peers": "127.0.0.1:7400", "smtp": smtp, **flags}, {}), "cron@example.org")


def url(scheme, server, password=f":{PASSWORD}"):
    return f"{scheme}://me%40example.org{password}@127.0.0.1:{server.port}"


@pytest.mark.parametrize(("scheme", "other"), [("smtp", "LOGIN"), ("smtps", "PLAIN")])
def test_the_password_comes_from_the_url_or_from_a_file(with_login, tmp_path, scheme, other):
    server, file = with_login(scheme, auth_exclude_mechanism=[other]), tmp_path / "password"
    assert send_mail(settings(url(scheme, server)), ["a@x.test"], MESSAGE).text == "250 queued"
    file.write_text("old password")
    from_file = settings(url(scheme, server, ""), smtp_password_file=str(file))
    with pytest.raises(OSError, match=r"login of me@example.org failed: 535") as failure:
        send_mail(from_file, ["a@x.test"], MESSAGE)
    assert "old password" not in str(failure.value)
    for encoding in ("utf-8", "utf-8-sig"):
        file.write_bytes(f"{PASSWORD}\r\n".encode(encoding))
        send_mail(from_file, ["a@x.test"], MESSAGE)
    assert (len(server.got), len(server.logins)) == (3, 4)


@pytest.mark.parametrize("scheme", ["smtp", "smtps"])
@pytest.mark.parametrize("flaw", [{"name": "other.test"}, {"is_trusted": False}])
def test_no_password_goes_to_a_server_with_a_wrong_certificate(with_login, scheme, flaw):
    server = with_login(scheme, **flaw)
    with pytest.raises(OSError, match="the certificate is not valid"):
        send_mail(settings(url(scheme, server)), ["a@x.test"], MESSAGE)
    assert server.logins == []


def test_no_password_goes_to_a_server_without_tls(serve):
    server = serve(auth_require_tls=False)
    for scheme, why in (("smtp", "never sent without TLS"), ("smtps", "needs smtp://")):
        with pytest.raises(OSError, match=why):
            send_mail(settings(url(scheme, server)), ["a@x.test"], MESSAGE)
    assert server.logins == []


def test_host_and_port_still_take_any_certificate(with_login):
    server = with_login("smtp", "other.test", is_trusted=False, auth_required=False, require_starttls=True)
    assert send_mail(settings(f"127.0.0.1:{server.port}"), ["a@x.test"], MESSAGE).text == "250 queued"


def test_any_text_and_any_domain_reach_a_server_that_takes_only_ascii(serve):
    server = serve(enable_SMTPUTF8=False)
    server.hidden, mail = ("8BITMIME",), MailSettings(f"127.0.0.1:{server.port}", "Jörg <cron@müller.example>")
    for message in (MESSAGE, Message("id-2", "t", "Grüße\n")):
        send_mail(mail, ["ops@Straße.example"], message)
        envelope = server.got.pop()
        assert envelope.content.isascii()
        assert b"\0" not in envelope.content
        assert (envelope.mail_from, envelope.rcpt_tos) == ("cron@xn--mller-kva.example", ["ops@xn--strae-oqa.example"])
        read = message_from_bytes(envelope.content.replace(b"\r\n", b"\n"), policy=default)
        assert (read["Subject"], read.get_content().replace("\r", "")) == (message.title, message.text)
    with pytest.raises(NotSent, match="lacks SMTPUTF8"):
        send_mail(mail, ["jörg@example.org"], MESSAGE)


def test_an_international_mailbox_is_reached_with_smtputf8(serve):
    server = serve()
    send_mail(settings(f"127.0.0.1:{server.port}"), ["jörg@example.org"], MESSAGE)
    assert server.got[0].rcpt_tos == ["jörg@example.org"]
    assert "To: jörg@example.org".encode() in server.got[0].content


def test_only_a_refusal_of_the_mail_itself_is_final(serve):
    server = serve()
    for answers, kind in (
        ({"DATA": "554 spam"}, Rejected),
        ({"DATA": "451 later"}, NotSent),
        ({"a@x": "550 no"}, NotHandedOver),
    ):
        server.answers = answers
        with pytest.raises(NotSent) as failure:
            send_mail(settings(f"127.0.0.1:{server.port}"), ["a@x"], MESSAGE)
        assert type(failure.value) is kind


@pytest.mark.parametrize(
    "smtp",
    [
        "me:hunter2@host:587",
        "me:hunter2",
        "smtp://me:hunter2",
        "smtp://me:hunter2@host:x",
        "smtp://:hunter2@h",
        "imap://me:hunter2@host",
        "smtp://me:hunter2\t@host",
        "smtp://me:x@hunter2/y@",
        "smtp://me:hunter2@ho st",
    ],
)
def test_no_error_shows_the_password(smtp, tmp_path):
    (tmp_path / "bare.toml").write_text(f"smtp = {smtp}\n")
    (tmp_path / "list.toml").write_text(f"smtp = ['{smtp}']\n")
    for flags in ({"smtp": smtp}, {"config": tmp_path / "bare.toml"}, {"config": tmp_path / "list.toml"}):
        with pytest.raises(ConfigError) as failure:
            load({"peers": "127.0.0.1:7400", **flags}, {})
        assert "hunter2" not in str(failure.value)
    assert "hunter2" not in CliRunner().invoke(cli, ["config", "show", "--smtp", smtp]).output


def test_valid_settings_do_not_show_the_password():
    flags = {"peers": "127.0.0.1:7400", "smtp": "smtps://me:12/hunter2@b@mail.example.org"}
    shown = CliRunner().invoke(cli, ["config", "show", "--peers", flags["peers"], "--smtp", flags["smtp"]]).output
    assert "mail.example.org" in shown
    assert "hunter2" not in shown + repr(load(flags, {})) + repr(mail_settings(load(flags, {})))


def test_a_login_needs_exactly_one_password(tmp_path):
    (tmp_path / "empty").touch()
    for smtp, file, why in (
        ("smtp://me@h", None, "no password"),
        ("smtp://me:pw@h", "empty", "without a password"),
        ("h:25", "empty", "requires --smtp"),
        ("smtp://me@h", "empty", "first line"),
        ("smtp://me@h", "missing", "cannot read"),
    ):
        with pytest.raises(ConfigError, match=why):
            settings(smtp, smtp_password_file=file and str(tmp_path / file))


@pytest.mark.parametrize("given", ["-be x", "-bp", "-C file a", "a -oMr x", "-q", "-f -be a", "-i", "--help", "-X f a"])
def test_sendmail_outside_the_sandbox_only_submits_mail(given):
    with pytest.raises(ValueError, match=r"not recognized|no address"):
        submission_arguments(given.split())


def test_sendmail_gets_addresses_only_after_the_options():
    assert submission_arguments(["-N", "-be", "-rme", "a", "--", "-bp"]) == ["-f", "me", "--", "a", "-bp"]


@pytest.mark.parametrize(
    ("sender", "name", "address"),
    [
        ("cron [prod] <cron@x.test>", "cron [prod]", "cron@x.test"),
        ("Ops, Berlin <cron@x.test>", "Ops, Berlin", "cron@x.test"),
        ("cron@x.test <cron@x.test>", "cron@x.test", "cron@x.test"),
        ('"Ops, \\"B\\"" <cron@x.test>', 'Ops, "B"', "cron@x.test"),
        ("cron@x.test (Ops)", "Ops", "cron@x.test"),
        ("Ops <cron@x.test> (nightly)", "Ops", "cron@x.test"),
        ('"the cron"@x.test', "", '"the cron"@x.test'),
        ("cron@[192.0.2.1]", "", "cron@[192.0.2.1]"),
        ("Ops <cron@[192.0.2.1]>", "Ops", "cron@[192.0.2.1]"),
    ],
)
def test_a_sender_keeps_its_name_and_address_on_every_python(serve, sender, name, address):
    server = serve()
    send_mail(MailSettings(f"127.0.0.1:{server.port}", sender), ["a@x.test"], MESSAGE)
    (author,) = message_from_bytes(server.got[0].content, policy=default)["From"].addresses
    assert (server.got[0].mail_from, author.display_name, author.addr_spec) == (address, name, address)


@pytest.mark.parametrize("sender", ["a@x.test, b@x.test", "a@x.test@y.test", "Ops <cron@x.test"])
def test_a_mail_is_not_sent_without_its_sender(serve, sender):
    server = serve()
    with pytest.raises(NotSent, match="invalid address: sender"):
        send_mail(MailSettings(f"127.0.0.1:{server.port}", sender), ["a@x.test"], MESSAGE)
    assert server.got == []


@pytest.mark.parametrize(("refused", "is_done"), [(b"Subject", False), (b"casino", True)])
async def test_the_output_of_a_run_is_given_up_only_if_the_server_takes_other_mail(serve, refused, is_done):
    server = serve()
    server.refused = refused
    tried = await try_mail(settings(f"127.0.0.1:{server.port}"), "a@x", Letter("1", "run", "casino"), frozenset(), 0)
    assert (tried.is_done, tried.reason, len(server.got)) == (is_done, "554 no", int(is_done))


@pytest.mark.parametrize(
    ("answers", "is_temporary"),
    [
        ({"a@x": "450 greylisted", "b@x": "450 greylisted"}, True),
        ({"a@x": "450 greylisted"}, True),
        ({"DATA": "451 later"}, True),
        ({"a@x": "450 greylisted", "b@x": "550 unknown"}, False),
        ({"a@x": "550 unknown"}, False),
        ({"DATA": "554 spam"}, False),
    ],
)
async def test_a_temporary_refusal_is_a_failure_only_if_it_lasts(serve, answers, is_temporary):
    server = serve()
    server.answers, mail = answers, settings(f"127.0.0.1:{server.port}")
    first, later = [await try_mail(mail, "a@x,b@x", Letter("1", "run", "x"), frozenset(), s) for s in (0, 3_600)]
    assert (first.is_postponed, later.is_postponed, bool(first.reason)) == (is_temporary, False, True)


@pytest.mark.parametrize("answer", ["what?", "354 go on"])
def test_an_address_without_a_positive_answer_has_not_got_the_mail(serve, answer):
    server = serve()
    server.answers = {"b@x": answer}
    assert list(send_mail(settings(f"127.0.0.1:{server.port}"), ["a@x", "b@x"], MESSAGE).deferred) == ["b@x"]


async def test_a_refused_address_is_still_named_when_a_deferred_one_has_got_the_output(serve):
    server = serve()
    server.answers, mail = {"grey@x": "450 later", "gone@x": "550 unknown"}, settings(f"127.0.0.1:{server.port}")
    first = await try_mail(mail, "a@x,grey@x,gone@x", Letter("1", "run", "x"), frozenset(), 0)
    del server.answers["grey@x"]
    last = await try_mail(mail, "a@x,grey@x,gone@x", Letter("1", "run", "x"), first.deferred, 60)
    assert (last.is_done, last.reason) == (True, "250 queued; not to gone@x: 550 unknown")
    assert [each.rcpt_tos for each in server.got] == [["a@x"], ["grey@x"]]
