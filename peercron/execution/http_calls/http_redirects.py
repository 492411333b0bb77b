"""Decides what each request of an HTTP call sends: the first one, and those that follow its redirects."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Collection, Mapping
from contextlib import suppress
from typing import Final
from urllib.parse import quote, unquote, unquote_to_bytes, urlsplit

from multidict import CIMultiDict
from yarl import URL

from peercron.core.model.task_kinds import HttpTask
from peercron.execution.constants import HTTP_REDIRECTS_MAX
from peercron.first_use import lazy_pattern

REDIRECTS: Final = frozenset({301, 302, 303, 307, 308})
#: Headers that are removed when a redirect leads to another scheme, host or port.
_PRIVATE: Final = ("Authorization", "Cookie", "Proxy-Authorization", "Peercron-Token")
#: Headers that are removed with the body.
_OF_BODY: Final = ("Content-Type", "Content-Length", "Transfer-Encoding")
POST_BECAME_GET: Final = (
    "a 301 to another host turned the POST into a GET without its body, so the work may be undone; "
    "write the new address in http.url"
)
BROKEN_REDIRECT: Final = "the body of a redirect broke off, so the work may be undone; look at the server's log"


class RedirectChain:
    """The current request of a call. Raises ValueError if the URL of the task is invalid."""

    def __init__(self, task: HttpTask, run_headers: Mapping[str, str]) -> None:
        self.method, self.body = task.method.upper(), task.body
        self.headers = CIMultiDict(task.headers)
        self.headers.update(run_headers)
        self.url = self._without_login(url_as_written(task.url), replaces="Authorization" not in self.headers)
        #: What a redirect has done to the work of the call. Empty: nothing.
        self.note = ""
        self._private = (*_PRIVATE, *(header.name for header in task.header_references))
        self._hidden = self.url.parts if task.url_reference and task.url_reference.mask else ()
        self._earlier: list[URL] = []

    def end(self) -> str:
        """Return where the redirects have led, without credentials. Empty: there was no redirect."""
        return shown_url(self.url, self._hidden) if self._earlier else ""

    def follow(self, status: int, location: str) -> None:
        """Make the target of a redirect the current request. Raises ValueError if it must not be followed."""
        target = url_as_written(location, self.url)
        if target.scheme not in (self.url.scheme, "https"):
            raise ValueError(f"a redirect from {self.url.scheme} to {target.scheme or 'no scheme'} is not followed")
        if not target.raw_host:
            raise ValueError("a redirect without a host is not followed")
        if len(self._earlier) >= HTTP_REDIRECTS_MAX:
            raise ValueError(f"more than {HTTP_REDIRECTS_MAX} redirects")
        self._earlier.append(self.url)
        if self._becomes_get(status, target):
            if status == 301 and not self._is_within_host(target):
                self.note = POST_BECAME_GET
            self.method, self.body = "GET", b""
            self._remove(*_OF_BODY)
        if not self._is_within_host(target):
            self._remove("Host")
        if (target.scheme, target.raw_host, target.port) != (self.url.scheme, self.url.raw_host, self.url.port):
            self._remove(*self._private)
        self.url = self._without_login(target, replaces=True)

    def _becomes_get(self, status: int, target: URL) -> bool:
        if status == 301 and self.method == "POST":
            # A redirect to a URL that this call has already requested is no move: the server points to the result of
            # the POST. A second POST would repeat the work.
            return not self._is_within_host(target) or target.with_user(None) in self._earlier
        return (status == 303 and self.method != "HEAD") or (status == 302 and self.method == "POST")

    def _is_within_host(self, target: URL) -> bool:
        """Return whether the target has the host of the current URL, or that of the job's own Host header."""
        named = self.headers.get("Host", "").lower().partition(":")[0]
        return target.raw_host in (self.url.raw_host, named)

    def _remove(self, *names: str) -> None:
        for name in names:
            self.headers.popall(name, None)

    def _without_login(self, url: URL, *, replaces: bool) -> URL:
        """Move the login of a URL into a header, which stays for redirects to the same server."""
        if url.raw_user is None and url.raw_password is None:
            return url
        login = unquote_to_bytes(f"{url.raw_user or ''}:{url.raw_password or ''}")
        with suppress(UnicodeError):  # jobs rely on Latin-1; other logins stay in UTF-8
            login = login.decode().encode("latin-1")
        if replaces:
            self.headers["Authorization"] = f"Basic {b64encode(login).decode()}"
        return url.with_user(None)


# The URLs of HTTP calls: as they are sent, and as a reason shows them.
#
# yarl would rewrite escapes, such as %2F in a query to "/", and so break the signature of a signed URL.

#: The characters that RFC 3986 allows in a path and in a query, besides letters, digits and "-._~".
_ALLOWED: Final = "%/?:@!$&'()*+,;="
_LONE_PERCENT: Final = lazy_pattern(r"%(?![0-9A-Fa-f]{2})")
_LOGIN_ALONE: Final = lazy_pattern(r"[^/?#]*//[^/?#]*@(?:[/?#]|$)")


def url_as_written(text: str, base: URL | None = None) -> URL:
    """Return the URL to send. Its escapes stay, and characters that no URL may have are escaped. Raises ValueError.

    `base`: the URL whose response has `text` as its Location.

    >>> str(url_as_written("http://shop/a/../%7eb|ä?sig=x%2Fy&p=5%#top"))
    'http://shop/%7eb%7C%C3%A4?sig=x%2Fy&p=5%25'
    >>> str(url_as_written("../c?d e", url_as_written("http://shop/a%2Fb/b/?old")))
    'http://shop/a%2Fb/c?d+e'
    """
    try:
        parts, given = urlsplit(text), URL(text)
    except (IndexError, ValueError) as error:  # for "http://[::1]@", the error depends on the version of Python
        if isinstance(error, ValueError) and not _LOGIN_ALONE.match(text):
            raise
        raise ValueError("a URL has a login, but no host") from None
    is_unchanged = given.raw_host and (given.raw_path, given.raw_query_string) == (parts.path, parts.query)
    if is_unchanged and base is None and "#" not in text:
        return given
    path, query = _escaped(parts.path), _escaped(parts.query.replace(" ", "+"))
    if given.raw_host:
        server = given if given.scheme or base is None else given.with_scheme(base.scheme)
    elif base is None or given.scheme not in ("", base.scheme):
        return given  # the caller refuses it
    else:
        server = base
        if not path:
            path, query = base.raw_path, query or base.raw_query_string
        elif not path.startswith("/"):
            path = f"{base.raw_path.rpartition('/')[0]}/{path}"
    return server.join(URL.build(path=path or "/", query_string=query, encoded=True))  # this resolves "." and ".."


def _escaped(part: str) -> str:
    return quote(_LONE_PERCENT.sub("%25", part), safe=_ALLOWED, errors="surrogateescape")


def shown_url(url: URL, hidden: Collection[str] = ()) -> str:
    """Return a URL without what may be a credential: its login, query, path parameters and the `hidden` segments.

    >>> shown_url(URL("https://ann:pw@shop/k3y/login;jsessionid=1?token=2"), {"k3y"})
    'https://shop/***/login'
    """
    segments = url.raw_path.partition(";")[0].split("/")
    return str(url.origin()) + "/".join("***" if each and unquote(each) in hidden else each for each in segments)
