"""Commands for webhooks and events, which start jobs."""

from __future__ import annotations

from dataclasses import dataclass

from peercron.core.model.incoming_payloads import Payload


@dataclass(frozen=True, slots=True)
class StagePayload:
    """Upload a part of a long payload. The last part comes with `CallHook`. The result is the id of the upload."""

    #: Id of the upload to continue. 0: begin a new upload.
    upload: int
    #: Number of the part, from 0. Uploading the newest part again changes nothing.
    part: int
    data: bytes


@dataclass(frozen=True, slots=True)
class CallHook:
    """Run a job with these params, because its webhook was called."""

    key: str
    params: tuple[tuple[str, str], ...] = ()
    #: The body of the call. If `upload` is set, this field holds only the body's last part. None: there is no body.
    payload: Payload | None = None
    #: Id of the `StagePayload` upload that has the first parts of the body. 0: there was no upload.
    upload: int = 0


@dataclass(frozen=True, slots=True)
class EmitEvent:
    """Emit an event. It triggers the jobs that wait for an event of this name. Their runs get these params."""

    namespace: str
    name: str
    params: tuple[tuple[str, str], ...] = ()
