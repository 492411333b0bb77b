"""The last report of a removed member has room for only some tails."""

import msgpack

from peercron.core.commands.runs import AttemptFinished
from peercron.core.model.runs import AttemptState
from peercron.execution.outputs.output import split_tail
from peercron.formats.wire.codec import from_plain
from peercron.node.membership.last_reports import DETAILED_MAX, LastReport, send_report


async def test_an_end_without_room_for_its_tail_does_not_seem_silent():
    sent = []

    async def ask(_, request):
        sent.extend(from_plain(LastReport, msgpack.unpackb(msgpack.packb(request["report"]), use_list=False)).ends)
        return {}

    tails = ["done"] * (DETAILED_MAX + 1) + [""]
    ends = tuple(AttemptFinished("1/1", 7, AttemptState.SUCCEEDED, 1, output_tail=tail) for tail in tails)
    await send_report(LastReport("id-a", 1, "", "", ends, ()), "c-1", ["a:7400"], ask)
    assert [split_tail(end.output_tail) for end in sent[-3:]] == [(0, "done"), (4, ""), (0, "")]
