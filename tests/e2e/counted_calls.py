"""The application of `calls_under_upgrades`, which runs with this release and with the last one.

    python -m counted_calls serve PEER LOG_LEVEL
    python -m counted_calls call FIRST END STEP

Each event is a line in the file `events`: its kind, the call's number, a detail, and the release of the process.
"""

import os
import signal
import sys
from collections import deque

import peercron

#: A caller has this many calls whose results it has not fetched.
WINDOW = 8
RESULT_S = 120


def record(kind, number, detail):
    descriptor = os.open("events", os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o644)
    os.write(descriptor, f"{kind} {number} {detail} {peercron.__version__}\n".encode())
    os.close(descriptor)


@peercron.job(concurrency={"per_job": 4, "per_node": 4}, retry={"max": 20, "backoff": "fixed", "base": "1s"})
def double(ctx, number: int) -> int:
    record("ran", number, ctx.item_id)
    return 2 * number


def call(numbers):
    from counted_calls import double  # under the name that the application knows

    waiting = deque()
    for number in numbers:
        try:
            waiting.append((number, put := double.enqueue_sync(number)))
            record("acknowledged", number, int(put))
        except peercron.PeercronError as error:
            record("unknown" if isinstance(error, peercron.OutcomeUnknown) else "refused", number, type(error).__name__)
        while len(waiting) > (WINDOW if number != numbers[-1] else 0):
            earlier, put = waiting.popleft()
            record("result", earlier, put.result_sync(timeout=RESULT_S))


if __name__ == "__main__" and sys.argv[1] == "call":
    call(range(*map(int, sys.argv[2:])))
elif __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    options = ["--log-level", sys.argv[3]]
    peercron.start_in_thread(jobs=["counted_calls"], peers=sys.argv[2], in_process=True, options=options)
    record("attached", os.getpid(), "-")
    signal.pause()
