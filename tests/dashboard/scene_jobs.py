"""The jobs of the scene: their definitions, and how long each attempt takes, how it ends and what it prints."""

from __future__ import annotations

import random
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, NamedTuple

PSQL = 'psql: FATAL: password authentication failed for user "billing"'
DISK_FULL = "pg_dump: could not write to file: No space left on device"
REFUSED = "ConnectionError: rates.internal:443 refused the connection"
FEED_DOWN = "curl: (22) The requested URL returned error: 503"
DPKG = "dpkg: database is locked"
BAD_GATEWAY = "health check: 502 Bad Gateway"
#: The one line of `LONG_LOG` that differs from the others, at line 38.
NEEDLE = "WARN  order 4711 has no invoice address"

BILLING = ("billing/charge-cards", "billing/dunning-eu", "billing/payout-eu")
FX_RATES, BACKUP, PRICE_FEED = "etl/fx-rates", "infra/backup-postgres-eu", "shop/price-feed-eu"
OVERDUE, ROLLING, REINDEX = "analytics/cohort-retention", "infra/patch-openssl", "shop/reindex-search"
LONG_LOG, FOLLOWED, PAUSED = "analytics/export-orders", "crm/import-leads", "billing/vat-report-apac"
FX_LINES, LONG_LINES = 1_284, 12_000
#: The billing jobs fail with the second file.
GOOD_PASSWORD, BAD_PASSWORD = "/run/secrets/billing-db", "/run/secrets/billing-db-v2"
OWNER = "acme/infra.git"

REGIONS = {
    "eu": "Europe/Berlin",
    "uk": "Europe/London",
    "us": "America/Chicago",
    "latam": "America/Sao_Paulo",
    "apac": "Asia/Singapore",
}
#: Namespace -> its number of jobs, and the tasks that fill it up in each region.
FILLING = {
    "billing": (36, "send-invoices dunning payout vat-report refund-orders close-day renew-subscriptions sync-taxes"),
    "infra": (35, "backup-postgres rotate-logs prune-images check-replicas vacuum-tables sync-dns scan-ports"),
    "shop": (31, "stock-sync price-feed abandoned-carts build-sitemap resize-images expire-coupons"),
    "analytics": (24, "daily-revenue funnel-report export-events churn-model warm-cache"),
    "crm": (21, "merge-duplicates send-newsletter purge-bounces export-segments"),
}
CURRENCIES = ("AUD", "BRL", "CAD", "CHF", "GBP", "JPY", "NOK", "NZD", "PHP", "PLN", "RON", "SEK", "SGD", "USD", "ZAR")
COLOURS = {"INFO": "36", "WARN": "33", "ERROR": "31"}


@dataclass(frozen=True)
class SceneJob:
    key: str
    usual_s: float
    #: Keys of jobs.toml.
    keys: dict[str, Any]
    #: The job was created this many days before the scene. Frequent jobs are young, so that the past is short.
    age_days: float = 12

    def table(self, folder: str, **changes: Any) -> dict[str, Any]:
        """Return the definition as jobs.toml has it. Its command is a script in `folder`."""
        namespace, name = self.key.split("/")
        task = {"shell": f"./{name}", "cwd": f"{folder}/{namespace}"}
        return {"namespace": namespace, "name": name, "owner": OWNER, **task, **self.keys, **changes}


class Outcome(NamedTuple):
    seconds: float
    exit_code: int
    output: str


def all_jobs(zone: str) -> list[SceneJob]:
    """Return the 155 jobs. Those of the story have their schedules in `zone`."""
    jobs = {job.key: job for job in (*_flow(zone), *_troubled(zone), *_named(zone))}
    for namespace, (count, tasks) in FILLING.items():
        names = [f"{namespace}/{task}-{region}" for region in REGIONS for task in tasks.split()]
        missing = count - sum(key.startswith(f"{namespace}/") for key in jobs)
        jobs |= {key: _ordinary(key, zone) for key in [name for name in names if name not in jobs][:missing]}
    return list(jobs.values())


def _job(key: str, usual_s: float, description: str, age_days: float = 12, **keys: Any) -> SceneJob:
    return SceneJob(key, usual_s, {"description": description, **keys}, age_days)


def _flow(zone: str) -> Iterator[SceneJob]:
    yield _job("etl/extract", 840, "Copies yesterday's tables", schedule="0 2 * * *", timezone=zone, notify=["ops"])
    retry = {"max": 2, "backoff": "fixed", "base": "2m", "jitter": False}
    for name, usual_s, description, after, keys in (
        ("clean-orders", 540, "Removes test orders", ["extract"], {}),
        ("clean-customers", 300, "Merges duplicate customers", ["extract"], {}),
        ("fx-rates", 130, "Fetches the exchange rates", ["extract"], {"retry": retry, "notify": ["ops"]}),
        ("join", 600, "Joins orders, customers and rates", ["clean-orders", "clean-customers", "fx-rates"], {}),
        ("load-warehouse", 900, "Loads the night into the warehouse", ["join"], {"pool": "warehouse"}),
        ("refresh-dashboards", 360, "Refreshes the views of finance", ["load-warehouse"], {}),
        ("mail-finance", 120, "Mails the daily figures", ["load-warehouse"], {}),
    ):
        yield _job(f"etl/{name}", usual_s, description, after=after, tags=["nightly"], **keys)


def _troubled(zone: str) -> Iterator[SceneJob]:
    billing: dict[str, Any] = {"env": {"PGUSER": "billing", "PGPASSFILE": GOOD_PASSWORD}, "notify": ["ops"]}
    billing |= {"timezone": zone}
    yield _job(
        BILLING[0],
        76,
        "Charges the cards that are due",
        **{"schedule": "0 * * * *", "timeout": "10m", "tags": ["critical"], **billing},
        retry={"max": 1, "backoff": "fixed", "base": "5s"},
    )
    yield _job(BILLING[1], 50, "Reminds customers of open invoices", 3, schedule="15 6-20 * * *", **billing)
    yield _job(BILLING[2], 200, "Pays the merchants", schedule="0 6 * * *", tags=["critical"], **billing)
    yield _job(BACKUP, 1_140, "Dumps the main database", schedule="0 4 * * *", timezone=zone, notify=["ops"])
    yield _job(PRICE_FEED, 25, "Imports the suppliers' prices", 1.1, schedule="*/15 * * * *", notify=["ops"])
    yield _job(
        OVERDUE,
        840,
        "Computes the retention of each cohort",
        schedule="30 6 * * *",
        timezone=zone,
        workers=["batch"],
        notify=["ops"],
        expect={"end": "25m"},
    )
    yield _job(PAUSED, 48, "Reports the VAT of the region", schedule="0 3 * * *", timezone=zone)


def _named(zone: str) -> Iterator[SceneJob]:
    on_all: dict[str, Any] = {"mode": "parallel", "timeout": "30m"}
    yield _job(ROLLING, 250, "Upgrades OpenSSL, host by host", workers=["web"], max_failures=8, **on_all)
    yield _job("infra/purge-cdn", 20, "Purges stale objects", 0.1, schedule="0 * * * *", workers=["edge"], **on_all)
    yield _job("infra/analyze-tables", 90, "Updates statistics", 2, schedule="0 4 * * *", timezone=zone, workers=["db"])
    yield _job("infra/renew-certs", 12, "Renews certificates", schedule="55 7 * * *", timezone=zone)
    yield _job(REINDEX, 480, "Builds the search index again", workers=["batch"], params={"index": "products"})
    yield _job(FOLLOWED, 120, "Imports the leads of the trade fair", webhook=True)
    yield _job("crm/sync-contacts", 9, "Syncs the address book", 1.1, schedule="3-59/5 * * * *")
    yield _job("crm/score-leads", 70, "Scores new leads", 1.1, schedule="5 * * * *", calendar={"exclude": ["holidays"]})
    yield _job(LONG_LOG, 420, "Exports all orders, one line each", 3, schedule="0 5 * * *", timezone=zone)
    yield _job(
        "billing/reconcile-ledger-with-bank-statements-latam",
        720,
        "Matches payments with the bank's statements",
        schedule="0 0 * * *",
        timezone="America/New_York",
        tags=["finance"],
    )


def _ordinary(key: str, zone: str) -> SceneJob:
    rng = random.Random(key)
    task, _, region = key.split("/")[1].rpartition("-")
    minute, hour = rng.randrange(0, 60, 5), rng.randrange(24)
    keys, age_days, usual_s = rng.choices(
        [
            ({"schedule": f"{minute} {hour} * * *"}, 12, rng.uniform(30, 900)),
            ({"schedule": f"{minute} {hour} * * 1-5"}, 12, rng.uniform(30, 600)),
            ({"schedule": f"{minute} {hour} * * {rng.randrange(7)}"}, 12, rng.uniform(300, 3_000)),
            ({"schedule": f"{minute} * * * *"}, 1.1, rng.uniform(5, 240)),
            ({"every": "30m", "jitter": "10m"}, 1.1, rng.uniform(1, 60)),
        ],
        (10, 3, 1, 5, 2),
    )[0]
    if "schedule" in keys:
        keys["timezone"] = zone if region == "eu" else REGIONS[region]
    keys["tags"] = [region, *rng.sample(["finance", "cleanup", "reporting"], rng.randrange(2))]
    return _job(key, usual_s, f"{task.replace('-', ' ').capitalize()} for {region.upper()}", age_days, **keys)


def outcome_of(job: SceneJob, start: datetime, now: datetime, env: dict[str, str]) -> Outcome:
    """Return how an attempt on a member goes that began at `start`. Both times are in the zone of the scene."""
    rng = random.Random(f"{job.key} {start:%j %H %M}")
    days_ago, seconds = (now.date() - start.date()).days, job.usual_s * rng.uniform(0.85, 1.15)
    if env.get("PGPASSFILE") == BAD_PASSWORD:
        return Outcome(rng.uniform(0.9, 1.3), 2, f"{_line(start, 'INFO', 'connecting to db-001')}{PSQL}\n")
    if job.key == FX_RATES and days_ago in (0, 6):
        return Outcome(64, 1, fx_rates_failure(start))
    if job.key == BACKUP and days_ago == 0:
        return Outcome(720, 2, f"{_line(start, 'INFO', 'dumping 214 tables')}{DISK_FULL}\n")
    if job.key == PRICE_FEED and days_ago == 1 and start.hour == 21 and 15 <= start.minute < 45:
        return Outcome(3, 22, f"{FEED_DOWN}\n")
    if job.key == "etl/load-warehouse" and days_ago == 3:
        seconds *= 2.8
    return Outcome(seconds, 0, long_log() if job.key == LONG_LOG else success(job.key, start, seconds))


def outcome_on_host(number: int, hosts: int) -> Outcome:
    """Return how the rolling run goes on the host with this number, from 1."""
    seconds = 250 * random.Random(number).uniform(0.96, 1.04)
    if number - hosts * 142 // 400 in (0, 1):
        return Outcome(seconds, 100, f"Reading package lists...\n{DPKG}\n")
    if number == hosts * 58 // 400:
        return Outcome(seconds, 1, f"Setting up openssl (3.5.4-1) ...\n{BAD_GATEWAY}\n")
    return Outcome(seconds, 0, "Reading package lists...\nSetting up openssl (3.5.4-1) ...\n")


def success(key: str, start: datetime, seconds: float) -> str:
    rows = int(seconds * 37) + 1
    lines = (f"{key} starts", f"{rows:,} rows read", f"{rows:,} rows written")
    return "".join(_line(start + timedelta(seconds=seconds * n / 2), "INFO", text) for n, text in enumerate(lines))


def long_log() -> str:
    return "".join(f"{NEEDLE}\n" if n == 38 else f"INFO  exported order {n}\n" for n in range(1, LONG_LINES + 1))


def fx_rates_failure(start: datetime) -> str:
    traceback = (
        "Traceback (most recent call last):",
        '  File "/opt/etl/fx.py", line 88, in main',
        '    rates = fetch(day, base="EUR")',
        '  File "/opt/etl/fx.py", line 41, in fetch',
        "    reply = client.get(url, timeout=10)",
        '  File "/opt/etl/net.py", line 27, in get',
        "    raise ConnectionError(reason)",
        REFUSED,
    )
    end = (
        (12, "INFO", f"cache is complete up to {start - timedelta(days=2):%F}"),
        (12, "INFO", f"31 currencies lack the rates of {start - timedelta(days=1):%F}"),
        (13, "INFO", "GET https://rates.internal/v2/daily?base=EUR"),
        (14, "WARN", "connection refused, try 1 of 4, next in 5 s"),
        (19, "WARN", "connection refused, try 2 of 4, next in 15 s"),
        (34, "WARN", "connection refused, try 3 of 4, next in 30 s"),
        (64, "ERROR", "giving up after 4 tries"),
        (64, "INFO", "rolled back, 0 rows written"),
    )
    count = FX_LINES - len(traceback) - len(end)
    checks = [(n * 12 / count, "INFO", f"{CURRENCIES[n % 15]}: 1,440 cached rates checked") for n in range(count)]
    lines = [_line(start + timedelta(seconds=after_s), level, text) for after_s, level, text in (*checks, *end)]
    return "".join(lines) + "\n".join(traceback) + "\n"


def _line(at: datetime, level: str, text: str) -> str:
    return f"\x1b[2m{at:%T}\x1b[0m \x1b[{COLOURS[level]}m{level:5}\x1b[0m {text}\n"
