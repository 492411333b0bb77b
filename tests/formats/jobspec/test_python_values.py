"""A value tells whether an attribute of a job class is meant as a key."""

from datetime import date, timedelta
from http import HTTPStatus

import pytest

from peercron.formats.jobspec import python_values as values

#: A test, the values that mean the key, and those that an older class may have for another purpose.
CASES = [
    (values.is_text, ["", "a"], [b"a", 1]),
    (values.is_boolean, [True, False], [0, "no"]),
    (values.is_integer, [-1, HTTPStatus.OK], [True, 1.0, "1"]),
    (values.is_plain_integer, [4], [True, HTTPStatus.OK]),
    (values.is_seconds, [1, 0.5, 0, 30 * 86400], [True, "1", 30 * 86400 + 1, -1, float("nan")]),
    (values.is_duration, ["1m", timedelta(1)], [60]),
    (values.is_text_or_list, ["a", ["a"], ("a",)], [{"a"}, {"a": 1}]),
    (values.is_set, [{"a"}, frozenset()], [["a"]]),
    (values.is_one_of("kill", "keep"), ["keep"], ["other", ["keep"]]),
    (values.is_table_with("start", "end"), [{"end": 1, "other": 2}], [{"other": 2}, {}, ["end"]]),
    (values.is_table_of_tables, [{}, {"day": {}}], [{"day": "mon"}, []]),
    (values.is_reference, [{"file": "/a"}, {"secret": "a", "mask": False}], ["/a", {"url": "a", "secret": "b"}]),
    (values.is_absolute_path, ["/srv/.env"], [".env", 1]),
    (values.is_url_or_reference, ["https://a", {"env": "A"}], ["host", {"url": "a"}, 5]),
    (values.has_year, ["2027-01-01", date(2027, 1, 1)], ["08:00", 2027]),
    (values.is_count_or_share, [3, "5%"], ["5", 0.5, True]),
    (values.is_flow, ["forbid", {"within": "4h"}], ["billing", {"steps": 3}, []]),
    (values.names_channels, ["ops", ["ops"], {"to": "ops"}], [True]),
    (values.names_signals, [[], ["start", "fail"]], ["start", ["end"]]),
    (values.names_groups, ["web", ["web", "db"]], [4, "4", [4]]),
]


@pytest.mark.parametrize(("fits", "meant", "others"), CASES)
def test_only_values_in_the_form_of_the_key_mean_it(fits, meant, others):
    assert [value for value in meant + others if fits(value)] == meant
