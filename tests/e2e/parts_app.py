"""Jobs with parts in an application. As a program, it runs one of them, and prints how many parts ran at a time.

Its arguments are the job, and where the parts run: "inside" this process, or "outside" in processes of their own.
"""

import sys
import time

import peercron

ELEMENTS, PATIENCE_S = 6, 60


def each(step):
    return {"after": step, "for_each": {"step": step, "result": "all", "param": "n"}}


def stay(ctx, together):
    """Wait until so many parts have run at a time, and then give further ones the time to start."""
    ctx.state.put(f"seen-{ctx.state.incr('running')}", True)
    until_s = time.monotonic() + PATIENCE_S
    while not ctx.state.get(f"seen-{together}") and time.monotonic() < until_s:
        time.sleep(0.05)
    time.sleep(0.3)
    ctx.state.incr("running", -1)
    ctx.state.incr("ended")


def elements():
    return {"all": list(range(ELEMENTS))}


@peercron.job(overlap="allow", concurrency={"per_node": 2})
def default():
    return elements()


@peercron.job(**each("default"), overlap="queue_all")
def by_default(ctx, n):
    stay(ctx, 2)


@peercron.job
def explicit():
    return elements()


@peercron.job(**each("explicit"), concurrency={"per_job": ELEMENTS})
def by_concurrency(ctx, n):
    stay(ctx, ELEMENTS)


@peercron.cron("0 0 29 2 *", mode="parallel", shards=ELEMENTS)
def shards(ctx):
    stay(ctx, ELEMENTS)


if __name__ == "__main__":
    job, place = sys.argv[1:]
    node = peercron.start_in_thread(jobs=[default], in_process=place == "inside")
    while len(node.client.jobs.list()) < 5:
        time.sleep(0.05)
    runs = 2 if job == "default" else 1
    for _ in range(runs):
        node.client.jobs.run(job)
    while node.client.state.get("ended") != runs * ELEMENTS:
        time.sleep(0.05)
    print(f"{max(n for n in range(1, 2 * ELEMENTS + 1) if node.client.state.get(f'seen-{n}'))} at a time")
