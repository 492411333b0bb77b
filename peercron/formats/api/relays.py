"""Relays: a member sends a message for another one that cannot."""

from typing import Any, Final, TypedDict

from peercron.core.model.tokens import Scope
from peercron.formats.api.endpoint import ANYTHING, Access, Content, Endpoint, NoQuery


class Means(TypedDict):
    """The settings with which a member can send.

    smtp: true if it has --smtp
    beat: true if it has --beat
    """

    smtp: bool
    beat: bool


class Relayed(TypedDict):
    """The result of one try to send for another member.

    outcome: only for members; its form may change between releases
    """

    outcome: dict[str, Any]


MEANS: Final = Endpoint[NoQuery, Means]("readRelay", "GET", "/v1/relay", Scope.ADMIN, Access.CLUSTER)
RELAY: Final = Endpoint[NoQuery, Relayed](
    "relay",
    "POST",
    "/v1/relay",
    Scope.ADMIN,
    Access.CLUSTER,
    body=Content(kinds={"application/octet-stream": ANYTHING}),
    extra_errors=(413,),
)
