"""A reader is told of the lost entries that it could have read, and of no others."""

from __future__ import annotations

from peercron.access.rights import ALL_RIGHTS
from peercron.access.sight import Sight
from peercron.access.visible_events import lost_data_changes
from peercron.core.commands.namespaces import PurgeNamespace
from peercron.core.model.event_log import AuditLog
from tests.core.builders import done
from tests.core.two_teams import SHOP, two_teams


def test_a_team_learns_of_no_loss_of_another_team_or_of_an_earlier_one():
    state, log = two_teams(), AuditLog(1)
    log.data_changes.floor_ms = 10
    log.data_changes.lost = {"shop": ((2, 1), 20), "bank": ((3, 1), 30), "": ((4, 1), 40)}

    def times(rights, *names):
        return [at_ms for _, at_ms, _ in lost_data_changes(Sight(state, rights), log, names)]

    assert (times(SHOP), times(ALL_RIGHTS), times(ALL_RIGHTS, "bank/k")) == ([10, 20], [10, 20, 30, 40], [10, 30, 40])
    done(state, PurgeNamespace("shop"))
    assert times(SHOP) == [10]
