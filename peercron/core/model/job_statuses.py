"""The status of a job in a job file: the facts besides its definition that an export must not lose."""

from __future__ import annotations

from peercron.core.stored_format import since
from peercron.core.struct_rows import as_struct


@as_struct
class Pause:
    """The end and the note of a pause."""

    #: The last instant of the pause. 0: not given.
    end_ms: int = 0
    #: Empty: not given.
    note: str = ""
    #: True: the scheduler of an application has paused its job, and may resume it.
    by_application: bool = False


@as_struct
class JobStatus:
    #: None: the file says at most whether the job is paused.
    pause: Pause | None = None
    #: True: the only slot of the job has had its turn. A new job does not run it late.
    is_done: bool = False
    #: True: the pause did not come from a file, so a later file does not end it.
    is_paused_by_hand: bool = since(6, default=False)
