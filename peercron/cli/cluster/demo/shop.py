"""The programs of the demo's shop: `python shop.py NAME` runs one of them.

The demo copies this file into its directory. It imports only the standard library, so it starts fast. The programs work
on made-up orders that follow from the slot, and store nothing that grows. They sleep to take a visible time.
"""

# ruff: noqa: TID251 these are programs of their own, with the real clock

from __future__ import annotations

import json
import os
import random
import sqlite3
import sys
import time
import traceback
from collections import Counter
from collections.abc import Callable
from contextlib import closing
from datetime import datetime
from types import TracebackType

RATES = {"EUR": 1.0, "USD": 0.92, "GBP": 1.17, "CHF": 1.05, "SEK": 0.088, "NOK": 0.086, "PLN": 0.23, "JPY": 0.0061}
#: The feed of the rates is incomplete for the slots in this part of every two minutes since the start of the demo.
BROKEN_S, PERIOD_S = range(15, 30), 120
#: This long after such a slot the feed is complete again, so a retry of the flow succeeds.
REPAIRED_S = 10
GOODS = ("kettle", "lamp", "chair", "teapot", "blanket", "shelf", "mirror", "rug")
COLOURS = {"INFO": 36, "DONE": 32, "WARN": 33}

Order = tuple[int, str, str, int]


def log(level: str, text: str, pause_s: float = 0.0) -> None:
    sys.stdout.write(f"\x1b[2m{time.strftime('%H:%M:%S')}\x1b[0m \x1b[{COLOURS[level]}m{level}\x1b[0m {text}\n")
    sys.stdout.flush()
    time.sleep(pause_s * random.uniform(0.7, 1.3))


def print_error(kind: type[BaseException], error: BaseException, frames: TracebackType | None) -> None:
    """Print the frames of this file, and the error in red. Python colours tracebacks itself only from 3.13 on."""
    every = traceback.extract_tb(frames)
    file = print_error.__code__.co_filename  # Python 3.15 deletes `__file__` before it calls this hook
    own = [("shop.py", each.lineno or 0, each.name, each.line) for each in every if each.filename == file]
    stack, last = "".join(traceback.format_list(own)), traceback.format_exception_only(kind, error)[-1].rstrip()
    sys.stderr.write(f"Traceback (most recent call last):\n{stack}\x1b[1;31m{last}\x1b[0m\n")


def orders() -> list[Order]:
    """Return customer, article, currency and cents of each order of the slot. All steps of a flow get the same."""
    dice = random.Random(os.environ.get("PEERCRON_SLOT"))
    return [
        (dice.randrange(300), dice.choice(GOODS), dice.choice(list(RATES)), dice.randrange(-200, 9_000))
        for _ in range(dice.randrange(400, 700))
    ]


def leave_result(**values: object) -> None:
    """Pass values to the later steps of the flow."""
    with open(os.environ.get("PEERCRON_RESULT", os.devnull), "w", encoding="utf-8") as file:
        json.dump(values, file)


def export_orders() -> None:
    found = orders()
    for first in range(0, len(found), 150):
        log("INFO", f"read orders {first + 1} to {min(first + 150, len(found))}", 0.25)
    log("DONE", f"{len(found)} orders")


def clean_orders() -> None:
    found = orders()
    for number, (_, article, currency, cents) in enumerate(found, 1):
        if cents <= 0:
            log("WARN", f"dropped order {number}: a {article} for {cents / 100:.2f} {currency}", 0.12)
    log("DONE", f"{sum(cents > 0 for *_, cents in found)} are valid")


def clean_users() -> None:
    counts = Counter(customer for customer, *_ in orders())
    log("INFO", f"{sum(count > 1 for count in counts.values())} customers have ordered more than once", 0.9)
    log("DONE", f"{len(counts)} customers")


def fx_rates() -> None:
    feed = json.dumps(RATES)
    slot_s, began_s = datetime.fromisoformat(os.environ["PEERCRON_SLOT"]).timestamp(), os.path.getmtime(__file__)
    if int(slot_s - began_s) % PERIOD_S in BROKEN_S and time.time() < slot_s + REPAIRED_S:
        feed = feed[: feed.index("SEK") + 2]
    for currency, count in sorted(Counter(currency for _, _, currency, _ in orders()).items()):
        log("INFO", f"{currency}: {count} orders need a rate", 0.08)
    log("INFO" if feed.endswith("}") else "WARN", f"the feed has {len(feed)} bytes")
    rates = json.loads(feed)
    leave_result(**rates)
    log("DONE", f"{len(rates)} rates")


def revenue() -> None:
    euros: Counter[str] = Counter()
    for _, article, currency, cents in orders():
        euros[article] += round(max(cents, 0) * float(os.environ[f"PEERCRON_FROM_FX_RATES_{currency}"]) / 100)
    for article, amount in euros.most_common():
        log("INFO", f"{article:<8} {amount:>6,} EUR", 0.15)
    leave_result(euros=euros.total())
    log("DONE", f"{euros.total():,} EUR")


def publish() -> None:
    log("INFO", f"the revenue of {os.environ['PEERCRON_SLOT']} is {os.environ['PEERCRON_FROM_REVENUE_EUROS']} EUR", 0.6)
    log("DONE", "published")


def open_database() -> closing[sqlite3.Connection]:
    """Open the database that $DATABASE names. It must exist."""
    log("INFO", f"opening {os.environ['DATABASE']}", 0.3)
    return closing(sqlite3.connect(f"file:{os.environ['DATABASE']}?mode=rw", uri=True))


def bill() -> None:
    due = [(customer, cents) for customer, _, _, cents in orders() if cents > 0]
    log("INFO", f"{len(due)} orders are due", 0.2)
    with open_database() as database:
        database.execute("CREATE TEMP TABLE due (customer, cents)")
        database.executemany("INSERT INTO due VALUES (?, ?)", due)
        (customers,) = database.execute("SELECT count(DISTINCT customer) FROM due").fetchone()
    log("DONE", f"{customers} customers")


def check_database() -> None:
    with open_database() as database:
        log("DONE", database.execute("PRAGMA integrity_check").fetchone()[0])


def reindex() -> None:
    found, batches = orders(), 50
    index: Counter[str] = Counter()
    for batch in range(batches):
        index.update(article for _, article, _, _ in found[batch::batches])
        log("INFO", f"batch {batch + 1} of {batches}: {index.total()} orders are in the index", 0.5)
    log("DONE", f"{index.total()} indexed")


def best_seller() -> None:
    ((article, count),) = Counter(article for _, article, _, _ in orders()).most_common(1)
    log("DONE", f"{article}: {count} sold")


def disk_space() -> None:
    disk = os.statvfs(".")
    log("DONE", f"{disk.f_bavail * disk.f_frsize >> 20:,} MiB free")


PROGRAMS: dict[str, Callable[[], None]] = {
    program.__name__: program
    for program in (
        export_orders,
        clean_orders,
        clean_users,
        fx_rates,
        revenue,
        publish,
        bill,
        check_database,
        reindex,
        best_seller,
        disk_space,
    )
}

if __name__ == "__main__":
    sys.excepthook = print_error
    PROGRAMS[sys.argv[1]]()
