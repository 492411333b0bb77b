"""Commands for webhooks and events, which start jobs."""

from __future__ import annotations

from peercron.core.commands.declaration import PARAMS, PLACE, Bound, Command, command
from peercron.core.limits import PAYLOAD_PART_BYTES_MAX
from peercron.core.model.incoming_payloads import Payload
from peercron.core.stored_format import since


@command("stage_payload", since=3, is_data=True, bounds={"data": Bound(PAYLOAD_PART_BYTES_MAX, "bytes")})
class StagePayload(Command):
    """Upload a part of a long payload. The last part comes with `CallHook`. The result is the id of the upload."""

    #: Id of the upload to continue. 0: begin a new upload.
    upload: int
    #: Number of the part, from 0. Uploading the newest part again changes nothing.
    part: int
    data: bytes


@command("hook", since=2, bounds=PARAMS)
class CallHook(Command):
    """Run a job with these params, because its webhook was called."""

    key: str
    params: tuple[tuple[str, str], ...] = ()
    #: The body of the call. If `upload` is set, this field holds only the body's last part. None: there is no body.
    payload: Payload | None = since(3, default=None)
    #: Id of the `StagePayload` upload that has the first parts of the body. 0: there was no upload.
    upload: int = since(3, default=0)


@command("event", since=2, bounds={**PLACE, **PARAMS})
class EmitEvent(Command):
    """Emit an event. It triggers the jobs that wait for an event of this name. Their runs get these params."""

    namespace: str
    name: str
    params: tuple[tuple[str, str], ...] = ()
