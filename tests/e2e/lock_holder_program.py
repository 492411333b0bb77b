"""A program that holds a lock and writes to a database, but never checks whether it still has the lock.

    python -m tests.e2e.lock_holder_program URL DATABASE_FOLDER

It writes once after it got the lock, and once for each line on its standard input. It prints the result of each write.
"""

from __future__ import annotations

import sys
from pathlib import Path

from peercron import SyncClient
from peercron.errors import LeaseLost
from tests.e2e.postgres import Database, binary

RESOURCE = "reports/db"
TTL = "1s"


def write(database: Database, token: int, text: str) -> str:
    """Write with this fencing token. Returns "written" or the error message of the database."""
    script = f"BEGIN; SELECT fence('{RESOURCE}', {token}); INSERT INTO reports VALUES ({token}, '{text}'); COMMIT;"
    result = database.run(script)
    return "written" if result.returncode == 0 else " ".join(result.stderr.split())


def main(url: str, folder: str) -> None:
    database = Database(binary("psql") or "", Path(folder))
    try:
        with SyncClient(url) as client, client.lock(RESOURCE, ttl=TTL, wait="20s") as lock:
            print(lock.token, write(database, lock.token, "first"), flush=True)
            for line in sys.stdin:
                print(lock.token, write(database, lock.token, line.strip()), flush=True)
    except LeaseLost as error:
        print(error, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
