"""A command is declared once. A declaration that is incomplete, or that a node never loads, fails here."""

import subprocess
import sys
from pathlib import Path

import pytest

import peercron
from peercron.core.apply.declaration import APPLY, applies
from peercron.core.commands.declaration import COMMANDS, Command, command
from peercron.core.commands.shared_state import PutKey

SOURCE = Path(peercron.__file__).parent


def in_new_process(program):
    """Run the program. In this process, other tests may have imported a module that a node does not import."""
    return subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=120, check=False)


def declarations(decorator):
    return sum(path.read_text().count(f"\n@{decorator}(") for path in SOURCE.rglob("*.py"))


@pytest.mark.processes
def test_the_two_packages_load_every_command_and_every_function():
    found = in_new_process(
        "from peercron.core.commands import COMMANDS; print(len(COMMANDS));"
        "from peercron.core.apply import APPLY; print(len(APPLY))"
    )
    assert found.stdout.split() == [str(declarations("command")), str(declarations("applies"))], (
        f"import each module in the __init__.py of core/commands or core/apply\n{found.stderr}"
    )


@pytest.mark.processes
def test_a_node_does_not_start_if_a_command_has_no_function():
    found = in_new_process(
        "from peercron.core.commands.declaration import Command, command\n"
        "@command('forgotten', since=1)\n"
        "class Forgotten(Command): pass\n"
        "import peercron.core.apply"
    )
    assert "no function applies {<class '__main__.Forgotten'>}" in found.stderr


def test_every_subclass_of_command_is_declared():
    written = {kind.__name__ for kind in Command.__subclasses__() if kind.__module__.startswith("peercron.")}
    assert written == {kind.__name__ for kind in COMMANDS}


def test_a_tag_cannot_be_used_twice():
    with pytest.raises(AssertionError, match="another row has the tag 'put'"):
        command("put", since=1)(type("Other", (Command,), {}))


def test_a_command_cannot_have_two_functions():
    with pytest.raises(AssertionError, match="PutKey has two functions"):
        applies(PutKey)(APPLY[PutKey])


def test_commands_are_frozen_and_have_no_dict():
    put = PutKey("default", "k", b"")
    assert not hasattr(put, "__dict__")
    with pytest.raises(AttributeError):
        put.key = "other"
