"""A program with a flow. RELEASE chooses the signature of its last step, and its arguments what it does."""

import json
import os
import sys
import time
from pathlib import Path

import peercron

RELEASE = os.environ["RELEASE"]


@peercron.job
def split(customer=None):
    pass


@peercron.job(after="split", retry=0)
def check():
    if RELEASE == "old":
        raise ConnectionError


if RELEASE == "old":

    @peercron.job(after="check", description=RELEASE)
    def clean(customer=None):
        return {"cleaned": customer}

elif RELEASE == "renamed":

    @peercron.job(after="check", description=RELEASE)
    def clean(client=None):
        return {"cleaned": client}

else:

    @peercron.job(after="check", description=RELEASE)
    def clean(client=None, customer=None):
        return {"cleaned": client or customer}


def until(condition):
    for _ in range(600):
        if condition():
            return
        time.sleep(0.1)
    raise TimeoutError


def ended(jobs, flow_id):
    until(lambda: jobs.find_flow(flow_id)["state"] != "running")
    last = jobs.find_flow(flow_id)["steps"][-1]
    return [flow_id, last["state"], last["result"], last["reason"]]


if __name__ == "__main__":
    place, *actions = sys.argv[1:]
    node = peercron.start_in_thread(jobs=[split], in_process=place == "inside")
    node.ready(60)
    jobs, ends = node.client.jobs, []
    until(lambda: any(each.get("description") == RELEASE for each in jobs.list()))
    for action in actions:
        flow = jobs.run("split", params={"customer": "7"}) if action == "begin" else jobs.retry_flow(action)
        ends.append(ended(jobs, flow["id"]))
    Path("ends").write_text(json.dumps(ends), encoding="utf-8")
