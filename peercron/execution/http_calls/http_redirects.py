"""Decides what each request of an HTTP call sends: the first one, and those that follow its redirects."""

from __future__ import annotations

import json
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


class NotFollowed(Exception):
    """A redirect ends its call. A retry would meet the same redirect, and may repeat the work."""

    def __init__(self, status: int, target: str, why: str) -> None:
        super().__init__(why)
        self.status, self.target, self.why = status, target, why


class RedirectChain:
    """The current request of a call. Raises ValueError if the URL of the task is invalid."""

    def __init__(self, task: HttpTask, run_headers: Mapping[str, str]) -> None:
        self.method, self.body = task.method.upper(), task.body
        self.headers = CIMultiDict(task.headers)
        self.headers.update(run_headers)
        if self.body and "Content-Type" not in self.headers:
            self.headers["Content-Type"] = _media_type(self.body)
        self.url = self._without_login(url_as_written(task.url), replaces="Authorization" not in self.headers)
        self._private = (*_PRIVATE, *(header.name for header in task.header_references))
        self._hidden = self.url.parts if task.url_reference and task.url_reference.mask else ()
        self._earlier: list[URL] = []

    def end(self) -> str:
        """Return where the redirects have led, without credentials. Empty: there was no redirect."""
        return shown_url(self.url, self._hidden) if self._earlier else ""

    def follow(self, status: int, location: str) -> None:
        """Make the target of a redirect the current request. Raises NotFollowed, or ValueError if it is no URL."""
        target = url_as_written(location, self.url)
        if why := self._obstacle(status, target):
            raise NotFollowed(status, shown_url(target, self._hidden) if target.raw_host else "no host", why)
        self._earlier.append(self.url)
        if not self._is_within_host(target):
            self._remove("Host")
        if (target.scheme, target.raw_host, target.port) != (self.url.scheme, self.url.raw_host, self.url.port):
            self._remove(*self._private)
        self.url = self._without_login(target, replaces=True)

    def _obstacle(self, status: int, target: URL) -> str:
        """Return why a redirect is not followed, or "" if it only moves the request to another address."""
        if target.scheme not in (self.url.scheme, "https"):
            return f"it leads from {self.url.scheme} to {target.scheme or 'no scheme'}"
        if not target.raw_host:
            return "its address is incomplete"
        if len(self._earlier) >= HTTP_REDIRECTS_MAX:
            return f"there were more than {HTTP_REDIRECTS_MAX} redirects"
        # A 301 to a URL that this call has requested is no move: the server points to the result of the request.
        is_moved = self._is_within_host(target) and target.with_user(None) not in (*self._earlier, self.url)
        if status in (307, 308) or (status == 301 and is_moved):
            return ""
        return (
            "it may be a login page; write the final address in http.url, "
            f"or, if the work is done, add {status} to http.expect.status"
        )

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


def _media_type(body: bytes) -> str:
    """Return the type of a body that has none. Servers ignore a body of an unknown type, and still answer with 200."""
    try:
        json.loads(body.decode())
    except (ValueError, RecursionError):
        return "application/x-www-form-urlencoded"
    return "application/json"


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
