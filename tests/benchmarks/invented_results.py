"""Invented figures, in the form in which the programs hand them over."""

from __future__ import annotations

from benchmarks.suite.page import WORKER_ROWS
from benchmarks.suite.results import Origin, Result

_GAPS = [("KILL", 10.0), ("STOP", 300.0), ("KILL", 90.0), ("KILL", 20.0)]
_FAILOVER = {"peercron": [{"signal": name, "gap_ms": ms, "slots_missing": 0} for name, ms in _GAPS]}
_MINUTE = {"finished_by_cron": 30, "unfinished": 0, "repeated": 0, "latest_cron_s": 1.0, "latest_peercron_s": 2.0}
_STARTS = {"lateness_ms": [11.0, 12.0, 50.0], "missing": 0, "cpu_s": 0.03}
_BURSTS = [{"jobs": 1000, "seconds": s, "cpu_ms": 1.0, "lost": 1, "twice": 0, "elections": 0} for s in (9.0, 2.0, 3.0)]
_STEADY = {"due": 300, "started": 250.0, "p50_ms": 50.0, "p99_ms": float("inf"), "cores": 1.5}


def _halved(value: float, *titles: str) -> dict[str, object]:
    return {title: {"before": [2 * value], "this": [value], "ratio": 0.5} for title in titles}


FIGURES = {
    "release-http": _halved(1.0, "calls"),
    "release-burst": {"elections": {"before": [0], "this": [2], "ratio": None}},
    "release-failover": _halved(30.0, "write gap"),
    "release-death": _halved(1500.0, "a new run with defaults moves, ms", 'a run with lost_after = "0s" moves, ms'),
    "release-lateness": _halved(20.0, "lateness"),
    "release-weight": _halved(40.0, "memory"),
    "release-idle": _halved(
        2.0, "idle node with its guardian, MiB resident", "idle follower, % of a core", "idle leader, % of a core"
    ),
    "failover": _FAILOVER,
    "failover-busy": _FAILOVER,
    "cron": [
        _MINUTE | {"trouble": "cut", "unfinished": 2, "latest_peercron_s": 7.0},
        _MINUTE | {"trouble": "long-pause", "repeated": 1},
        _MINUTE | {"trouble": "cut"},
    ],
    "lateness": {"rate": 9, "peercron": _STARTS, "cronstable": _STARTS},
    "burst-http": _BURSTS,
    "burst-command": _BURSTS,
    "steady-http": _STEADY,
    "steady-command": _STEADY,
    "etcd": {"client-put-64": {"peercron": [100.0], "etcd": [200.0]}},
    "application": [{"scheduler": "APScheduler", "workers": 1, "pss_mib": 10.0, "processes": 1, "cpu_s": 1.0}],
    "celery": [
        {
            "function": "plain",
            "at_once": 1,
            "celery": [{"a": 1.0, "b": 1.0}],
            "peercron": [{"a": 6.0}],
            "before": [{"a": 8.0}],
        }
    ],
    "workers": {"2000": dict.fromkeys(WORKER_ROWS, 1.0)},
}
ORIGIN = Origin(code="abc", version="7.1", release_before="7.0", machine="an abacus", tiny=False)


def result_of(name: str, origin: Origin = ORIGIN, status: int = 0) -> Result:
    return Result(origin, "2001-02-03", [], seconds=1.0, busy_percent=0.0, status=status, figures=FIGURES[name])
