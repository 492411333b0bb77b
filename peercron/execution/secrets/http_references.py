"""Reads the secrets that the URL and the headers of an HTTP task refer to."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from urllib.parse import unquote

from yarl import URL

from peercron.core.model.task_kinds import HttpTask, Reference
from peercron.execution.http_calls.http_redirects import url_as_written
from peercron.system.host.references import NONE_STORED, Unresolved, resolve_reference
from peercron.system.redaction.masking import Mask

#: A server or an error may quote a part of a secret URL. A shorter part, such as "services", is taken for a word.
URL_PART_CHARS_MIN = 12


def has_secrets(task: HttpTask) -> bool:
    return bool(task.url_reference or task.header_references) or "@" in task.url


def with_secrets(
    task: HttpTask, environ: Mapping[str, str] = os.environ, stored: Mapping[str, str] = NONE_STORED
) -> tuple[HttpTask, Mask]:
    """Return the task with the values of its references, and the mask for its output. It reads files.

    The task keeps `header_references`, which say that these headers are private. Raises Unresolved.
    """
    url, secrets = task.url, []
    if (reference := task.url_reference) is not None:
        url = resolve_reference("http.url", reference, environ, stored)
        parts = [part for form in _parsed(url, reference) for part in _parts(form)]
        secrets += [url.removeprefix(reference.prefix), url, *parts] if reference.mask else []
    else:
        with suppress(ValueError):  # the call itself reports an invalid URL
            secrets.append(URL(url).password or "")
    private = {header.name.lower() for header in task.header_references}
    headers = [(name, value) for name, value in task.headers if name.lower() not in private]
    for header in task.header_references:
        name, reference = header.name, header.reference
        headers.append((name, value := resolve_reference(f"http.headers.{name}", reference, environ, stored)))
        secrets += [value.removeprefix(reference.prefix)] if reference.mask else []
    return replace(task, url=url, headers=tuple(headers)), Mask(secrets)


def _parsed(text: str, reference: Reference) -> set[URL]:
    """Return the URL as it is sent, and with the usual escapes, as a server may quote it."""
    try:
        sent, url = url_as_written(text), URL(text)
        if url.scheme in ("http", "https") and url.host and url.port and " " not in text:
            return {url, sent}
    except ValueError:  # its message would quote the secret
        pass
    raise Unresolved(f"http.url: {reference.source} {reference.value} must give a URL like https://host/path")


def _parts(url: URL) -> Iterator[str]:
    yield str(url)
    for part in (url.raw_path_qs, url.raw_path, *url.raw_parts, *url.query.values(), url.raw_user or ""):
        if len(part) >= URL_PART_CHARS_MIN:
            yield from (part, unquote(part))
