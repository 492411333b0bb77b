"""Sends orders through a flow in a Django shop, and checks that each is shipped and billed once.

    python -m benchmarks.applications.orders    # up to 15 minutes; needs PostgreSQL and pip install '.[bench]'

The shop runs under Gunicorn with four workers, beside a PostgreSQL with its default settings. A web request stores an
order and calls `split`. Then `ship` has a part for each item, and `bill` follows. Eight customers order at once, and a
visitor loads the home page all the time.

One order in a hundred has a part without an address, which fails. One order is large, and its carrier is slow. When a
quarter of the orders is billed, new code is deployed with SIGHUP, while the second half of the orders comes in.

When all flows have ended, the program corrects the addresses. It runs the commands that `peercron report` prints,
until that exits with 0. Then it counts the rows in PostgreSQL. The exit status is 1 if a check fails.
"""

from __future__ import annotations

import argparse
import http.client
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from benchmarks.support.cluster import BenchmarkFailed, free_peers, free_ports, temporary_folder
from peercron.client import Connection
from peercron.client.node_directory import DEFAULT_FOLDER, START_LOCK, is_locked, read_record
from tests.e2e import postgres

WORKERS, CUSTOMERS = 4, 8
#: The number of parts of an ordinary order, and how long the carrier takes for each part of the large one.
PARTS, SLOW_CARRIER_S = 3, 2.0
#: `report` is asked at most this often.
ROUNDS_MAX: Final = 30
#: Limits a request, a command, the start and the end of the shop, and a time in which no run ends.
PATIENCE_S: Final = 120.0
POLL_S: Final = 0.2
LIVE: Final = ("queued", "running")
#: A command ends its line in the table of `report`.
COMMAND: Final = re.compile(r"(?m)  (peercron .*)$")

#: What must hold at the end -> the rows that contradict it.
CHECKS: Final = {
    "parts that were not shipped": "shop_part p WHERE NOT EXISTS (SELECT FROM shop_shipment WHERE part_id = p.id)",
    "parts that were shipped again": "(SELECT FROM shop_shipment GROUP BY part_id HAVING count(*) > 1) again",
    "orders that were not billed": "shop_order o WHERE NOT EXISTS (SELECT FROM shop_invoice WHERE order_id = o.id)",
    "orders that were billed again": "(SELECT FROM shop_invoice GROUP BY order_id HAVING count(*) > 1) again",
    "invoices that do not list the shipments of their order": """shop_invoice i WHERE shipments IS DISTINCT FROM (
        SELECT jsonb_agg(s.id ORDER BY p.id) FROM shop_shipment s JOIN shop_part p ON p.id = s.part_id
        WHERE p.order_id = i.order_id)""",
}


@dataclass(frozen=True, slots=True)
class Load:
    orders: int
    #: One of this many orders fails.
    one_in: int
    #: The number of parts of the large order.
    large: int

    def parts_of(self, order: int) -> list[dict[str, object]]:
        count, carrier_s = (self.large, SLOW_CARRIER_S) if order == self.orders * 3 // 4 else (PARTS, 0.0)
        fails = order % self.one_in == 1
        return [{"lacks_address": fails and n == 1, "carrier_s": carrier_s} for n in range(count)]


class Shop:
    """A copy of the project in a folder, with its server and its database."""

    def __init__(self, folder: Path, database: postgres.Database) -> None:
        self._folder, self.database, self._port = folder, database, free_ports(1)[0]
        self._environ = {name: value for name, value in os.environ.items() if not name.startswith("PEERCRON_")}
        self._environ |= {"BENCHMARK_DATABASE": str(database.folder), "DJANGO_SETTINGS_MODULE": "shop.settings"}
        self._server: subprocess.Popen[bytes] | None = None
        #: The status or the error of each request, and its seconds.
        self.answers: list[tuple[int | str, float]] = []

    @contextmanager
    def running(self) -> Iterator[None]:
        data = self._folder / DEFAULT_FOLDER
        shutil.copytree(Path(__file__).with_name("shop"), self._folder / "shop", ignore=lambda *_: ["__pycache__"])
        self._python("django", "migrate", "--run-syncdb").check_returncode()
        command = f"gunicorn shop.wsgi --workers {WORKERS} --bind 127.0.0.1:{self._port}".split()
        environ = self._environ | {"PEERCRON_PEERS": free_peers(1)[0], "HOME": str(self._folder)}
        with (self._folder / "log").open("wb") as log:
            server = self._server = subprocess.Popen(
                [sys.executable, "-m", *command], cwd=self._folder, env=environ, stdout=log, stderr=log
            )
        try:
            wait_for(lambda: read_record(data)[1] and len(self.get("/v1/jobs")["jobs"]) == 3, "the jobs of the shop")
            yield
        finally:
            server.terminate()
            server.wait(PATIENCE_S)
            wait_for(lambda: not is_locked(data / START_LOCK), "the end of the node")

    def deploy(self) -> None:
        assert self._server is not None
        settings = self._folder / "shop" / "settings.py"
        settings.write_text(settings.read_text().replace("RELEASE = 1", "RELEASE = 2"))
        self._server.send_signal(signal.SIGHUP)

    def request(self, path: str, body: object = None) -> None:
        began_s = time.monotonic()
        try:
            with closing(http.client.HTTPConnection("127.0.0.1", self._port, timeout=PATIENCE_S)) as site:
                site.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body))
                response = site.getresponse()
                response.read()
                answer: int | str = response.status
        except (OSError, http.client.HTTPException) as error:
            answer = type(error).__name__
        self.answers.append((answer, time.monotonic() - began_s))

    def count(self, rows: str) -> int:
        """Return the number of rows, or -1 if PostgreSQL refuses the connection."""
        result = self.database.run(f"SELECT count(*) FROM {rows}")  # noqa: S608 - only texts of this file
        if "too many clients" in result.stderr:
            return -1
        if result.returncode:
            raise BenchmarkFailed(result.stderr)
        return int(result.stdout)

    def peercron(self, *words: str) -> subprocess.CompletedProcess[str]:
        return self._python("peercron", *words, PEERCRON_ADDR=self._url())

    def get(self, path: str) -> Any:
        return Connection([self._url()], PATIENCE_S).request("GET", path).json

    def wait_until_idle(self, is_enough: Callable[[], bool] = lambda: False) -> None:
        """Wait until no call waits and no run is live. Raises BenchmarkFailed if the same work stays for too long."""
        work, until_s = None, 0.0
        while not is_enough():
            calls = sum(each["items"] for each in self.get("/v1/queues")["queues"] if each["name"] == "split")
            runs = [each["id"] for state in LIVE for each in self.get(f"/v1/runs?state={state}")["runs"]]
            if work != (now := (calls, runs, self.count("shop_shipment"))):
                work, until_s = now, time.monotonic() + PATIENCE_S
            elif not calls and not runs:  # for the second time, because one look may fall between two steps
                return
            elif time.monotonic() > until_s:
                raise BenchmarkFailed(f"{calls} calls and the runs {runs[:5]} have waited for {PATIENCE_S:g} s")
            time.sleep(5 * POLL_S)

    def _url(self) -> str:
        record, serves = read_record(self._folder / DEFAULT_FOLDER)
        if record is None or not serves:
            raise BenchmarkFailed("the node of the shop has ended")
        return record.urls[0]

    def _python(self, *words: str, **environ: str) -> subprocess.CompletedProcess[str]:
        command, more = [sys.executable, "-m", *words], {"cwd": self._folder, "env": self._environ | environ}
        return subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=False, **more)


def wait_for(condition: Callable[[], object], what: str) -> None:
    until_s = time.monotonic() + PATIENCE_S
    while not condition():
        if time.monotonic() > until_s:
            raise BenchmarkFailed(f"waited {PATIENCE_S:g} s for {what}")
        time.sleep(POLL_S)


@contextmanager
def visitor(shop: Shop) -> Iterator[None]:
    """Load the home page again and again until the end of the block."""
    has_ended = threading.Event()

    def visit() -> None:
        while not has_ended.wait(POLL_S):
            shop.request("/")

    thread = threading.Thread(target=visit)
    thread.start()
    try:
        yield
    finally:
        has_ended.set()
        thread.join()


def sell(shop: Shop, load: Load) -> None:
    """Place all orders, with a deployment in between, and wait for their flows."""

    def place(order: int) -> None:
        shop.request(f"/orders/{order}", load.parts_of(order))

    orders, half = range(1, load.orders + 1), load.orders // 2
    with ThreadPoolExecutor(CUSTOMERS) as customers:
        list(customers.map(place, orders[:half]))
        shop.wait_until_idle(lambda: shop.count("shop_invoice") >= half // 2)
        print(f"deployment after {shop.count('shop_invoice'):,} invoices", flush=True)
        shop.deploy()
        list(customers.map(place, orders[half:]))
    shop.wait_until_idle()


def repair(shop: Shop) -> int:
    """Run the commands that `report` prints, until it has none or is content. Returns its last exit status."""
    for round_ in range(ROUNDS_MAX):
        began_s, report = time.monotonic(), shop.peercron("report")
        print(f"$ peercron report    # exits with {report.returncode} after {time.monotonic() - began_s:.1f} s")
        print(report.stdout + report.stderr, end="", flush=True)
        commands = list(dict.fromkeys(COMMAND.findall(report.stdout)))
        if not report.returncode or not commands or round_ == ROUNDS_MAX - 1:
            break
        for command in commands:
            done = shop.peercron(*shlex.split(command, comments=True)[1:])
            print(f"$ {command}    # exits with {done.returncode}\n{done.stdout}{done.stderr}", end="", flush=True)
        shop.wait_until_idle()
    return report.returncode


def run(shop: Shop, load: Load) -> dict[str, int]:
    """Return the number of violations of each check."""
    began_s = time.monotonic()
    with shop.running(), visitor(shop):
        sell(shop, load)
        print(f"{shop.count('shop_invoice'):,} invoices after {time.monotonic() - began_s:.0f} s", flush=True)
        corrected = shop.database.rows("UPDATE shop_part SET lacks_address = false WHERE lacks_address RETURNING id")
        print(f"corrected the address of {len(corrected):,} parts", flush=True)
        status = repair(shop)
    answers, slowest_s = Counter(answer for answer, _ in shop.answers), max(seconds for _, seconds in shop.answers)
    print(f"answers of the site: {dict(answers)}; the slowest took {slowest_s:.1f} s")
    return {
        "orders that the shop has not stored": load.orders - shop.count("shop_order"),
        **{name: shop.count(rows) for name, rows in CHECKS.items()},
        "releases that shipped nothing": 2 - shop.count("(SELECT DISTINCT release FROM shop_shipment) releases"),
        "requests that failed": answers.total() - answers[200] - answers[201],
        "connections that PostgreSQL refused": (shop.database.folder / "log").read_text().count("too many clients"),
        "exit status of the last report": status,
    }


def main(words: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--orders", type=int, default=2_000)
    parser.add_argument("--one-in", type=int, default=100, metavar="N", help="one of N orders fails")
    parser.add_argument("--large", type=int, default=200, metavar="N", help="the large order has N parts")
    parser.add_argument("--keep", action="store_true", help="keep the folder with the shop's log and data")
    arguments = parser.parse_args(words)
    if reason := postgres.missing():
        parser.error(reason)
    with temporary_folder(arguments.keep) as folder, postgres.database(settings=()) as database:
        if arguments.keep:
            print(f"the log and the data are in {folder}")
        violations = run(Shop(folder, database), Load(arguments.orders, arguments.one_in, arguments.large))
    for name, count in violations.items():
        print(f"{'FAILED' if count else 'ok':6} {name}: {count:,}")
    return int(any(violations.values()))


if __name__ == "__main__":
    sys.exit(main())
