"""Only a lasting token that programs still need gets a warning, and only in its last week."""

import pytest

from peercron.access.expiring_tokens import DAY_MS, expires_soon, subjects_of
from peercron.core.model.tokens import Scope, Token


@pytest.mark.parametrize(
    ("life_days", "day", "warns"),
    [(90, 82, False), (90, 83, True), (90, 89, True), (90, 90, False), (0, 89, False), (8, 7, False), (0.5, 0, False)],
)
def test_the_warning_lasts_for_the_last_week_of_a_lasting_token(life_days, day, warns):
    assert expires_soon(Token("ci", (Scope.JOBS,), 0, int(life_days * DAY_MS)), day * DAY_MS) is warns


def test_a_worker_token_counts_only_if_an_application_uses_it():
    hosts, application = (Token("web", (Scope.WORKER,), 0, 90 * DAY_MS, "web", each) for each in ("", "shop"))
    assert [expires_soon(each, 89 * DAY_MS) for each in (hosts, application)] == [False, True]
    assert [subjects_of(each) for each in (hosts, application)] == [["web"], ["shop/web"]]
