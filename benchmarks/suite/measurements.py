"""The measurements of `python -m benchmarks`, and what they need."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from importlib.util import find_spec
from typing import Final

from packaging.version import Version

from benchmarks.faults.beside_cron.hosts import cgroup
from benchmarks.support.cluster import BenchmarkFailed
from peercron.version import __version__
from tests.e2e import netns
from tests.upgrade.releases import WITH_WHEEL

RELEASE_BEFORE: Final = [each for each in WITH_WHEEL if Version(each.name) < Version(__version__)][-1]

#: Returns what this machine lacks and how to get it, or an empty text.
Need = Callable[[], str]


@dataclass(frozen=True, slots=True)
class Measurement:
    name: str
    #: A module with its arguments. `{release}` is the unpacked release before, and `{scratch}` an empty folder.
    command: str
    #: Further arguments: of the real run, and of one that only shows whether the program works.
    full: str
    tiny: str
    #: The time that the real run usually takes on two cores.
    seconds: int
    needs: tuple[Need, ...] = ()

    def arguments(self, *, tiny: bool) -> list[str]:
        return f"{self.command} {self.tiny if tiny else self.full}".split()


def program(name: str, remedy: str) -> Need:
    return lambda: "" if shutil.which(name) else f"the program {name} is missing; {remedy}"


def package(name: str) -> Need:
    return lambda: "" if find_spec(name) else f"the package {name} is missing; pip install -e '.[bench]'"


def _wheel() -> str:
    return "" if RELEASE_BEFORE.wheel.exists() else f"{RELEASE_BEFORE.wheel} is missing; use a whole checkout"


def _cgroups() -> str:
    try:
        with cgroup("trial", cores=1):
            return ""
    except (OSError, BenchmarkFailed) as error:
        return f"cannot create a cgroup: {error}; run as root, with the controller `cpu`"


def lacking(measurements: Iterable[Measurement]) -> list[str]:
    """Return a line for each need of these measurements that this machine does not meet."""
    return [f"{each.name}: {reason}" for each in measurements for need in each.needs if (reason := need())]


def _beside_release(part: str, full: str, tiny: str, seconds: int) -> Measurement:
    command = f"benchmarks.scale.beside_release {{release}} --only {part}"
    return Measurement(f"release-{part}", command, full, tiny, seconds, (_wheel, package("trustme")))


_FAILOVER: Final = "benchmarks.failover --out {scratch}"
_BURST: Final = "benchmarks.throughput.job_burst --kind"
_STEADY: Final = "benchmarks.throughput.steady_job_starts --kind"

MEASUREMENTS: Final = (
    _beside_release("http", "--runs 3", "--runs 2 --jobs 50 --after 1", 340),
    _beside_release("burst", "--runs 3", "--runs 1 --jobs 50 --after 1", 230),
    _beside_release("failover", "--trials 20", "--trials 1", 210),
    _beside_release("death", "--trials 6", "--trials 1", 230),
    _beside_release("idle", "", "", 30),
    _beside_release("lateness", "--runs 2", "--runs 1", 110),
    Measurement(
        "release-weight",
        "benchmarks.applications.weight {release}",
        "--trials 5",
        "--trials 1 --seconds 1",
        260,
        (_wheel, *map(package, ("fastapi", "uvicorn", "apscheduler"))),
    ),
    Measurement("failover", _FAILOVER, "--trials 20", "--trials 1", 240),
    Measurement("failover-busy", f"{_FAILOVER} --signals KILL,STOP --jobs 0", "--trials 10 --busy", "--trials 1", 70),
    Measurement(
        "cron",
        "benchmarks.faults.beside_cron",
        "",
        "--set-ups one-node --troubles short-pauses --busy-loops 0",
        1_440,
        (
            program("/usr/sbin/cron", "apt-get install cron"),
            program("cc", "apt-get install gcc libc6-dev"),
            program("ip", "apt-get install iproute2, and put /usr/sbin into PATH"),
            program("unshare", "apt-get install util-linux"),
            program("mkfs.ext4", "apt-get install e2fsprogs"),
            netns.unavailable_reason,
            _cgroups,
        ),
    ),
    Measurement(
        "lateness",
        "benchmarks.throughput.command_start_latency",
        "--rounds 2 --seconds 15",
        "--rounds 1 --seconds 2",
        100,
        (program("cronstable", "pipx install cronstable"),),
    ),
    Measurement("burst-http", f"{_BURST} http", "--jobs 10000 --trials 3", "--jobs 50 --trials 2", 110),
    Measurement("burst-command", f"{_BURST} command", "--jobs 3000 --trials 3", "--jobs 50", 60),
    Measurement("steady-http", f"{_STEADY} http", "--rate 600 --seconds 30", "--rate 5 --seconds 2", 40),
    Measurement("steady-command", f"{_STEADY} command", "--rate 300 --seconds 30", "--rate 5 --seconds 2", 40),
    Measurement(
        "etcd",
        "benchmarks.throughput.rates_beside_etcd --json {scratch}/rates.json",
        "--rounds 3",
        "--rounds 1 --seconds 0.1",
        60,
        (program("etcd", "apt-get install etcd-server"), package("grpc")),
    ),
    Measurement(
        "application",
        "benchmarks.applications.footprint",
        "--trials 3",
        "--trials 1 --workers 1",
        120,
        tuple(map(package, ("fastapi", "uvicorn", "apscheduler"))),
    ),
    Measurement(
        "celery",
        "benchmarks.applications.calls_beside_celery --release {release}",
        "--trials 2 --calls 300",
        "--trials 1 --calls 100",
        130,
        (_wheel, program("redis-server", "apt-get install redis-server"), package("celery"), package("redis")),
    ),
    Measurement("workers", "benchmarks.scale.workers", "", "--workers 12", 180, (package("trustme"),)),
)
