"""Items that wait can be cancelled and rescheduled, and the ids of calls are not repeated."""

from peercron.core.apply import apply
from peercron.core.command_result import Refused
from peercron.core.commands.message_queues import CancelItem, PutItem, ReceiveItems, RescheduleItem
from peercron.core.queries.queues.item_runs import queue_index
from tests.core.builders import NOW, cluster, done

Q = ("default", "q")


def test_a_cancelled_item_frees_its_key_and_a_received_one_stays():
    state, put = cluster("a"), PutItem(*Q, b"1", key="k", marks_duplicate=True)
    first = done(state, put).value
    assert done(state, put).value == -first
    assert done(state, CancelItem(*Q, key="k")).value == first
    second = done(state, put).value
    done(state, ReceiveItems(*Q))
    assert [done(state, kind(*Q, second)).value for kind in (CancelItem, RescheduleItem)] == [None, None]
    assert (list(state.items["default/q"]), list(state.call_results)) == ([second], [first])
    assert type(state.call_results[first].reason) is str, "a snapshot takes no subclass"


def test_an_item_is_moved_back_and_forth_unless_it_is_in_a_group():
    state = cluster("a")
    id_, grouped = done(state, PutItem(*Q, b"1")).value, done(state, PutItem(*Q, b"1", group="g")).value
    for delay_ms in (5_000, 9_000, 5_000, 0, 0, 5_000):
        done(state, RescheduleItem(*Q, id_, delay_ms=delay_ms))
        index = queue_index(state, "default/q")
        assert (index.ready, index.delayed) == ((1, 1) if delay_ms else (2, 0))
    for command in (RescheduleItem(*Q, grouped), RescheduleItem(*Q, id_, delay_ms=-1), CancelItem(*Q, key="k" * 9_999)):
        assert isinstance(apply(state, command, NOW), Refused)


def test_a_later_cluster_repeats_no_lasting_id():
    old, new, put = cluster("a"), cluster("a"), PutItem(*Q, b"1", has_lasting_id=True)
    assert max(apply(old, put, NOW).value for _ in range(9)) < apply(new, put, NOW + 1_000).value
