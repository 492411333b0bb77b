"""The sample jobs of a demo: five short ones in the namespace `default`, and those of a shop for the dashboard."""

from __future__ import annotations

import sys
from dataclasses import replace
from importlib.resources import files
from pathlib import Path
from typing import Any

from peercron.cli.cluster.demo.check import SampleJob
from peercron.units import format_instant

#: Every slot should get a run. So runs may overlap, and slots that come due while there is no leader are run later.
COMMON = {"owner": "demo", "overlap": "allow", "misfire": {"policy": "all", "max": 100}, "timeout": "10s"}
DATABASE = "billing.db"
#: The demo runs these jobs once at its start, so the dashboard need not wait for their first slots.
RUN_AT_START = ("etl/orders", "billing/charge", "billing/invoice", "shop/reindex")
#: The demo prints a few runs of this job, to show that the work goes on.
SHOWN = "default/hello"
#: A run of this job moves at once when the demo kills its node.
MOVING = "default/report"
#: Job -> the exception with which it fails on purpose.
FAILING = {
    "billing/charge": "sqlite3.OperationalError",
    "billing/invoice": "sqlite3.OperationalError",
    "etl/fx-rates": "json.decoder.JSONDecodeError",
}

#: Job, seconds between its slots or the jobs before it, program in shop.py, tags, description.
_SHOP: tuple[tuple[str, int | list[str], str, str, str], ...] = (
    ("etl/orders", 15, "export_orders", "warehouse", "Exports the new orders, and begins a flow"),
    ("etl/clean-orders", ["orders"], "clean_orders", "warehouse", "Drops orders without a price"),
    ("etl/clean-users", ["orders"], "clean_users", "warehouse", "Merges the orders of each customer"),
    (
        "etl/fx-rates",
        ["orders"],
        "fx_rates",
        "warehouse finance",
        "Reads exchange rates; fails on purpose now and then",
    ),
    ("etl/revenue", ["clean-orders", "clean-users", "fx-rates"], "revenue", "warehouse finance", "Sums up in euros"),
    ("etl/publish", ["revenue"], "publish", "warehouse", "Publishes the revenue"),
    ("billing/charge", 20, "bill", "finance", "Charges the cards; fails on purpose until you restore revision 1"),
    ("billing/invoice", 30, "bill", "finance", "Writes the invoices; fails on purpose until you restore revision 1"),
    ("shop/reindex", 30, "reindex", "search", "Rebuilds the search index; follow its output"),
    ("shop/best-seller", 600, "best_seller", "search", "Picks the article for the front page"),
    ("infra/disk-space", 900, "disk_space", "checks", "Reports the free space of the disk"),
    ("infra/check-db", 3_600, "check_database", "checks finance", "Checks the integrity of the billing database"),
)


def short_jobs(url: str, at_ms: int) -> list[SampleJob]:
    """Return the jobs of the namespace `default`. `fetch` calls the node at `url`, and `once` runs at `at_ms`."""
    hello = {"name": "hello", "every": "1s", "shell": 'echo "hello from $PEERCRON_NODE"'}
    cron = {"name": "cron", "schedule": "*/2 * * * * *", "timezone": "Europe/Berlin", "command": ["date", "+%T"]}
    fetch = {"name": "fetch", "every": "2s", "http": {"url": f"{url}/readyz"}}
    report = {"name": "report", "every": "3s", "shell": "sleep 0.5; echo attempt $PEERCRON_ATTEMPT of a report"}
    once = {"name": "once", "at": format_instant(at_ms), "shell": "echo the one and only"}
    common = COMMON | {"tags": ["basics"]}
    return [
        SampleJob(common | hello | {"description": "Runs a shell line"}, every_ms=1_000),
        SampleJob(common | cron | {"description": "Has a cron schedule"}, every_ms=2_000),
        SampleJob(common | fetch | {"description": "Sends an HTTP request to a node"}, every_ms=2_000),
        SampleJob(common | report | {"description": "Runs again elsewhere if its node dies"}, every_ms=3_000),
        SampleJob(common | once | {"description": "Runs once, at a fixed time"}, at_ms=at_ms),
    ]


def set_up_shop(directory: Path) -> list[SampleJob]:
    """Put the shop's programs and its empty database into a directory. Returns its jobs, before their mistake."""
    (directory / "shop.py").write_bytes(files(__package__).joinpath("shop.py").read_bytes())
    (directory / DATABASE).touch()
    jobs = []
    for key, when, program, tags, description in _SHOP:
        namespace, name = key.split("/")
        job: dict[str, Any] = COMMON | {"namespace": namespace, "name": name, "description": description}
        job |= {"tags": tags.split(), "timeout": "1m", "cwd": str(directory)}
        job["command"] = [sys.executable, "-I", "-S", "shop.py", program]
        if program in {"bill", "check_database"}:
            job["env"] = {"DATABASE": DATABASE}
        if program == "fx_rates":
            job["retry"] = {"max": 1, "base": "1s"}
        if isinstance(when, int):
            jobs.append(SampleJob(job | {"every": f"{when}s"}, every_ms=when * 1_000, in_shop=True))
        else:
            del job["misfire"]
            jobs.append(SampleJob(job | {"after": when}, in_shop=True))
    return jobs


def with_mistake(job: SampleJob) -> SampleJob:
    """Return a job as its second revision has it: those for billing name a database that does not exist."""
    if not job.key.startswith("billing/"):
        return job
    return replace(job, definition=job.definition | {"env": {"DATABASE": "biling.db"}})
