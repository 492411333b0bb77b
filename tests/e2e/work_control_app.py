"""Jobs with groups, a rate, priorities, `lock_per` and `for_each`. As a program, it uses them and checks the results.

Its argument says where they run: "inside" this process, "outside" in processes of their own, or on another "node".
"""

import logging
import os
import sys
import time

import peercron

API, GATE = peercron.Pool("default.api", 10, rate="2/s"), peercron.Pool("default.gate", 1)
MANY = {"concurrency": {"per_node": 4}}
TEXT = "Zoë /\r\n\x00<b>"


def until(condition):
    while not (found := condition()):
        time.sleep(0.05)
    return found


@peercron.job(retry={"max": 1, "base": "200ms"}, **MANY)
def in_turn(ctx, trouble: str = "") -> int:
    if trouble and ctx.attempt == 1:
        if trouble == "exit":
            os._exit(9)
        raise peercron.RetryLater
    return ctx.state.incr("turns")


@peercron.job(pool=API, **MANY)
def fetch() -> float:
    return time.time()


@peercron.job(pool=GATE, **MANY)
def bulk(ctx) -> int:
    until(lambda: ctx.state.get("open"))
    return ctx.state.incr("passed")


@peercron.job(pool=GATE, priority=5)
def urgent(ctx) -> int:
    return ctx.state.incr("passed")


@peercron.job(flow={"overlap": "queue_all"})
def listing():
    return {"files": ["a b", "a b", "c"]}


@peercron.job(
    after="listing",
    for_each={"step": "listing", "result": "files", "param": "file"},
    lock="file",
    lock_per="file",
    **MANY,
)
def convert(ctx, file):
    holders = ctx.state.incr(f"holders-{file[0]}")
    until(lambda: ctx.state.get("holders-c"))  # the last part passes the one that waits for its lock
    if file != "c":
        ctx.state.incr("holders-a", -1)
    return {file: holders}


@peercron.job(after="convert")
def publish(ctx):
    ctx.state.put("published", ctx.results["convert"]["parts"])


def check(client, place):
    first = in_turn.using(group=TEXT, delay="1h").enqueue_sync()
    troubles = ["raise", "" if place == "inside" else "exit", ""]
    calls = [in_turn.using(group=TEXT, priority=at).enqueue_sync(each) for at, each in enumerate(troubles)]
    assert in_turn.using(group=17).enqueue_sync().result_sync() == 1
    assert in_turn.cancel_sync(first)
    assert [call.result_sync() for call in calls] == [2, 3, 4]

    begun_s, calls = time.time(), [fetch.enqueue_sync() for _ in range(5)]
    assert max(call.result_sync() for call in calls) - begun_s >= 1.99

    calls = [bulk.enqueue_sync() for _ in range(3)]
    until(lambda: calls[0].status_sync() == "running")
    calls.append(urgent.enqueue_sync())
    fetch.enqueue_sync().result_sync()  # so the leader has planned since
    client.state.put("open", True)
    assert [call.result_sync() for call in calls] == [1, 3, 4, 2]

    listing.enqueue_sync()
    assert until(lambda: client.state.get("published")) == [{"a b": 1}, {"a b": 1}, {"c": 1}]


if __name__ == "__main__":
    logging.basicConfig()
    if sys.argv[1] == "node":
        check(peercron.SyncClient(), "node")
    else:
        node = peercron.start_in_thread(jobs=[fetch], in_process=sys.argv[1] == "inside")
        node.ready(60)
        check(node.client, sys.argv[1])
    print("all hold")
