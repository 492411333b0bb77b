"""What a command asks for when it creates a run."""

from __future__ import annotations

from peercron.core.model.params import Params
from peercron.core.model.repairs import Repair
from peercron.core.struct_rows import as_struct


@as_struct
class RunRequest:
    """The argument of `runs.admit` and `runs.enqueue`. It is not stored. `model.runs.Run` explains the first fields."""

    run_id: str
    slot_ms: int
    manual: bool = False
    cause: str = ""
    member: str = ""
    earlier: tuple[tuple[str, bool], ...] = ()
    #: These override the params of the job.
    params: Params = ()
    #: The defaults of the flow's first job. Those of the job override them.
    inherited: Params | None = None
    #: Id of the existing flow to which the run belongs, or `model.flows.ALONE`. Empty: there is none.
    flow: str = ""
    #: A run without `flow` begins a new flow if its job needs one. False: it stays outside all flows.
    may_begin_flow: bool = True
    #: How many flows of the job may run at the same time, if the run begins one. 0: the job's `flow.overlap` decides.
    flows_at_once: int = 0
    #: Makes the run and its flow a repair. A step of a flow that is a repair already needs none.
    repair: Repair | None = None
    #: Run even if the slot has succeeded. `require` asks for this, and so does a forced step before this one.
    is_rerun: bool = False
    #: As in `Run`. None: a repair keeps them, unless a request has asked to repeat a success.
    keeps_successes: bool | None = None
    #: True: a later slot makes up for this one, so the default `overlap` skips it.
    has_later_slot: bool = False
    #: True: if the job or the cluster is paused, the run waits for the end of the pause.
    waits_in_pause: bool = False
    #: Why the run fails at once. Empty: it does not.
    failure: str = ""

    @property
    def is_first_step(self) -> bool:
        """Whether the run begins a flow, provided that its job needs one."""
        return self.may_begin_flow and not self.flow
