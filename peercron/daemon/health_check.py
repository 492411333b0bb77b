"""The health check of the container image: `python -m peercron.daemon.health_check /livez`.

It asks the node in this container, and exits with 0 if the answer has status 200, and otherwise with 1.
"""

from __future__ import annotations

import os
import ssl
import sys
from collections.abc import Mapping
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import Final

from peercron.system.config.fields import gather
from peercron.system.net.address import is_unspecified, join_address, split_address

TIMEOUT_S: Final = 2.0
#: The container engine stores the output of each check, so only the start of an answer is printed.
ANSWER_BYTES_MAX: Final = 1_024


def check(path: str, environ: Mapping[str, str]) -> str:
    """Return why the node is not healthy, or "" if it is. `environ` has the settings of the node."""
    values, _ = gather({}, environ)
    try:
        host, port = split_address(values["http"].value or "127.0.0.1:8400")
    except ValueError as error:
        return f"{values['http'].label}: {error}"
    if is_unspecified(host):
        host = "::1" if ":" in host else "127.0.0.1"
    # The node's flags and its cluster also decide about TLS, so this process tries the other protocol, too.
    failures = []
    uses_tls = values["tls_cert"].value or values["tls"].value != "off"
    for scheme in ("https", "http") if uses_tls else ("http", "https"):
        url = f"{scheme}://{join_address(host, port)}{path}"
        try:
            with closing(_connection(scheme, host, port)) as connection:
                connection.request("GET", path)
                with connection.getresponse() as response:
                    text = response.read(ANSWER_BYTES_MAX).decode(errors="replace").strip()
        except TimeoutError:
            return f"{url}: no answer within {TIMEOUT_S:g} s"
        except (OSError, HTTPException) as error:
            failures.append(f"{url}: {error}")
            continue
        if response.status == HTTPStatus.OK:
            return ""
        failures.append(f"{url}: status {response.status}: {text}")
        if response.status != HTTPStatus.BAD_REQUEST:  # the answer of a node with TLS to a request without it
            break
    return "; ".join(failures)


def _connection(scheme: str, host: str, port: int) -> HTTPConnection:
    """Return a direct connection. Unlike urllib, http.client ignores HTTP_PROXY and HTTPS_PROXY."""
    if scheme == "http":
        return HTTPConnection(host, port, timeout=TIMEOUT_S)
    # The certificate need not name loopback, and the check sends nothing secret. So it accepts any certificate.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return HTTPSConnection(host, port, timeout=TIMEOUT_S, context=context)


if __name__ == "__main__":
    sys.exit(check(sys.argv[1] if sys.argv[1:] else "/livez", os.environ) or 0)
