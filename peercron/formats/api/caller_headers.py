"""Headers about the caller: the namespace that its names mean if they have none, and the expiry of its token."""

from typing import Final

#: Of a request with the value 1: `default` in the path stands for a namespace that the user has left out.
IMPLIED_HEADER: Final = "Peercron-Implied-Namespace"
#: Of a response: the caller's own namespace. Missing: it is `default`.
OWN_HEADER: Final = "Peercron-Own-Namespace"
#: Of a response: the instant at which the caller's access token expires. Only in the last week of a lasting token.
EXPIRES_HEADER: Final = "Peercron-Token-Expires"
#: The header of a request that the socket of a host may answer with fewer fields; see `http_api.requests.summaries`.
MINIMAL: Final = {"Prefer": "return=minimal"}
