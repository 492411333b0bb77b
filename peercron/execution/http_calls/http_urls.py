"""The URLs of HTTP calls: as they are sent, and as a reason shows them.

yarl would rewrite escapes, such as %2F in a query to "/", and so break the signature of a signed URL.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final
from urllib.parse import quote, unquote, urlsplit

from yarl import URL

from peercron.first_use import lazy_pattern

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
