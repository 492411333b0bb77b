"""The advice for the time limits of Celery."""

from __future__ import annotations

from peercron.jobs.class_keys import key_warnings
from peercron.jobs.foreign_keys import advice_for
from peercron.jobs.job_class import Job


def test_the_advice_for_a_soft_time_limit_names_where_to_clean_up():
    assert advice_for("soft_time_limit", 90).startswith('write timeout="90s", and clean up in `finally` instead of')


def test_both_time_limits_of_celery_get_one_timeout():
    kind = type("Task", (Job,), {"soft_time_limit": 2, "time_limit": 5, "abstract": True})
    soft, hard = key_warnings(kind)
    assert ('timeout="2s"' in soft, '"30s"' in soft) == (True, False)
    assert hard == 'time_limit has no effect: write kill_grace="3s", the time from soft_time_limit to it'
