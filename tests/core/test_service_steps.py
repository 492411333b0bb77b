"""A text keeps the steps that were stated with it, and the code states them wherever it gives such an advice."""

from __future__ import annotations

import ast
import copy
import re
from collections.abc import Iterator
from pathlib import Path

import peercron
from peercron.core.service_steps import RESTART, SEE_LOG, ServiceStep, advised, steps_in_views, steps_of
from peercron.errors import ConfigError, Problem, Refused
from peercron.system.config.advice_patterns_of_0_6 import steps_in_words
from peercron.system.config.fields import FIELDS, WORKER_FIELDS

PACKAGE = Path(peercron.__file__).parent
#: A function or a constant with one of these names states steps.
STATING = {"advised", "print_steps", "_advise", "_with_rejoin_advice"}
#: Words that the patterns need for any step of a command. They only spare the parsing of most files.
HINTS = re.compile(
    r"restart|tart (\S+ again|it|th|all|each)|its log|the log of|empty (--)?data|in use|(set|needs|same) --"
)
#: File -> why its advice states no step there.
ELSEWHERE = {
    "cli/administration/recover.py": "the callers of `_advise` state it; the rest is help",
    "cli/cluster/demo/__init__.py": "help",
    "cli/jobs/crontab/commands.py": "no steps are shown with a warning about a crontab",
    "cli/service/reports.py": "it has the command",
    "core/reasons/texts.py": "`node.workers.admission` has the step of each code",
    "daemon/http/routes/cluster/module_reload.py": "no steps are shown with the result of a reload",
    "embedded/host_node/worker.py": "the worker of an application is no service",
    "node/secrets.py": "no steps are shown with the reason of an attempt",
    "system/late_imports.py": "the node of an application is no service",
    "views/problems/repairs.py": "`steps_of_repair` states it",
    "views/worker_faults.py": "no steps are shown with the reason of a problem",
}


def test_words_alone_have_no_step() -> None:
    assert steps_of("see its log, and restart it", Refused("x", "restart it"), None) == ()
    assert type(advised("restart it", "see its log")) is str


def test_a_longer_text_gets_each_step_of_its_parts_once() -> None:
    inner = advised("any words", RESTART, SEE_LOG)
    outer = advised(f"node a: {inner}", SEE_LOG, inner)
    assert (outer, steps_of(outer)) == ("node a: any words", (SEE_LOG, RESTART))
    assert steps_of(copy.deepcopy(outer)) == (SEE_LOG, RESTART)


def test_an_error_has_the_steps_of_its_text_and_a_plain_message() -> None:
    text = advised("any words", RESTART.of("worker"))
    refused = Refused("removed", text)
    for error in (refused, ConfigError([Problem("--name", text)]), OSError(0, text)):
        assert steps_of(error) == (ServiceStep("restart", about="worker"),)
    assert {type(refused.message), type(refused.detail), type(str(refused))} == {str}


def test_steps_that_cannot_be_read_are_left_out() -> None:
    assert steps_in_views([7, {"action": "join", "options": 7}, {"action": "restart", "later": 1}]) == [RESTART]
    assert steps_in_views("restart") == []


def sources(pattern: re.Pattern[str]) -> Iterator[tuple[str, str]]:
    for path in sorted(PACKAGE.rglob("*.py")):
        if not path.name.endswith(("service_steps.py", "_of_0_6.py")) and pattern.search(text := path.read_text()):
            yield path.relative_to(PACKAGE).as_posix(), text


def texts_in(node: ast.AST) -> Iterator[str]:
    """Yield each literal except docstrings."""
    if isinstance(node, ast.JoinedStr):
        yield "".join(str(part.value) if isinstance(part, ast.Constant) else "x" for part in node.values)
    elif isinstance(node, ast.Constant):
        yield str(node.value)
    elif not (isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)):
        for child in ast.iter_child_nodes(node):
            yield from texts_in(child)


def test_an_advice_that_the_last_patterns_would_know_states_its_steps() -> None:
    lacking = {}
    for name, source in sources(HINTS):
        for top in ast.parse(source).body:
            for part in top.body if isinstance(top, ast.ClassDef) else [top]:
                texts = [text for text in texts_in(part) if " " in text and steps_in_words(text, of_command=True)]
                if texts and STATING.isdisjoint(getattr(n, "id", getattr(n, "attr", "")) for n in ast.walk(part)):
                    lacking[name] = texts[0]
    assert {name: text for name, text in lacking.items() if name not in ELSEWHERE} == {}


def test_each_step_that_changes_a_setting_names_one() -> None:
    call = re.compile(r'change_setting\("([^"]*)"')
    named = {flag for _, source in sources(call) for flag in call.findall(source)}
    assert {"--smtp", "--addr"} <= named <= {spec.flag for spec in (*FIELDS, *WORKER_FIELDS)}


def test_only_a_received_text_can_reach_the_patterns() -> None:
    importing = re.compile(r"import.*advice_patterns_of_0_6|advice_patterns_of_0_6 import")
    found = [path for path in PACKAGE.rglob("*.py") if importing.search(path.read_text())]
    assert found == [PACKAGE / "formats" / "service_steps.py"]
