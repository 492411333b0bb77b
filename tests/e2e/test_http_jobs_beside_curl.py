"""Each request is sent as a job and with curl, through nginx. It arrives alike, or the manual has the difference."""

from __future__ import annotations

import asyncio
import re
import shutil
import subprocess
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote

import pytest
import trustme

from peercron.core.model.runs import AttemptState
from tests.e2e.echoing_application import Application, Arrival
from tests.e2e.proxy_servers import NGINX, nginx
from tests.execution import conftest
from tests.execution.conftest import Harness
from tests.execution.secrets.test_masked_attempts import task_of
from tests.local_server import serving
from tests.polling import until
from tests.reserved_ports import free_ports

node = conftest.node  # a fixture

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(not (NGINX and shutil.which("curl")), reason="no nginx or curl (apt install nginx curl)"),
]

PAGE = Path(__file__).parents[2].joinpath("docs/reference/http-job-rules.md").read_text()
#: Difference -> what a job does, and why.
DIFFERENCES = {
    name: (what, why)
    for name, what, why in re.findall(r"^\| (.+) \| (.+) \| (.+) \|$", PAGE.split("## Differences")[1], re.MULTILINE)[
        1:
    ]
}
OWN_HEADERS = ("User-Agent", "Connection", "Peercron-")
FORM = {"Content-Type": "application/x-www-form-urlencoded"}
LOGIN = {"Authorization": "Bearer abc", "Cookie": "id=1", "X-Open": "1"}
OTHER_REDIRECT = ("other redirects", "verdict")
SITE = """
listen 127.0.0.2:{port}; listen 127.0.0.1:{tls_port} ssl; ssl_certificate {folder}/site.pem;
ssl_certificate_key {folder}/site.pem; proxy_http_version 1.1; proxy_buffering off; gzip_types text/plain;
proxy_set_header Host $scheme://$http_host; proxy_redirect off;
location / {{ proxy_pass http://{application}; }}
location /folder/ {{ proxy_pass http://{application}; }}
location /packed {{ gzip on; proxy_pass http://{application}; }}
location /buffered {{ proxy_buffering on; proxy_max_temp_file_size 0; proxy_pass http://{application}; }}
location /private {{ auth_basic shop; auth_basic_user_file {folder}/users; proxy_pass http://{application}; }}
location = /to-https {{ return 301 https://127.0.0.1:{tls_port}/work; }}
"""


@dataclass(frozen=True)
class Case:
    #: A URL, or only its path. HERE, THERE and SECURE stand for addresses of nginx; THERE is another host.
    url: str
    method: str = "GET"
    body: str = ""
    headers: dict[str, str] = field(default_factory=dict)
    succeeds: bool = True
    #: The row of the manual, and the one aspect in which the job differs.
    differs: tuple[str, str] | None = None


def moved(status: int, to: str, more: str = "") -> str:
    return f"/old?status={status}&to={quote(to, safe=':/')}{more}"


CASES = {
    "plain": Case("/work"),
    "no path": Case("http://HERE"),
    "only a query": Case("http://HERE?a=1"),
    "escapes in the path": Case("/a%2Fb/%7Eann/%41%2e%20%c3%a4"),
    "signed query": Case("/work?sig=a%2Fb%3D%2b&at=12%3A00&to=a%40b%2Cc"),
    "reserved characters": Case("/a;v=1,2/@b:c+d?e=f+g&h=/i?j&k='l'(*)!$"),
    "repeated and empty keys": Case("/work?a=1&a=2&&b&=c"),
    "dots": Case("/a/./b/../../../c/..d/.?e=../f"),
    "double slashes": Case("//a//b/"),
    "fragment": Case("/work?a=1#top"),
    "unicode": Case("/café?q=ü", differs=("characters that no URL may have", "targets")),
    "brackets": Case('/work?a[]={"b"}', differs=("characters that no URL may have", "targets")),
    "lone percent": Case("/work?a=5%", differs=("characters that no URL may have", "targets")),
    "empty query": Case("/work?", differs=("empty query", "targets")),
    "HEAD": Case("/work", "HEAD"),
    "DELETE": Case("/work", "DELETE", differs=("no body", "headers")),
    "form": Case("/work", "POST", "a=1&b=ü", FORM),
    "large PUT": Case("/work", "PUT", "x\r\n" * 20_000, {"Content-Type": "text/plain"}),
    "PATCH": Case("/work", "PATCH", '{"a": 1}', {"Content-Type": "application/json"}),
    "GET with a body": Case("/work", "GET", "a=1", FORM),
    "form without a type": Case("/work", "POST", "a=1&b=2"),
    "JSON without a type": Case("/work", "POST", '{"a": 1}', differs=("type of a body", "headers")),
    "POST without a body": Case("/work", "POST", differs=("no body", "headers")),
    "headers": Case("/work", headers={"Host": "shop.example", "Accept": "text/csv", "X-Name": "Jörg"}),
    "login": Case("http://ann:secret@HERE/private"),
    "wrong login": Case("http://ann:wrong@HERE/private", succeeds=False),
    "escaped login": Case("http://a%40b:p%3A%2F%25+@HERE/work"),
    "login without a password": Case("http://token@HERE/work"),
    "Cyrillic login": Case("http://ann:пароль@HERE/work"),
    "Latin login": Case("http://ann:s%C3%A9same@HERE/work", differs=("login with accents", "headers")),
    "login and header": Case("http://ann:secret@HERE/work", headers=LOGIN),
    "login, relative redirect": Case("http://ann:secret@HERE" + moved(307, "/private")),
    "login, absolute redirect": Case("http://ann:secret@HERE" + moved(307, "http://HERE/private")),
    "login, other host": Case("http://ann:secret@HERE" + moved(307, "http://THERE/private"), succeeds=False),
    "login in the redirect": Case(moved(307, "http://ann:secret@HERE/private")),
    "headers, same host": Case(moved(307, "/work"), headers=LOGIN),
    "headers, other host": Case(moved(307, "http://THERE/work"), headers=LOGIN | {"Host": "shop.example"}),
    "headers, https": Case("/to-https", headers=LOGIN),
    "headers, detour": Case(
        moved(307, "http://THERE" + moved(307, "http://HERE/work")),
        headers=LOGIN,
        differs=("login after a detour", "headers"),
    ),
    "missing slash": Case("/folder?a=1"),
    "POST, missing slash": Case("/folder", "POST", "a=1", FORM, differs=("POST after a 301", "methods")),
    "POST, https": Case("/to-https", "POST", "a=1", FORM, differs=("POST after a 301", "methods")),
    "POST, 301 to another host": Case(moved(301, "http://THERE/work"), "POST", "a=1", FORM, differs=OTHER_REDIRECT),
    "POST, 302": Case(moved(302, "/work"), "POST", "a=1", FORM, differs=OTHER_REDIRECT),
    "POST, 303": Case(moved(303, "/work"), "POST", "a=1", FORM, differs=OTHER_REDIRECT),
    "login page": Case(moved(302, "/login"), differs=OTHER_REDIRECT),
    "POST, 307": Case(moved(307, "/work"), "POST", "a=1", FORM),
    "POST, 308": Case(moved(308, "http://THERE/work"), "POST", "a=1", FORM),
    "PUT, 301": Case(moved(301, "/work"), "PUT", "a=1", FORM),
    "HEAD, 307": Case(moved(307, "/work"), "HEAD"),
    "signed redirect": Case(moved(307, "/a%7Eb?sig=c%2Fd%3A#top")),
    "relative redirect": Case("/a%2Fb/c" + moved(307, "../d e?f g")),
    "redirect without a scheme": Case(moved(307, "//THERE/a/../work")),
    "50 redirects": Case("/batch?left=50"),
    "51 redirects": Case("/batch?left=51", succeeds=False),
    "https": Case("https://SECURE/work"),
    "downgrade": Case("https://SECURE" + moved(307, "http://HERE/work"), differs=("from https to http", "verdict")),
    "redirect without a target": Case("/work?status=302", differs=("3xx that is not followed", "verdict")),
    "204": Case("/work?status=204"),
    "bytes after a 204": Case("http://APPLICATION/work?status=204&more=Notice"),
    "two lengths": Case("http://APPLICATION/work?lengths=2"),
    "404": Case("/work?status=404", succeeds=False),
    "503": Case("/work?status=503", succeeds=False),
    "large": Case("/work?parts=400&bytes=100000"),
    "large, buffered": Case("/buffered?parts=400&bytes=100000"),
    "large, compressed": Case("/packed?parts=400&bytes=100000"),
    "large redirect": Case(moved(307, "/work", "&parts=400&bytes=100000")),
    "slow": Case("/work?parts=5&pause=0.03"),
    "slow and large": Case("/work?parts=5&pause=0.03&bytes=600000"),
    "slow redirect": Case(moved(307, "/work", "&parts=5&pause=0.03")),
    "broken": Case("/broken", succeeds=False),
    "large and broken": Case("/broken?parts=30&bytes=100000", succeeds=False),
    "no answer": Case("/silence", succeeds=False),
    "no answer, without nginx": Case("http://APPLICATION/silence", succeeds=False),
}


class Site(NamedTuple):
    application: Application
    addresses: dict[str, str]
    folder: Path

    def url(self, text: str) -> str:
        text = f"http://HERE{text}" if text.startswith("/") else text
        return re.sub("|".join(self.addresses), lambda found: self.addresses[found[0]], text)

    async def take_arrivals(self) -> list[Arrival]:
        await until(lambda: all(each.is_finished is not None for each in self.application.arrivals))
        taken, self.application.arrivals = self.application.arrivals, []
        return taken


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    made, authority = tmp_path_factory.mktemp("site"), trustme.CA()
    authority.cert_pem.write_to_path(made / "ca.pem")
    authority.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(made / "site.pem")
    (made / "users").write_text("ann:{PLAIN}secret\n")
    return made


@pytest.fixture
async def site(folder: Path) -> AsyncIterator[Site]:
    application, (port, tls_port) = Application(), free_ports(2)
    async with serving(application.talk) as address:
        addresses = {"THERE": f"127.0.0.2:{port}", "HERE": f"127.0.0.1:{port}", "SECURE": f"127.0.0.1:{tls_port}"}
        with nginx(folder, {port: SITE.format(port=port, tls_port=tls_port, folder=folder, application=address)}):
            yield Site(application, addresses | {"APPLICATION": address}, folder)


def curl_options(case: Case, folder: Path) -> Iterator[str]:
    """Yield the options that a crontab would have. `-X` would also fix the method after a redirect."""
    (body := folder / "body").write_bytes(case.body.encode())
    for name, value in case.headers.items():
        yield from ("-H", f"{name}: {value}")
    if case.method == "HEAD":
        yield "-I"
    elif case.method == "PUT":
        yield from ("-T", str(body), "-H", "Expect:")
    elif case.body:
        yield from ("--data-binary", f"@{body}", *(() if case.method == "POST" else ("-X", case.method)))
    elif case.method != "GET":
        yield from ("-X", case.method)


def aspects(arrivals: list[Arrival], *, has_succeeded: bool) -> dict[str, Any]:
    """Return what has happened. A difference in one aspect may cause differences in the later ones."""
    own = tuple(map(str.lower, OWN_HEADERS))
    return {
        "verdict": has_succeeded,
        # `curl -f` hangs up at the status of a failure.
        "finished": [each.is_finished or not has_succeeded for each in arrivals],
        "targets": [each.target for each in arrivals],
        "methods": [each.method for each in arrivals],
        "bodies": [each.body for each in arrivals],
        "headers": [{k: v for k, v in each.headers.items() if not k.startswith(own)} for each in arrivals],
    }


@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
async def test_a_request_arrives_as_that_of_curl(node: Harness, site: Site, case: Case) -> None:
    url, ca = site.url(case.url), str(site.folder / "ca.pem")
    command = ["curl", "-q", "-gfsSL", "--noproxy", "*", "--cacert", ca, *curl_options(case, site.folder), url]
    curl = await asyncio.to_thread(subprocess.run, command, capture_output=True, check=False, timeout=30)
    of_curl = aspects(await site.take_arrivals(), has_succeeded=curl.returncode == 0)
    assert of_curl["verdict"] == case.succeeds, curl.stderr

    http = {"url": url, "method": case.method, "body": case.body, "headers": case.headers, "ca": ca}
    result = await node.run(task_of(http=http))
    of_job = aspects(await site.take_arrivals(), has_succeeded=result.outcome is AttemptState.SUCCEEDED)
    if case.differs is None:
        assert of_job == of_curl, result.reason
        if case.succeeds and case.method != "HEAD":
            assert result.output_tail[-100:] == curl.stdout[-100:].decode()
    else:
        row, aspect = case.differs
        assert row in DIFFERENCES
        assert next((name for name in of_job if of_job[name] != of_curl[name]), None) == aspect, result.reason


def test_each_difference_in_the_manual_is_seen_and_has_a_reason() -> None:
    assert DIFFERENCES.keys() == {"own headers", *(case.differs[0] for case in CASES.values() if case.differs)}
    assert all(why.endswith(".") for _, why in DIFFERENCES.values())
    assert all(f"`{name}" in DIFFERENCES["own headers"][0] for name in OWN_HEADERS)
