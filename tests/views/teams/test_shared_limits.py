"""Each limit that namespaces share knows who uses it."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from peercron.access.rights import ALL_RIGHTS, rights_from
from peercron.core import apply
from peercron.core.commands.alerts import SilenceAlerts
from peercron.core.commands.application_jobs import OpenScheduler
from peercron.core.commands.calendars import SetCalendar
from peercron.core.commands.leases import OpenClient
from peercron.core.commands.message_queues import PutItem
from peercron.core.commands.pools import SetPool
from peercron.core.commands.shared_state import PutKey
from peercron.core.model.tokens import Scope
from peercron.core.model.triggers import EventTrigger
from peercron.core.reasons import coded, words
from peercron.views.teams import shared_limits
from peercron.views.teams.shared_limits import (
    LIMITS,
    Usage,
    findings_on_limits,
    limit_of,
    refusal_at_limit,
    refusal_of_worker,
)
from tests.core.builders import done
from tests.core.two_teams import define, start, two_teams

#: Limits of one request, one object or one member, and those that only an administrator reaches.
NOT_SHARED = """
    too_many_results too_many_channels checkpoint_too_large backfill_limit backfill_slots_max number_range apply_max
    flow_retry_busy too_many_reports too_many_waiters_of_lock too_many_members payload_too_large value_too_large
    counter_overflow too_many_tokens too_many_personal_tokens staged_files_max
"""
SILENCES = coded("too_many_silences", 100)


@pytest.fixture
def state():
    return two_teams()


def test_each_limit_of_apply_is_shared_or_known_not_to_be():
    source = "".join(path.read_text() for path in Path(apply.__file__).parent.rglob("*.py"))
    codes = set(re.findall(r'Refusal\.LIMIT, "(\w+)"', source))
    assert codes - {*NOT_SHARED.split(), "too_many_resources"} == LIMITS.keys() - {"too_many_checked_jobs"}


def test_the_usage_of_a_team_is_counted_for_its_namespace(state):
    for name in ("holds", "waits"):
        start(state, f"shop/{name}", lock="shop/lock")
    for command in (
        SilenceAlerts("shop/*", 5),
        SetPool("shop.db", 1),
        SetCalendar("shop.days", ("sat",)),
        PutKey("shop", "k", b"1"),
        PutItem("shop", "mail", b"123"),
        OpenClient("app", 5_000, "shop"),
        OpenScheduler("shop", "host:1", 5_000),
    ):
        done(state, command)
    usages = {code: limit.usage(state) for code, limit in LIMITS.items()}
    unused = {code for code, usage in usages.items() if not usage["shop"]}
    assert unused == {"too_many_checked_jobs", "secrets_full", "too_many_payload_bytes"}
    assert {code for code, usage in usages.items() if usage["bank"]} == {"too_many_workers"}
    assert [code for code, each in LIMITS.items() if each.total and each.total(state) != usages[code].total()] == []


def test_the_bytes_of_many_items_are_estimated(state, monkeypatch):
    monkeypatch.setattr(shared_limits, "ITEMS_MEASURED", 2)
    for namespace in ["shop"] * 9 + ["bank"]:
        done(state, PutItem(namespace, "mail", b"123"))
    assert LIMITS["too_many_item_bytes"].usage(state) == {"shop": 27, "bank": 3}


def test_a_reason_leads_to_its_limit(state):
    define(state, "bank/a", trigger=EventTrigger("shop", "sold"))
    assert limit_of(coded("too_many_listeners", 256, "event shop/sold")).usage(state) == {"bank": 1}
    assert limit_of(coded("too_many_resources", "pool", 1_001, 1_000)) is LIMITS["too_many_pools"]
    assert [limit_of(each) for each in ("", "text", coded("too_many_resources", "channel", 2, 1))] == [None] * 3


@pytest.mark.parametrize(
    ("everywhere", "usage", "has_advice", "blames_others", "shows_users"),
    [
        ([], {"shop": 97}, False, True, False),
        ([], {"shop": 97, "bank": 3}, True, True, False),
        ([], {"bank": 100}, True, False, False),
        ([], {"": 97}, False, True, False),
        ([Scope.READ], {"shop": 97}, False, True, True),
        ([Scope.ADMIN], {"shop": 97, "": 3}, True, False, True),
    ],
)
def test_a_refusal_fits_its_caller(everywhere, usage, has_advice, blames_others, shows_users):
    rights = rights_from(everywhere, [(Scope.RUN, "bank")])
    text = refusal_at_limit(SILENCES, limit_of(SILENCES), Usage(usage), rights)
    assert ("--for 0s" in text, "others use it" in text) == (has_advice, blames_others)
    assert ("shop" in text, "97" in text) == (shows_users, shows_users)


def test_a_cluster_without_teams_keeps_the_plain_sentence():
    assert refusal_at_limit(SILENCES, limit_of(SILENCES), Usage({"default": 9, "": 1}), ALL_RIGHTS) == words(SILENCES)


def test_the_worker_of_a_team_is_told_that_others_use_the_limit(state):
    reason = coded("too_many_workers", 2)
    text = refusal_of_worker(state, reason, "bank-web")
    assert ("others use it" in text, "shop" in text, refusal_of_worker(state, reason, "other")) == (True, False, reason)


def test_doctor_warns_of_a_limit_that_is_almost_used_up(state):
    for n in range(90):
        assert not any(findings_on_limits(state))
        done(state, SilenceAlerts(f"{'shop' if n else 'bank'}/{n}", 1 << 40))
    (finding,) = filter(None, findings_on_limits(state))
    assert (finding.severity, finding.what.endswith("shop (89), bank (1)")) == ("note", True)
    for n in range(90, 100):
        done(state, SilenceAlerts(f"shop/{n}", 1 << 40))
    assert [each.severity for each in filter(None, findings_on_limits(state))] == ["warning"]
