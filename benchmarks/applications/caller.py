"""The caller of `benchmarks.applications.calls_beside_celery`. Its argument is the module with the functions.

For each line "FUNCTION CALLS AT_ONCE" of its input, it makes the calls, checks their results, and prints a line.
"""

from __future__ import annotations

import importlib
import sys
from typing import Final

#: How many calls may run at a time.
CONCURRENCY: Final = 2
#: Timeout for one result.
RESULT_S: Final = 120


def main() -> None:
    module = importlib.import_module(sys.argv[1])
    for line in sys.stdin:
        name, calls, at_once = line.split()
        for _ in range(int(calls) // int(at_once)):
            waiting = [module.enqueue(getattr(module, name), number, 1) for number in range(int(at_once))]
            if (results := list(map(module.result, waiting))) != list(range(1, int(at_once) + 1)):
                sys.exit(f"wrong results: {results}")
        print("done", flush=True)


if __name__ == "__main__":
    main()
