"""A text that carries steps is a subclass of str, which msgspec refuses by default."""

import pytest

from peercron.http_api.responses.response import json_response
from peercron.system.service_steps import RESTART, advised


def test_any_field_of_an_answer_may_have_an_advice():
    assert json_response({"why": [advised("restart it", RESTART)]}).body == b'{"why":["restart it"]}'


def test_no_other_object_becomes_a_text():
    with pytest.raises(TypeError, match="object"):
        json_response({"why": object()})
