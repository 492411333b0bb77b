"""The client leaves out a field of a request only if the field has its default."""

from peercron.client.endpoints import arguments_of
from peercron.formats.api.queues import ItemBody
from peercron.formats.api.shared_state import IncrBody


def test_a_default_is_left_out():
    assert arguments_of(IncrBody(by=1)) == {"body": {}}


def test_a_flag_is_not_taken_for_the_number_that_it_equals():
    assert arguments_of(IncrBody(by=True))["body"]["by"] is True
    assert arguments_of(ItemBody(priority=False))["body"]["priority"] is False
