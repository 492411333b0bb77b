"""Finds the checks of rights in the source, and removes one at a time.

A check is a use of a function in REMOVED, an expression in FIXED, a rule that a module in RULES yields or raises, or an
entry of TABLES. `switchable` compiles the functions that have checks again, with a switch at each.
"""

from __future__ import annotations

import ast
import builtins
import gc
import re
from collections import Counter, defaultdict, deque
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from inspect import iscoroutinefunction
from itertools import filterfalse
from pathlib import Path
from types import CodeType, FunctionType
from unittest.mock import patch

import peercron
from peercron.access.visible_events import CHANGES_BY_NAME, SEES
from peercron.access.visible_state import LISTED
from peercron.alerts.team_notices import Shown
from peercron.errors import PeercronError
from peercron.http_api.interfaces import node_of
from peercron.http_api.parsing.request_parameters import with_namespace
from tests.teams.plays import Broken
from tests.teams.story import CASES, FAMILIES, Story, story
from tests.teams.team import ADMIN

PACKAGE = Path(peercron.__file__).parent
SEARCHED = ("access/*.py", "http_api/**/*.py", "views/**/*.py", "doctor/cluster/*.py", "overview/**/*.py")
SEARCHED += ("previews/**/*.py", "outputs/reading/*.py", "outputs/search/*.py", "core/queries/**/*.py")
SEARCHED += ("core/apply/triggers/*.py", "core/apply/jobs/job_file_uploads.py")
SEARCHED += ("alerts/*.py", "background/alerts/alert_sender.py")
#: Modules in which each `yield` and each `raise` is a rule.
RULES = re.compile(r"\w*access\.py|rights\.py|caller_limits\.py")


def _whole_state(request):
    node_of(request).catch_up()
    return node_of(request).state


#: Pattern of a function's name -> what stands in for the function when the check is removed.
REMOVED = {
    r"require|check_(access|group|route|readable|lease|client_session)|_check_(id|resource)": lambda *_, **__: None,
    r"authorize_(id|definition|resources)|_refuse_(unmet|unless_retried)": lambda *_: None,
    r"confine": lambda *_, **__: "removed",
    r"authorize_(edit|file)|visible_(event|claim)|without_foreign_jobs": lambda *given: given[-1],
    r"((author\.)?rights|rights_of\(\w+\))\.has|sees_\w+|is_own_session": lambda *_: True,
    r"(sight|sight_of\(.*\))\.(key|run|flow|group|pool|calendar|channel|owns|silence|alert)": lambda *_: True,
    r"is_of_team|is_hidden_dependent|needs_check_of_id": lambda *_: False,
    r"label_of_namespaces|_team_of": lambda *_: "",
    r"visible_namespaces": lambda _: None,
    r"visible_node": node_of,
    r"fresh_visible_state": _whole_state,
    r"visible_state|confined_node": lambda whole, _: whole,
    r"shown_to": lambda state, _, notice: Shown(notice, state),
    r"teams_of_channel": lambda *_: frozenset(),
    r"teams_of_problem|silenced_by_teams": lambda *_: [],
    r"readable_key": lambda _, name: with_namespace(name),
    r"forwarded_credentials": lambda _: ADMIN.headers,
}
_REMOVED = re.compile("|".join(f"(?:{each})" for each in REMOVED))
#: Pattern of an expression -> its value when the check is removed.
FIXED = {
    r"[\w.]*(namespace|own|team) in \S*state\.namespaces": False,
    r"namespace not in state\.namespaces|\S*sight\S*\.is_whole": True,
    r"command\.prune_namespaces is None": True,
    r"prune_namespaces=.*": None,
}
TABLES = {
    "LISTED": (LISTED, lambda _, table: table),
    "SEES": (SEES, lambda *_: True),
    "CHANGES_BY_NAME": (CHANGES_BY_NAME, lambda *_: True),
}
#: The order in which a mutant meets the cases. It saves only time.
_LIKELY = [case for family in ("messages", "streams", "neighbours", "crossings") for case in FAMILIES[family]]
LIKELY_FIRST = list(dict.fromkeys(["shared_lock", "plans", *_LIKELY, *CASES]))


class Switches:
    def __init__(self) -> None:
        #: Name of a check -> its stand-in.
        self.checks = {}
        #: Name of a check -> case -> 1 if the check has made a difference there, 2 if just before a refusal.
        self.mattered: dict[str, Counter[str]] = defaultdict(Counter)
        self._removed = self._case = ""
        self._latest: deque[str] = deque(maxlen=6)
        #: A story with full lists. Their cases only read, so all mutants can share it.
        self.reading: Story | None = None

    def survey(self, cases) -> None:
        """Play the cases with all checks, and note where each check matters."""
        with story() as told:
            try:
                for case in cases:
                    told.prepare(case)
                    self._case = case
                    self._latest.clear()
                    told.play(case)
            finally:
                self._case = ""

    def failure_without(self, check: str) -> str:
        """Return the case that finds a broken promise when this check is removed, or "" if none does."""
        self._removed, case = check, ""
        cases = sorted(filter(self.mattered[check].get, LIKELY_FIRST), key=self.mattered[check].get, reverse=True)
        try:
            for case in filter(FAMILIES["lists"].__contains__, cases):
                self.reading.play(case)
            with story() as told:
                for case in filterfalse(FAMILIES["lists"].__contains__, cases):
                    told.play(case)
        except Broken:
            return case
        finally:
            self._removed = ""
        return ""

    # The compiled functions call these three.

    def applies(self, check: str) -> bool:
        if self._case:
            self.mattered[check][self._case] = self.mattered[check][self._case] or 1
            self._latest.extend([check] * ("visible" not in check))  # a filter causes no refusal
        return check != self._removed

    def value(self, check: str, real):
        return real if real == self.checks[check] or self.applies(check) else self.checks[check]

    def function(self, check: str, real):
        stand_in = self.checks[check]
        if check != self._removed and not self._case:
            return real

        def noted(result, given):
            if result != stand_in(*given):
                self.applies(check)
            return result

        @contextmanager
        def noting_refusals():
            try:
                yield
            except PeercronError:
                self.applies(check)
                while self._case and self._latest:
                    self.mattered[self._latest.pop()][self._case] = 2
                raise

        def plain(*given, **more):
            with noting_refusals():
                return stand_in(*given) if self._removed else noted(real(*given, **more), given)

        async def awaited(*given, **more):
            with noting_refusals():
                return stand_in(*given) if self._removed else noted(await real(*given, **more), given)

        return awaited if iscoroutinefunction(real) else plain


class _AddSwitches(ast.NodeTransformer):
    """Names a check by its module, its function and its text. A repeated name gets a number."""

    def __init__(self, path: Path, checks: dict) -> None:
        self._path, self._checks, self._function = path, checks, ""

    def _switch(self, method: str, text: str, stand_in=None, *arguments) -> ast.Call:
        name = first = f"{self._path.stem}.{self._function}: {text}"
        number = 1
        while name in self._checks:
            name = f"{first} {(number := number + 1)}"
        self._checks[name] = stand_in
        switch = ast.Attribute(ast.Name("_switches", ast.Load()), method, ast.Load())
        return ast.Call(switch, [ast.Constant(name), *arguments], [])

    def _with_value(self, node, text: str, value):
        if isinstance(node, ast.keyword):
            return ast.keyword(node.arg, self._with_value(node.value, text, value))
        return ast.copy_location(self._switch("value", text, value, node), node)

    def visit(self, node):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and not self._function:
            self._function = node.name
            self.generic_visit(node)
            self._function = ""
            return node
        if self._function and isinstance(node, ast.Name | ast.Attribute) and isinstance(node.ctx, ast.Load):
            text = node.id if isinstance(node, ast.Name) else ast.unparse(node)
            if _REMOVED.fullmatch(text) and (text != "require" or "http_api" in self._path.parts):  # also a key of jobs
                stand_in = next(each for pattern, each in REMOVED.items() if re.fullmatch(pattern, text))
                return ast.copy_location(self._switch("function", text.rpartition(".")[2], stand_in, node), node)
        if self._function and isinstance(node, ast.Compare | ast.Attribute | ast.keyword):
            text = ast.unparse(node)
            for pattern, value in FIXED.items():
                if re.fullmatch(pattern, text):
                    return self._with_value(node, re.search(r"is_whole|\w*namespaces", text)[0], value)
        self.generic_visit(node)
        is_yield = isinstance(node, ast.Expr) and isinstance(node.value, ast.Yield | ast.YieldFrom)
        if (is_yield or isinstance(node, ast.Raise)) and RULES.fullmatch(self._path.name):
            return ast.copy_location(ast.If(self._switch("applies", "rule"), [node], []), node)
        return node


def _within(code: CodeType) -> Iterator[CodeType]:
    for each in code.co_consts:
        if isinstance(each, CodeType):
            yield each
            yield from _within(each)


def _place(code: CodeType) -> tuple[str, int, str]:
    return code.co_filename, code.co_firstlineno, code.co_qualname


def _all_functions() -> list[FunctionType]:
    were_frozen = gc.get_freeze_count()
    gc.unfreeze()  # the collector does not list frozen objects
    functions = [each for each in gc.get_objects() if type(each) is FunctionType]
    if were_frozen:
        gc.freeze()
    return functions


@contextmanager
def switchable() -> Iterator[Switches]:
    switches, codes = Switches(), {}
    for path in sorted(path for pattern in SEARCHED for path in PACKAGE.glob(pattern)):
        tree = _AddSwitches(path, switches.checks).visit(ast.parse(path.read_text()))
        for code in _within(compile(ast.fix_missing_locations(tree), str(path), "exec")):
            if any("_switches" in each.co_names for each in (code, *_within(code))):
                codes[_place(code)] = code
    with ExitStack() as stack:
        stack.enter_context(patch.object(builtins, "_switches", switches, create=True))
        for function in _all_functions():
            if code := codes.get(_place(function.__code__)):
                stack.callback(setattr, function, "__code__", function.__code__)
                function.__code__ = code
        for title, (table, stand_in) in TABLES.items():
            stack.enter_context(patch.dict(table))
            for key, real in table.items():
                switches.checks[name := f"{title}: {key}"] = stand_in
                table[key] = lambda *given, name=name, real=real: switches.function(name, real)(*given)
        switches.reading = stack.enter_context(story())
        switches.reading.prepare("list listJobs")
        yield switches
