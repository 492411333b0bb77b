"""The client leaves out a field of a request only if the field has its default."""

from peercron.api.queues import ItemBody
from peercron.api.shared_state import IncrBody
from peercron.client.endpoints import arguments_of


def test_a_default_is_left_out():
    assert arguments_of(IncrBody(by=1)) == {"body": {}}


def test_a_flag_is_not_taken_for_the_number_that_it_equals():
    assert arguments_of(IncrBody(by=True))["body"]["by"] is True
    assert arguments_of(ItemBody(priority=False))["body"]["priority"] is False
