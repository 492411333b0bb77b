"""Relays: a member sends a message for another one that cannot."""

from typing import Any, Final, NotRequired, TypedDict

from peercron.core.model.tokens import Scope
from peercron.formats.api.endpoint import ANYTHING, Access, Content, Endpoint, NoQuery
from peercron.formats.service_steps import ServiceStepView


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
    steps: what the outcome asks of a service of systemd; missing before release 0.7.0
    """

    outcome: dict[str, Any]
    steps: NotRequired[list[ServiceStepView]]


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
