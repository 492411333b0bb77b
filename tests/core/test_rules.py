"""All code asks `core.rules` what a feature level means, and a released rule keeps its level."""

from __future__ import annotations

import ast
import re
from functools import cache
from pathlib import Path

import pytest

import peercron
from peercron.core import rules
from peercron.core.feature_level import LEVEL, SERVED_LEVEL
from tests.upgrade.releases import WITH_WHEEL

PACKAGE = Path(peercron.__file__).parent
LEVELS = {name: rules.first_level(rule) for name, rule in vars(rules).items() if isinstance(rule, frozenset)}
#: Released level -> its rules. A release adds its level here.
RELEASED = {
    2: """
        IDEMPOTENCY_KEYS KEY_CHANGES PAUSE_AFTER_LOSSES PLACEMENT_HISTORY PLACEMENT_REASONS
    """,
    3: """
        ALERTS BLOCKED_RUNS_LEAVE_LOCKS DISTINCT_IDS FLOWS HISTORY_FILE NODE_CAPACITY PAUSE_WHEN_DUE POOL_TURNS
        REASON_CODES REMOVED_NAMES RESTORE_LOSES_ONCE RETRY_BEFORE_FAIL_BACK RETURNED_ITEMS SHARDS_QUEUE_INSTEAD
        SHARD_TAKEOVER UNICODE_JOB_NAMES UNSTARTED_LOSSES WAITING_SHARDS
    """,
    4: """
        ABSENT_NODES ALERT_OUTCOMES CALL_RESULTS COUNTED_SHARDS DROPPED_RESULTS ITEM_PAUSES JOINS_BY_SLOT LOST_AFTER
        PRECONDITIONS RETRY_NEEDS_ITEM REVISIONS WEBHOOK_RESEND WORKERS
    """,
    5: """
        CALLEES EDITS_KEEP_SLOTS FOLLOW_UIDS LATE_SUCCESS LONGEST_SILENCE OLD_CLUSTER OLD_WORKERS ONCE_PER_NODE
        OWN_HOSTS PAST_SLOTS PORTABLE_TEXT REPAIRS SHARED_DEFINITIONS WORKER_NAME_RETURN
    """,
    6: """
        BACKFILLS_FOLLOW_EDITS BACKFILL_DURATIONS CALL_RETRIES FILE_OWNERS GIVEN_PARAMS INTERRUPTIONS KEPT_CANCELLATIONS
        LATE_FOUNDER_HEALTH LEFT_OUT_RESULTS MERGED_JOIN_ENDS ONE_OFF_RETRIES PATIENCE POOL_ORDER RECOVERY_RECORDS
        RESTORED_TOKENS RETURNING_JOBS REWINDS SILENT_ATTEMPTS SLICES_FOLLOW_WHERE UNKNOWN_RESTARTS UNNAMED_HOLDERS
    """,
    7: """
        CANCELLABLE_WAITS DECLARED_PARAMETERS ENDED_NAMESPACES FILE_LINKS FITTING_DEFAULTS FULL_DISK_PROBLEMS
        HTTP_RETRY_AFTER LOCK_WAITERS_TAKE_ROOM LOST_TIME OWN_QUEUE_LIMITS RETURNING_TASKS SECRET_DEFAULTS STEP_VALUES
        TEAM_ALERTS UNKNOWN_TOKENS UNREPAIRED_FLOWS URGENT_ITEMS WHOLE_FLOW_RETRIES
    """,
}
#: File -> its comparisons and constants that choose no rule. They ask whether one side can read the data of another.
COMPATIBILITY: dict[str, set[str]] = {
    "core/apply/__init__.py": {"level < levels.LEVEL", "level_of(command) > level"},
    "core/apply/feature_level.py": {"state.level > before"},
    "core/apply/members/member_sessions.py": {"info.level < state.level", "member.info.level >= state.level"},
    "core/apply/restores/snapshot_restore.py": {"needed <= state.level"},
    "core/feature_level.py": {
        "(annotation, choice.value) in SINCE",
        "(needed := level_of(command)) <= state.level",
        "LEVEL",
        "SERVED_LEVEL",
        "info.level < SERVED_LEVEL",
        "level_of_field(field) > 1",
        "level_of_field(field) > level",
        "member.info.level < level",
        "state.level >= LEVEL",
        "state.level >= SERVED_LEVEL",
    },
    "core/placement/eligibility.py": {
        "member.info.level < LEVEL",
        "worker.info.level < LEVEL",
        "worker.info.level < _level_to_run(definition)",
    },
    "core/queries/runs/packed_runs.py": {"level_of_field(field) > 2"},
    "cli/jobs/crontab/apply.py": {"(row.get('level') or level) < level", "facts.status['level'] < level"},
    "core/validation/members.py": {"info.level < 1"},
    "http_api/parsing/newer_keys.py": {"state.level < JOB_KEYS['shared_data'].since"},
    "formats/wire/snapshot_parts_reader.py": {"state.level > LEVEL"},
    "node/membership/cluster_status.py": {"level < LEVEL"},
    "node/membership/member_sessions.py": {"self._machine.state.level != self._level"},
    "node/replication/state_machine.py": {
        "feature_level.level_of(command) <= feature_level.SERVED_LEVEL",
        "info.level > feature_level.LEVEL",
        "level != before",
        "state.level > feature_level.LEVEL",
    },
    "doctor/cluster/members.py": {"state.level < LEVEL"},
    "doctor/cluster/workers.py": {"worker.info.level < state.level"},
}
#: Files whose levels are those of the log, of compression or of a quota.
OTHER_LEVELS = {
    "embedded/node_log.py",
    "embedded/run_output.py",
    "execution/job_classes/job_logging.py",
    "formats/outputs/packing.py",
    "node/history/trimming.py",
}
_LEVEL = re.compile(r"(^|_)level(_of\w*)?$|^SINCE$|^NEWEST$|(^|_)LEVEL$")


@cache
def sources() -> dict[str, ast.Module]:
    """Return the syntax tree of each file of the product that speaks of levels or rules."""
    texts = {path.relative_to(PACKAGE).as_posix(): path.read_text() for path in PACKAGE.rglob("*.py")}
    return {name: ast.parse(text) for name, text in texts.items() if re.search(r"level|LEVEL|SINCE|rules\b", text)}


def is_level(node: ast.AST) -> bool:
    match node:
        case ast.Name(id=name) | ast.Attribute(attr=name):
            return bool(_LEVEL.search(name)) and name not in ("log_level", "row_in_level")
        case ast.Subscript(slice=ast.Constant(value="level")) | ast.Call(args=[ast.Constant(value="level"), *_]):
            return True
        case ast.Call(func=ast.Name(id="int" | "min" | "max")) | ast.BinOp() | ast.NamedExpr():
            return any(map(is_level, ast.iter_child_nodes(node)))
        case ast.Call(func=inner) | ast.Subscript(value=inner):
            return is_level(inner)
        case _:
            return False


def asked_rule(node: ast.AST) -> str:
    """Return NAME if the node is `... in rules.NAME` or its negation, otherwise ""."""
    match node:
        case ast.Compare(ops=[ast.In() | ast.NotIn()], comparators=[ast.Attribute(ast.Name("rules"), name)]):
            return name
        case _:
            return ""


def offences(tree: ast.AST) -> set[str]:
    """Return the comparisons of levels, the constants for levels, and the imports of single rules."""
    found = set()
    for node in ast.walk(tree):
        match node:
            case ast.Compare(ops=[ast.Is() | ast.IsNot()]) | ast.Compare(comparators=[ast.Constant(0)]):
                pass  # asks whether the level is known
            case ast.Compare() if not asked_rule(node) and any(map(is_level, [node.left, *node.comparators])):
                found.add(ast.unparse(node))
            case ast.Match(subject) if is_level(subject):
                found.add(f"match {ast.unparse(subject)}")
            case ast.Name(name, ast.Store()) if name.endswith("LEVEL"):
                found.add(name)
            case ast.ImportFrom("peercron.core.rules"):  # a test could not switch such a copy of a rule
                found.add(ast.unparse(node))
            case _:
                pass
    return found


def test_code_asks_for_rules_instead_of_comparing_levels() -> None:
    found = {name: each for name, tree in sources().items() if name not in OTHER_LEVELS and (each := offences(tree))}
    assert found == COMPATIBILITY, "name the rule in peercron/core/rules.py, and write `level in rules.NAME`"


@pytest.mark.parametrize(
    "source",
    [
        "state.level >= 6",
        "5 < self._level",
        "state.level == LEVEL",
        "state.level in (5, 6)",
        "state.level - 1 > 4",
        "status['level'] > 4",
        "int(status.get('level', 0)) > 4",
        "min(ours.level, theirs.level) > 4",
        "before < SINCE[Fire]",
        "before < rules.first_level(rules.REPAIRS)",
        "match state.level:\n case 6: pass",
        "NEW_LEVEL: Final = 6",
        "from peercron.core.rules import REPAIRS",
    ],
)
def test_each_way_around_the_rules_is_found(source: str) -> None:
    assert offences(ast.parse(source))


def test_the_code_asks_for_each_rule_and_for_no_other() -> None:
    assert {asked_rule(node) for tree in sources().values() for node in ast.walk(tree)} - {""} == set(LEVELS)


def modules_of_replay() -> set[str]:
    """Return the files that `apply` and the reader of snapshots import, directly or not."""
    found: set[str] = set()
    todo = ["peercron.core.apply", "peercron.core.apply.members.raft_configuration", "peercron.formats.wire.snapshot"]
    while todo:
        stem = PACKAGE.parent / todo.pop().replace(".", "/")
        for path in stem.with_suffix(".py"), stem / "__init__.py":
            if path.is_file() and (name := path.relative_to(PACKAGE).as_posix()) not in found:
                found.add(name)
                for node in ast.parse(path.read_text()).body:
                    if isinstance(node, ast.ImportFrom) and node.module:
                        todo += [node.module, *(f"{node.module}.{each.name}" for each in node.names)]
                    elif isinstance(node, ast.Import):
                        todo += [each.name for each in node.names]
    return found


def test_only_the_replay_asks_for_a_rule_that_each_served_level_has() -> None:
    replay = modules_of_replay()
    asked = {
        (name, node.attr)
        for name, tree in sources().items()
        if name not in replay
        for node in ast.walk(tree)
        if isinstance(node, ast.Attribute) and ast.unparse(node.value) == "rules" and node.attr in LEVELS
    }
    assert {(name, rule) for name, rule in asked if LEVELS[rule] <= SERVED_LEVEL} == set()
    assert not [name for name in replay if name.startswith(("core/planner/planner", "views/", "node/", "system/"))]


def test_each_rule_has_one_sentence() -> None:
    assert re.findall(r"^#: [A-Z][^.\n]+\.\n(\w+): ", Path(rules.__file__).read_text(), re.MULTILINE) == list(LEVELS)


def test_released_levels_keep_their_rules_and_get_no_more() -> None:
    released = {name: level for name, level in LEVELS.items() if level <= WITH_WHEEL[-1].level}
    assert released == {name: level for level, names in RELEASED.items() for name in names.split()}


def test_each_rule_is_on_in_this_release_and_in_the_next() -> None:
    assert [name for name in LEVELS if not {LEVEL, LEVEL + 1} <= getattr(rules, name)] == []
