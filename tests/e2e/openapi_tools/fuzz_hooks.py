"""The hooks of schemathesis. Only its own environment can import this module.

Random names find nothing. So most requests get the names of objects that exist.
"""

import gzip
import os
import zlib
from collections import Counter
from contextlib import suppress
from pathlib import Path
from random import Random
from urllib.parse import quote

import requests
import schemathesis

URL, ADMIN = os.environ["FUZZED_URL"], {"Authorization": os.environ["FUZZED_AUTHORIZATION"]}
#: Requests delete and change the objects, so an operation gets new ones after this many.
REQUESTS_PER_OBJECT = 20
#: How long the fuzzer listens to a stream, or to a request that has asked to wait.
LISTEN_S = 0.3
PAST_DAYS = {"from": "2026-01-01T00:00:00Z", "to": "2026-01-03T00:00:00Z", "force": True}
DEFINE_A_JOB = ("POST /v1/jobs", "PUT /v1/jobs/{name}", "PATCH /v1/jobs/{name}", "POST /v1/jobs/{name}:move")
NAMING_FIELDS = {"token", "scheduler", "job", "client"}
TASKS = {"command", "script", "script_file", "http", "tcp", "class", "container", "application"}

last_job = {}
sent = Counter()
objects = {}


def ask(method, path, body=None):
    return requests.request(method, f"{URL}/v1/{path}", json=body, headers=ADMIN, timeout=60).json()


def create(path, name):
    """Create an object for a route. Returns the parameters and the fields that name it."""
    found = {"namespace": "default", "name": name, "key": name, "number": 1, "job": name, "client": 0}
    match subject := path.removeprefix("/v1/").partition("/")[0].partition(":")[0]:
        case "jobs" | "runs" | "flows" | "backfills":
            for command in ("true", "sleep 5" if path.endswith(":cancel") else "echo the disk is full; false"):
                ask("PUT", f"jobs/{name}", {"shell": command, "schedule": "0 2 * * *"})
            if subject == "flows":
                ask("PUT", f"jobs/{name}-next", {"shell": "true", "after": [name]})
            if subject == "backfills":
                found["id"] = ask("POST", f"jobs/{name}:backfill", PAST_DAYS).get("id")
            else:
                found["id"] = ask("POST", f"jobs/{name}:run").get("id")
        case "hooks":
            ask("PUT", f"jobs/{name}", {"shell": "true", "webhook": True})
        case "queues":
            first, _ = (ask("POST", f"queues/default/{name}/items", {"payload": n}) for n in range(2))
            found |= {"id": first.get("id"), "token": ask("POST", f"queues/default/{name}:receive").get("token")}
        case "locks" | "fence":
            found["token"] = ask("POST", f"locks/default/{name}:acquire", {"owner": "a"}).get("token")
        case "clients":
            found["id"] = ask("POST", "clients").get("client")
        case "state" | "secrets":
            ask("PUT", f"{subject}/default/{name}", 1 if subject == "state" else {"value": "open-sesame"})
        case "pools" | "calendars":
            ask("PUT", f"{subject}/{name}", {"size": 1} if subject == "pools" else {"days": ["sun"]})
        case "channels":
            ask("PUT", f"channels/{name}", {"kind": "webhook", "target": f"{URL}/livez"})
        case "namespaces":
            ask("PUT", f"namespaces/{name}", {})
            found["namespace"] = name
        case "application-jobs":
            found["scheduler"] = ask("POST", "schedulers", {"label": name}).get("scheduler")
            declared = {"job": name, "scheduler": found["scheduler"], "function": "f", "schedule": "s", "next_ms": 1}
            ask("POST", "application-jobs:declare", declared)
        case "members":
            found["name"] = "n1"
    return {key: value for key, value in found.items() if value is not None}


@schemathesis.hook
def before_load_schema(context, raw_schema):
    """Drop the rules about which keys of a job go together. The search for each combination takes minutes."""
    for name in ("JobTable", "JobPut"):
        for keyword in ("if", "then", "not"):
            del raw_schema["components"]["schemas"][name][keyword]
    loosen_tuples(raw_schema["components"]["schemas"])


def loosen_tuples(part):
    """schemathesis turns `prefixItems` of a response into an older form, which its own validator then refuses."""
    if isinstance(part, dict) and "prefixItems" in part:
        part["items"] = {"anyOf": part.pop("prefixItems")}
    for each in part.values() if isinstance(part, dict) else part if isinstance(part, list) else ():
        loosen_tuples(each)


@schemathesis.serializer("application/toml")
def as_text(context, value):
    return str(value).encode(errors="replace")


@schemathesis.serializer("application/gzip")
def as_gzip(context, value):
    return gzip.compress(repr(value).encode(), mtime=0)


def plausible_job(generated, number):
    """Return a valid job with two of the values that are new. A job with dozens of random keys is always refused."""
    new = [key for key, value in generated.items() if (key, value) not in last_job.items()]
    last_job.update(generated)
    chosen = {key: generated[key] for key in Random(number).sample(new, min(2, len(new)))}
    return chosen if chosen.keys() & TASKS else {"shell": "true"} | chosen


@schemathesis.hook
def before_call(context, case, kwargs):
    label = case.operation.label
    number = sent[label]
    sent[label] += 1
    if not number:
        ask("POST", "cluster:resume")
        ask("POST", "members/n1:undrain")
        with Path("operations").open("a") as operations:
            print(label, file=operations)
    if case.headers and number % 5:  # a used key or a random revision ends a request early
        for header in ("Idempotency-Key", "Idempotency-Since", "If-Match", "If-None-Match"):
            case.headers.pop(header, None)
    if label in DEFINE_A_JOB and isinstance(case.body, dict) and number % 8:
        name = {"name": f"job{sent.total()}"} if case.method == "POST" else {}
        case.body = name | plausible_job(case.body, number)
    if number % REQUESTS_PER_OBJECT == 0:
        objects[label] = create(case.path, f"o{zlib.crc32(label.encode())}-{number}")
    known, parameters = objects[label], case.path_parameters or {}
    if number % 4 or parameters.get("name") == "fuzzer":  # it must not revoke its own token
        for name in parameters.keys() & known.keys():
            case.path_parameters[name] = quote(str(known[name]), safe="")
        if isinstance(case.body, dict):
            case.body |= {name: known[name] for name in case.body if name in known.keys() & NAMING_FIELDS}


def send(adapter, request, _send=requests.adapters.HTTPAdapter.send, **options):
    """Send a request, and hang up if it rightly goes on for long."""
    waits = any(word in f"{request.url} {request.body}" for word in ("wait=", '"wait"', "index=", "follow=", "watch="))
    if not waits and "/v1/events" not in request.url:
        return _send(adapter, request, **options)
    try:
        response = _send(adapter, request, **options | {"timeout": LISTEN_S})
    except requests.ReadTimeout:
        response = requests.get(f"{URL}/livez", timeout=60)
        response.headers["Hung-Up"] = "1"
        return response
    if "Content-Length" not in response.headers:
        with suppress(requests.ConnectionError):
            next(response.iter_content(None), None)
        response.close()
        response._content = b""
        response.headers.update({"Hung-Up": "1", "Content-Type": "text/plain"})
    return response


requests.adapters.HTTPAdapter.send = send


@schemathesis.check
def documented_answer(context, response, case):
    """Unlike `not_a_server_error`, this check allows 503 and 504, by which a node reports the state of its cluster."""
    assert response.status_code != 500, "the handler has crashed"
    if "hung-up" in response.headers or response.status_code in (404, 405):
        return
    if "peercron-index" not in response.headers:  # the request was not valid HTTP
        return
    schemathesis.checks.status_code_conformance(context, response, case)
    schemathesis.checks.response_schema_conformance(context, response, case)
