"""A program whose flows go wrong. It prints the failures that its log and Sentry have heard of."""

import json
import logging
import sys
import time
from decimal import Decimal

import sentry_sdk
from sentry_sdk.integrations.logging import LoggingIntegration

import peercron

HEARD, TRACKED = [], []


@peercron.job(flow={"overlap": "queue_all"})
def split(parts):
    return {"sizes": parts, "total": Decimal("9.50")}


@peercron.job(after="split", for_each={"step": "split", "result": "sizes", "param": "size"})
def ship(size: int):
    return "x" * size


@peercron.job(after="ship")
def count(ctx):
    return len("".join(part or "" for part in ctx.results.get("ship", {}).get("parts", ())))


@peercron.job(after="count")
def bill(ctx):
    ctx.state.put("billed", [ctx.results["count"], ctx.results["split"]["total"]])


class Listener(logging.Handler):
    def emit(self, record):
        HEARD.append(record.getMessage())


class InMemory(sentry_sdk.Transport):
    """Takes the place of Sentry's server, so that nothing leaves the process."""

    def capture_envelope(self, envelope):
        if event := envelope.get_event():
            TRACKED.append(event["logger"])


if __name__ == "__main__":
    logging.basicConfig()
    logging.getLogger("peercron.job").addHandler(Listener(logging.WARNING))
    integrations = [LoggingIntegration(event_level=logging.ERROR)]
    sentry_sdk.init("http://key@sentry.invalid/1", transport=InMemory, integrations=integrations)
    node = peercron.start_in_thread(jobs=[split], in_process=sys.argv[1] == "inside")
    node.ready(60)
    for parts in ("no list", [1, 20_000], ["many"], [1, 2]):
        split.enqueue_sync(parts)
    for _ in range(600):
        if billed := node.client.state.get("billed"):
            break
        time.sleep(0.1)
    print("result", json.dumps([billed, HEARD, TRACKED]))
