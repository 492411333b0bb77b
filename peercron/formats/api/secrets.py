"""Stored secrets: values that the cluster keeps, encrypted, for the jobs of a namespace. No route returns a value."""

import re
from typing import Annotated, Final, TypedDict

from msgspec import Meta

from peercron.core.limits import SECRET_VALUE_BYTES_MAX
from peercron.core.model.tokens import Scope
from peercron.formats.api.endpoint import Access, Endpoint, NoQuery, Reads
from peercron.formats.api.field_types import Count, Instant, JsonObject, must_be

_VALUE_FORM: Final = f"text of 1 to {SECRET_VALUE_BYTES_MAX} bytes in UTF-8, without a NUL character"


def _is_value(given: object) -> bool:
    if not isinstance(given, str) or not given.rstrip("\r\n") or re.search("[\0\ud800-\udfff]", given):
        return False
    return len(given.encode()) <= SECRET_VALUE_BYTES_MAX


class SecretBody(JsonObject):
    """The value of a secret.

    value: jobs get it without the line ends after it
    """

    value: Annotated[str, Meta(min_length=1, max_length=SECRET_VALUE_BYTES_MAX), must_be(_VALUE_FORM, _is_value)]

    def __repr__(self) -> str:
        return "SecretBody(***)"


class Secret(TypedDict):
    """A stored secret, without its value.

    updated_at: when its value was last set
    jobs: number of the jobs that use it
    key_id: names the secret of the cluster with which it is encrypted
    readable: false if the answering node lacks that secret
    """

    namespace: str
    name: str
    created_at: Instant
    updated_at: Instant
    jobs: Count
    key_id: str
    readable: bool


class SecretList(TypedDict):
    """Stored secrets in order of namespace and name."""

    secrets: list[Secret]


class SavedSecret(TypedDict):
    """A secret that was set.

    created: false if it had a value before
    """

    namespace: str
    name: str
    created: bool


class SecretDeleted(TypedDict):
    """The secret that was deleted, as namespace/name."""

    deleted: str


_ONE: Final = "/v1/secrets/{namespace}/{name}"
LIST: Final = Endpoint[NoQuery, SecretList](
    "listSecrets", "GET", "/v1/secrets", Scope.READ, Access.LIST, reads=Reads.ONCE
)
PUT: Final = Endpoint[SecretBody, SavedSecret]("putSecret", "PUT", _ONE, Scope.JOBS, Access.PATH)
DELETE: Final = Endpoint[NoQuery, SecretDeleted]("deleteSecret", "DELETE", _ONE, Scope.JOBS, Access.PATH)
