"""A program with the SDKs of OpenTelemetry and Sentry. It prints what they have seen of its calls."""

import json
import logging

import sentry_sdk
import tracing
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from sentry_sdk.integrations.logging import LoggingIntegration

import peercron
from peercron.errors import CallFailed

trace.set_tracer_provider(TracerProvider())


def observe(ctx):
    """Ask for one retry, and then return the trace and the attempts."""
    if ctx.last_checkpoint is None:
        raise peercron.RetryLater(0.01)
    attempt, run_id = ctx.last_checkpoint
    return trace.get_current_span().get_span_context().trace_id % 2**50, [attempt, ctx.attempt, run_id == ctx.run_id]


@peercron.job
async def in_the_loop(ctx):
    await ctx.checkpoint([ctx.attempt, ctx.run_id])
    return observe(ctx)


@peercron.job
def in_a_thread(ctx):
    ctx.checkpoint([ctx.attempt, ctx.run_id])
    return observe(ctx)


@peercron.job(in_process=False)
def in_a_process(ctx):
    ctx.checkpoint([ctx.attempt, ctx.run_id])
    return observe(ctx)


def fail_as(user):
    if user == "interrupt":
        raise KeyboardInterrupt
    if user:
        sentry_sdk.set_user({"id": user})
    raise ValueError(f"declined for {user}")


@peercron.job(retry=False)
def charge(user: str):
    fail_as(user)


@peercron.job(retry=False)
async def refund(user: str):
    fail_as(user)


def exception_of(call):
    try:
        return call.result_sync("1m")
    except CallFailed as failed:
        return failed.exception


class InMemory(sentry_sdk.Transport):
    def capture_envelope(self, envelope):
        pass  # `keep` has seen the event, and nothing leaves the process


def main():
    events = []

    def keep(event, _):
        events.append([event["exception"]["values"][-1]["type"], event.get("user", {}).get("id")])

    logging.basicConfig()
    integrations = [LoggingIntegration(event_level=logging.ERROR)]
    sentry_sdk.init("http://key@sentry.invalid/1", transport=InMemory, before_send=keep, integrations=integrations)
    peercron.start_in_thread(jobs=[charge], in_process=True)
    with tracing.tracer.start_as_current_span("request") as request:
        calls = [each.enqueue_sync() for each in (in_the_loop, in_a_thread, in_a_process)]
    traces, attempts = zip(*[call.result_sync("1m") for call in calls], strict=True)
    interrupts = [exception_of(each.enqueue_sync("interrupt")) for each in (charge, refund)]
    for each in (charge, refund):
        for user in ("ann", ""):
            exception_of(each.enqueue_sync(user))
    seen = {"request": request.get_span_context().trace_id % 2**50, "traces": traces, "attempts": attempts}
    print(json.dumps(seen | {"interrupts": interrupts, "events": events}))


if __name__ == "__main__":
    main()
