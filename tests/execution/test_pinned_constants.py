"""The limits of execution have fixed values, because jobs and processes of other releases depend on them."""

from __future__ import annotations

from types import ModuleType

import pytest

from peercron.execution import cgroups, class_process, constants, flow_result_files
from peercron.execution.http_calls import http_redirects, tcp_exchange
from peercron.execution.outputs import copies as output_copies
from peercron.execution.outputs import output
from peercron.execution.shepherd import command_process, command_start
from peercron.formats.outputs import short_form
from peercron.outputs.search import kept_outputs as output_search

KIB, MIB = 1 << 10, 1 << 20

LIMITS: dict[ModuleType, dict[str, object]] = {
    constants: {
        "RUNNING_MAX": 512,
        "RUNNING_MAX_MAX": 8_192,
        "PROCESSES_MAX": 1_024,
        "REUSED_IDLE_S": 120.0,
        "REUSED_IDLE_MAX": 32,
        "REUSED_GROWTH_BYTES_MAX": 256 * MIB,
        "TASK_COUNT_S": 0.1,
        "PROCESS_COUNT_S": 5.0,
        "MEMORY_COUNT_S": 0.1,
        "MEMORY_COUNT_SHARE": 0.05,
        "LEFT_BEHIND_S": 0.1,
        "IDLE_SHEPHERDS_MAX": 32,
        "IDLE_SHEPHERD_S": 2.0,
        "START_REPORT_S": 0.02,
        "BACKGROUND_MAX": 512,
        "PROCESS_NAMES_MAX": 5,
        "SWEEP_ROUNDS_MAX": 8,
        "ENDED_REMEMBERED_MAX": 32_768,
        "LINE_BYTES_MAX": 4 * MIB,
        "ASSIGNMENT_BYTES_MAX": 256 * KIB,
        "REPORT_BYTES_MAX": 192 * KIB,
        "CLASS_PROCESSES_WAITING": 2,
        "CLASS_PROCESS_MODULES_MAX": 16,
        "CLASS_PROCESS_PAUSE_S_MIN": 1.0,
        "CLASS_PROCESS_PAUSE_S_MAX": 60.0,
        "IMPORT_S_MAX": 60.0,
        "IMPORT_PAUSE_S": 0.5,
        "IMPORT_BYTES_MAX": 4 * MIB,
        "ATTACH_WAIT_S": 30.0,
        "MESSAGES_PER_TURN_MAX": 8,
        "REASON_CHARS_MAX": 500,
        "OUTPUT_CHUNK_BYTES": 64 * KIB,
        "OUTPUT_FILES_MAX": 10_000,
        "OUTPUT_PRUNE_EVERY": 200,
        "HTTP_BODY_BYTES_MAX": MIB,
        "HTTP_BODY_END_BYTES_MAX": 256 * KIB,
        "HTTP_JSON_BYTES_MAX": 4 * MIB,
        "HTTP_HEADER_BYTES_MAX": 64 * KIB,
        "HTTP_HEADERS_MAX": 1_000,
        "HTTP_REDIRECTS_MAX": 50,
        "TCP_ANSWER_BYTES_MAX": 64 * KIB,
        "TCP_ANSWER_S_MAX": 60.0,
        "CONNECT_S_MAX": 30.0,
        "KEEPALIVE_IDLE_S": 60,
        "KEEPALIVE_INTERVAL_S": 15,
        "KEEPALIVE_PROBES": 4,
        "SAVE_OUTPUT_S_MAX": 1.0,
        "SWEEP_S_MIN": 0.02,
        "SWEEP_S_MAX": 1.0,
        "WAIT_S_MAX": 1.0,
        "REPORT_WAIT_S": 1.0,
        "PING_S": 1.0,
        "PINGS_UNANSWERED_MAX": 30,
        "GUARDIAN_START_S": 15.0,
        "RESTART_S_MIN": 0.05,
        "RESTART_S_MAX": 5.0,
        "RESTART_RESET_S": 60.0,
        "NODE_LOCK_WAIT_S": 1.0,
        "LEFTOVER_GRACE_S_MAX": 30.0,
        "LEFTOVER_KILL_S": 5.0,
    },
    cgroups: {"_MOVES_MAX": 10},
    command_start: {"NOT_FOUND": 127, "NOT_STARTED": 126},
    flow_result_files: {"NESTING_MAX": 100},
    http_redirects: {"REDIRECTS": {301, 302, 303, 307, 308}},
    output: {"_PARTIAL_LINE_BYTES_MAX": 256},
    output_copies: {"PRUNE_EVERY": 100},
    output_search: {"LINE_CHARS_MAX": 500},
    short_form: {
        "SHORT_BYTES_MAX": MIB,
        "END_BYTES_MAX": 64 * KIB,
        "GAP_LINE_BYTES_MAX": 256,
        "HEAD_BYTES_MAX": MIB - 64 * KIB - 256,
    },
    command_process: {"PIPE_BYTES_MAX": MIB},
    tcp_exchange: {"POLL_S": 0.01},
    class_process: {"CANCELLED": 143, "FAILED": 1, "NICE": 5, "IDLE_S": 0.5, "CLOSE_S": 1.0},
}


@pytest.mark.parametrize("module", LIMITS, ids=lambda module: module.__name__)
def test_limits_change_only_on_purpose(module: ModuleType) -> None:
    assert {name: getattr(module, name) for name in LIMITS[module]} == LIMITS[module]


def test_the_sizes_of_the_short_form_are_declared_once() -> None:
    sizes = {"OUTPUT_FILE_BYTES_MAX", *(f"OUTPUT_{name}" for name in LIMITS[short_form])}
    assert sizes & vars(constants).keys() == set()
