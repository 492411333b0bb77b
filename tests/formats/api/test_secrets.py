"""The request that stores a secret."""

from peercron.formats.api.secrets import SecretBody, _is_value


def test_a_traceback_with_variables_does_not_show_the_value():
    assert "hunter2" not in repr(SecretBody("hunter2"))


def test_the_size_of_a_value_is_counted_in_bytes():
    assert [_is_value("ü" * n) for n in (0, 32_768, 32_769)] == [False, True, False]
