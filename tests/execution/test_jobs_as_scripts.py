"""A function in a process of its own does what it does as `python job.py`, or its run fails."""

from __future__ import annotations

import asyncio
import gzip
import json
import lzma
import math
import os
import re
import signal
import subprocess
import sys
import threading
import zipfile
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from textwrap import dedent

import pytest

from peercron.execution.host_processes import find_process
from peercron.system.text.error_lines import find_error_line
from tests.execution.conftest import is_dead
from tests.execution.test_job_classes import JobClassHarness
from tests.polling import until

pytestmark = pytest.mark.processes

HEAD = """
import asyncio, atexit, logging, os, socket, sys, threading, time
import peercron

def write(name, text="x"):
    with open(os.path.join(FOLDER, name), "a") as file:
        file.write(text)

FOLDER = os.path.dirname(os.path.abspath(__file__))
"""


class Node(JobClassHarness):
    """Runs the functions of modules that a test writes. `reuses`: as the node of an application does."""

    modules = ()

    def __init__(self, folder, *, reuses):
        super().__init__(folder)
        self.reuses, self.pool = reuses, self.supervisor._commands.class_processes
        self.pool.refill = lambda: None  # a spare process would only cost time here
        self.pool.use(self.pool._interpreter._replace(in_process=reuses))

    def define(self, text, module="shop"):
        (self.folder / f"{module}.py").write_text(HEAD + dedent(text))

    def begin(self, name="work", **given):
        given = {"timeout_ms": 60_000, "params": ()} | given
        return self.launch_class(name if ":" in name else f"shop:{name}", **given)

    def launch(self, task, **given):
        return super().launch(type(task)(task.target), **given)

    async def call(self, name="work", **given):
        return await self.result(self.begin(name, **given), 60)

    def read(self, name):
        path = self.folder / name
        return path.read_text() if path.exists() else ""

    async def retire(self):
        self.pool.end_waiting()
        await until(lambda: not self.class_processes(), 60)

    def as_script(self, text):
        """Run `work` without a node, in another folder, and return that folder."""
        (folder := self.folder / "script").mkdir()
        (folder / "job.py").write_text(f"{HEAD}{dedent(text)}\nif __name__ == '__main__':\n    work()\n")
        subprocess.run([sys.executable, folder / "job.py"], check=True, timeout=60, capture_output=True)
        return folder


async def started(tmp_path, monkeypatch, *, reuses):
    monkeypatch.syspath_prepend(tmp_path)
    found = Node(tmp_path, reuses=reuses)
    await found.supervisor.start()
    found.supervisor.set_lease(math.inf, math.inf)
    return found


@pytest.fixture(params=["fresh", "reused"])
async def node(request, tmp_path, monkeypatch):
    yield (found := await started(tmp_path, monkeypatch, reuses=request.param == "reused"))
    await found.close()


@pytest.fixture
async def fresh(tmp_path, monkeypatch):
    yield (found := await started(tmp_path, monkeypatch, reuses=False))
    await found.close()


@pytest.fixture
async def reused(tmp_path, monkeypatch):
    yield (found := await started(tmp_path, monkeypatch, reuses=True))
    await found.close()


# The exit.

LEFT_TO_THE_EXIT = """
    import logging.handlers, multiprocessing
    from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor

    FILE = open(f"{FOLDER}/file", "a")
    log = logging.getLogger("buffered")
    log.addHandler(logging.handlers.MemoryHandler(99, target=logging.FileHandler(f"{FOLDER}/log")))

    def at_the_exit(name):
        threading.main_thread().join()
        write(name)

    @peercron.job
    def work():
        with multiprocessing.get_context("fork").Pool(1) as pool:
            pool.apply_async(time.sleep, (3600,))  # the end of the block sends TERM
        ProcessPoolExecutor(1, multiprocessing.get_context("fork")).submit(write, "process pool")
        FILE.write("x")
        log.warning("x")
        atexit.register(write, "handler")
        threading.Thread(target=at_the_exit, args=("thread",)).start()
        pool = ThreadPoolExecutor(1)
        pool.submit(time.sleep, 0.2)
        pool.submit(write, "thread pool")
"""


async def test_the_process_ends_as_python_does(node):
    node.define(LEFT_TO_THE_EXIT)
    result = await node.call()
    names = ["file", "log", "handler", "thread", "thread pool", "process pool"]
    script = await asyncio.to_thread(node.as_script, LEFT_TO_THE_EXIT)
    assert {name: node.read(name) for name in names} == {name: (script / name).read_text() for name in names}
    assert (result.outcome, result.reason) == ("succeeded", "")


async def test_compressed_files_that_the_module_has_opened_get_their_end(node):
    node.define("""
        import gzip, lzma, zipfile

        TEXT, BYTES = gzip.open(f"{FOLDER}/gz", "at"), lzma.open(f"{FOLDER}/xz", "ab")
        ARCHIVE = zipfile.ZipFile(f"{FOLDER}/zip", "a")

        @peercron.job
        def work():
            TEXT.write("x")
            BYTES.write(b"x")
            ARCHIVE.writestr("a", "x")
    """)
    assert (await node.call()).reason == ""
    await node.retire()
    assert gzip.decompress((node.folder / "gz").read_bytes()) == b"x"
    assert lzma.decompress((node.folder / "xz").read_bytes()) == b"x"
    with zipfile.ZipFile(node.folder / "zip") as archive:
        assert archive.read("a") == b"x"


async def test_a_generator_that_a_coroutine_has_left_is_closed(fresh):
    fresh.define("""
        async def session():
            try:
                yield
            finally:
                await asyncio.to_thread(write, "commit")

        @peercron.job
        async def work():
            work.session = session()
            await anext(work.session)
    """)
    assert ((await fresh.call()).reason, fresh.read("commit")) == ("", "x")


async def test_all_spans_arrive(node):
    pytest.importorskip("opentelemetry.sdk")
    node.define("""
        from opentelemetry.sdk.trace import TracerProvider
        from opentelemetry.sdk.trace.export import BatchSpanProcessor, SpanExporter

        class Exporter(SpanExporter):
            def export(self, spans):
                write("spans", "x" * len(spans))

        provider = TracerProvider()
        provider.add_span_processor(BatchSpanProcessor(Exporter(), schedule_delay_millis=3_600_000))

        @peercron.job
        def work():
            for _ in range(12):
                provider.get_tracer("shop").start_span("order").end()
    """)
    assert [(await node.call()).reason for _ in range(2)] == ["", ""]
    await node.supervisor.close(grace_s=30)
    assert len(node.read("spans")) == 24


async def test_a_waiting_process_holds_no_writes_of_its_runs(reused):
    reused.define("""
        FILES = [open(f"{FOLDER}/0", "a")]

        @peercron.job
        def work():
            FILES.append(open(f"{FOLDER}/{len(FILES)}", "a"))
            for file in FILES:
                file.write("x")
            print(os.getpid())
    """)
    (pid,) = {int((await reused.call()).output_tail) for _ in range(2)}
    process = find_process(pid)
    os.kill(pid, signal.SIGKILL)
    await until(lambda: is_dead(process))
    assert [reused.read(name) for name in "012"] == ["xx", "xx", "x"]


async def test_a_retired_process_calls_its_exit_handlers_and_the_log_names_a_broken_exit(reused, caplog):
    reused.define("""
        atexit.register(os._exit, 9)
        atexit.register(write, "handler")

        @peercron.job
        def work(): ...
    """)
    assert (await reused.call()).reason == reused.read("handler") == ""
    await reused.retire()
    assert reused.read("handler") == "x"
    await until(lambda: "worker_exit_cut" in caplog.messages)


@pytest.mark.parametrize(
    ("body", "reason"),
    [
        ("atexit.register(threading.Event().wait)", "its process was killed 5.1 s after the job had ended"),
        ("atexit.register(os.abort)", "its process was killed or failed after the job had ended"),
        ("work.task = asyncio.create_task(asyncio.sleep(3600))", "asyncio tasks still ran 0.1 s after the job"),
        ("work.task = asyncio.create_task(asyncio.wait_for(asyncio.Event().wait(), 0.5))", "TimeoutError"),
        ("work.file = open('/dev/full', 'w'); work.file.write('x')", "the last writes to /dev/full are lost"),
    ],
    ids=["slow handler", "crash", "endless task", "failing task", "full disk"],
)
async def test_a_run_whose_exit_is_cut_fails(fresh, body, reason):
    fresh.define(f"""
        import resource
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))

        @peercron.job
        async def work():
            {body}
            atexit.register(write, "handler")
    """)
    result = await fresh.call(kill_grace_ms=30_000 if "wait_for" in body else 100)
    assert (result.outcome, result.reason[: len(reason)], fresh.read("handler")) == ("failed", reason, "x")


async def test_a_task_that_a_coroutine_has_left_does_its_work(fresh):
    fresh.define("""
        async def mail():
            await asyncio.sleep(0.05)
            write("mail")

        @peercron.job
        async def work():
            work.task = asyncio.create_task(mail())
    """)
    result = await fresh.call(kill_grace_ms=30_000)
    assert (result.outcome, result.reason, fresh.read("mail")) == ("succeeded", "", "x")


@pytest.mark.parametrize(("end", "outcome"), [("thread", "succeeded"), ("cancel", "cancelled"), ("lease", "lost")])
async def test_a_run_lasts_as_long_as_its_threads(node, end, outcome):
    node.define("""
        def mail():
            while not os.path.exists(f"{FOLDER}/go"):
                time.sleep(0.01)
            write("mail")

        @peercron.job
        def work():
            threading.Thread(target=mail, name="mailer").start()
    """)
    key = node.begin(kill_grace_ms=100)
    await until(lambda: "the run waits for its threads: mailer" in node.output(key) or key in node.results, 60)
    if end == "thread":
        (node.folder / "go").touch()
    elif end == "cancel":
        node.supervisor.stop(*key, "on request")
    else:
        node.lease(0, 30)
    assert ((await node.result(key)).outcome, node.read("mail")) == (outcome, "x" * (end == "thread"))


async def test_an_endless_thread_of_an_import_holds_up_no_run_but_a_pool_of_the_import_does_its_work(fresh):
    fresh.define("""
        from concurrent.futures import ThreadPoolExecutor
        threading.Thread(target=threading.Event().wait, name="consumer").start()
        (POOL := ThreadPoolExecutor(1)).submit(int).result()

        @peercron.job
        def work():
            POOL.submit(lambda: (time.sleep(1.5), write("mail")))
    """)
    result = await fresh.call(kill_grace_ms=600_000, timeout_ms=0)
    assert (result.outcome, result.reason, fresh.read("mail")) == ("succeeded", "", "x")


async def test_the_error_line_of_a_timeout_says_where_the_function_was(fresh):
    fresh.define("""
        @peercron.job
        def work():
            print("waits")
            time.sleep(60)
    """)
    result = await fresh.result(await stopped(fresh))
    assert re.search(r"interrupted in work \(shop.py, line \d+\)$", find_error_line(result.output_tail).text)


@pytest.mark.parametrize(("kind", "timeout_ms"), [("def", 0), ("def", 60_000), ("async def", 0)])
async def test_a_forked_child_that_leaves_the_function_exits_and_reports_nothing(fresh, kind, timeout_ms):
    fresh.define(f"""
        @peercron.job
        {kind} work():
            for end in (lambda: None, lambda: sys.exit(3), lambda: 1 / 0):
                if not (pid := os.fork()):
                    return end()
                write("codes", str(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])))
    """)
    result = await fresh.result(fresh.begin(timeout_ms=timeout_ms))
    assert (result.outcome, result.reason, fresh.read("codes")) == ("succeeded", "", "031")


async def test_a_result_that_is_too_long_for_the_shepherd_is_named(fresh):
    fresh.define("""
        @peercron.job
        def work():
            return "x" * (5 << 20)
    """)
    result = await fresh.call(is_call=True)
    assert (result.outcome, "longer than" in result.result_dropped) == ("succeeded", True)


async def test_an_error_that_is_too_long_for_the_shepherd_fails_the_run_and_ends_its_process(node):
    node.define("""
        @peercron.job
        def work():
            threading.Thread(target=threading.Event().wait).start()
            raise ValueError("x" * (5 << 20))
    """)
    result = await node.call(is_call=True, kill_grace_ms=100)
    assert (result.outcome, result.exit_code) == ("failed", 1)
    assert result.reason.startswith("ValueError: xxx")


# Sentry.


@pytest.fixture
def sentry():
    """A server that takes Sentry's envelopes. Gives its DSN and the events."""
    pytest.importorskip("sentry_sdk")
    events = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            lines = (gzip.decompress(body) if self.headers["Content-Encoding"] else body).splitlines()
            events.extend(item for line in lines if "level" in (item := json.loads(line)))
            self.send_response(200)
            self.end_headers()

        def log_message(self, *_): ...

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield f"http://key@127.0.0.1:{server.server_port}/1", events
        server.shutdown()
        thread.join()


SENTRY = """
    import sentry_sdk
    from sentry_sdk.integrations.logging import LoggingIntegration

    sentry_sdk.init(
        {dsn!r},
        integrations=[LoggingIntegration(event_level=logging.ERROR)],
        auto_enabling_integrations=False,
        shutdown_timeout=30,
        _experiments={{"transport_compression_algo": "gzip"}},
    )

    @peercron.job
    def work(how: str):
        sentry_sdk.set_tag("how", how)
        if how == "logged":
            try:
                raise KeyError(how)
            except KeyError:
                logging.exception("failed")
                raise
        if how == "waits":
            print("waits")
            time.sleep(3600)
        raise {{"retry": peercron.RetryLater(), "exit": SystemExit(3), "allowed": SystemExit(4)}}.get(how, ValueError())
"""


def seen(events):
    """Return the tag and the type of each event. Each stack must have the function of the job."""
    found = [(each["tags"]["how"], each["exception"]["values"][-1]) for each in events]
    functions = [[each["function"] for each in error["stacktrace"]["frames"]] for _, error in found]
    assert all("work" in each for each in functions)
    return sorted((how, error["type"]) for how, error in found)


async def test_sentry_gets_each_failure_once_with_its_stack(node, sentry):
    dsn, events = sentry
    node.define(SENTRY.format(dsn=dsn))
    for how in ("plain", "logged", "retry", "exit", "allowed"):
        await node.call(params=(("how", how),), success_codes=(4,))
    await node.retire()
    assert seen(events) == [("exit", "SystemExit"), ("logged", "KeyError"), ("plain", "ValueError")]


async def test_sentry_gets_a_timeout_but_no_cancellation(reused, sentry):
    dsn, events = sentry
    reused.define(SENTRY.format(dsn=dsn))
    key = reused.begin(params=(("how", "waits"),))
    await reused.wrote(key, "waits")
    reused.supervisor.stop(*key, "on request")
    await reused.result(key)
    await reused.call(params=(("how", "retry"),))  # leaves a process that needs no time to start
    assert (await reused.call(params=(("how", "waits"),), timeout_ms=1_000)).outcome == "timed_out"
    assert seen(events) == [("waits", "TimeoutError")]


# The log.


async def test_basic_config_works_and_stays_with_its_job(node):
    jobs = """
        @peercron.job
        def work(ctx, name: str = ""):
            if name:
                logging.basicConfig(filename=f"{FOLDER}/{name}", format="%(message)s", level="ERROR")
            logging.debug("debug")
            logging.info("info")
            logging.error("error")
            ctx.log.info("ctx")
    """
    node.define('\n        logging.basicConfig(level="DEBUG", format="own %(message)s")' + jobs, "at_import")
    node.define(jobs)
    node.define(jobs, "default")
    node.pool._modules[:] = ["at_import", "shop", "default"]
    node.pool.reused._jobs |= dict.fromkeys(f"{module}:work" for module in node.pool._modules)  # all share one process
    own = (await node.call("at_import:work", params=(("name", "second call"),))).output_tail
    assert re.findall("own (debug|info|error|ctx)\n", own) == ["debug", "info", "error", "ctx"]
    for name in ("first", "second"):
        assert (await node.call(params=(("name", name),))).output_tail.endswith(" INFO peercron.job.default/job: ctx\n")
    assert (node.read("first"), node.read("second")) == ("error\nctx\n", "error\nctx\n")
    lines = re.findall(r"(?m)^[\d-]{10} [\d:,]{12} (.*)", (await node.call("default:work")).output_tail)
    assert lines == ["INFO root: info", "ERROR root: error", "INFO peercron.job.default/job: ctx"]


@pytest.mark.parametrize("options", ["filename=f'{FOLDER}/absent/log'", "level='info'"])
@pytest.mark.parametrize("is_at_import", [True, False])
async def test_a_basic_config_that_fails_fails_the_run_as_it_ends_a_script(node, options, is_at_import):
    configures = f"logging.basicConfig({options})"
    node.define(f"""
        {configures * is_at_import}

        @peercron.job
        def work():
            {configures * (not is_at_import)}
            logging.info("done")
    """)
    result = await node.call()
    assert (result.outcome, "logging.basicConfig(" in result.output_tail) == ("failed", True)


async def test_only_a_run_empties_the_log_file_of_its_module(reused):
    reused.define("""
        logging.basicConfig(filename=f"{FOLDER}/log", filemode="w", format="%(message)s")

        @peercron.job
        def work():
            logging.info("done")
    """)
    (reused.folder / "log").write_text("earlier\n")
    await reused.call()
    await reused.pool.scan(["shop"])  # imports the module, as each process does that waits for a run
    assert reused.read("log") == "done\n"


async def test_a_forced_configuration_gets_each_line_once(fresh):
    fresh.define("""
        class Forwards(logging.Handler):  # as in the manual of loguru
            def emit(self, record):
                print(record.getMessage())

        logging.basicConfig(handlers=[Forwards()], force=True)

        @peercron.job
        def work(ctx):
            ctx.log.info("done")
    """)
    assert (await fresh.call()).output_tail == "done\n"


# The timeout.


async def test_a_function_that_mails_after_its_timeout_sends_no_mail(reused):
    reused.define("""
        @peercron.job
        def work(pause_s: float = 0):
            if pause_s:
                try:
                    time.sleep(pause_s)
                    write("mails")
                finally:
                    write("cleaned")
    """)
    for attempt in (1, 2, 3):
        await reused.call()  # leaves a process that needs no time to start
        result = await reused.call(params=(("pause_s", "4"),), timeout_ms=1_000, attempt=attempt)
        assert (result.outcome, result.reason) == ("timed_out", "timed out after 1 s")
    assert (reused.read("mails"), reused.read("cleaned")) == ("", "xxx")
    assert "in work\n    time.sleep(pause_s)\nerror: the function was interrupted" in result.output_tail


async def stopped(node, *, waits_for="waits", **given):
    key = node.begin(**given)
    await node.wrote(key, waits_for)
    node.supervisor.stop(*key, "on request")
    return key


@pytest.mark.parametrize(
    "blocks",
    [
        "ends = socket.socketpair(); ends[0].recv(1)",
        "while True: pass",
        "asyncio.run(asyncio.sleep(3600))",
        "helper(ctx)",
    ],
)
async def test_a_function_that_never_looks_gets_an_exception_that_is_no_error(fresh, blocks):
    fresh.define(f"""
        def helper(ctx):
            threading.Event().wait()

        @peercron.job
        def work(ctx):
            atexit.register(write, "steps", "handler")
            threading.Thread(target=threading.Event().wait).start()
            try:
                ctx.log.info("waits")
                {blocks}
            except Exception:
                write("steps", "caught ")
            finally:
                write("steps", "finally ")
    """)
    result = await fresh.result(await stopped(fresh, kill_grace_ms=5_000))
    assert fresh.read("steps") == "finally handler"
    assert (result.outcome, result.reason) == ("cancelled", "on request")


@pytest.mark.parametrize("calls", ["run", "call"])
async def test_a_program_that_the_function_waits_for_can_clean_up(fresh, calls):
    fresh.define(f"""
        import subprocess

        @peercron.job
        def work():
            line = "trap 'sleep 0.6; printf program >> steps; exit' TERM; sleep 0.1; echo waits; sleep 3600 & wait"
            try:
                subprocess.{calls}(line, shell=True, cwd=FOLDER)  # kills it 0.25 s after an interrupt
                write("steps", " mail")
            finally:
                write("steps", " finally")
    """)
    await fresh.result(await stopped(fresh, kill_grace_ms=30_000))
    assert fresh.read("steps") == "program finally"


async def test_a_function_that_raises_at_a_stop_keeps_the_reason_of_the_stop(node):
    node.define("""
        @peercron.job
        def work(ctx):
            print("waits")
            ctx.cancelled.wait(60)
            raise ValueError
    """)
    assert (await node.result(await stopped(node))).reason == "on request"


async def test_a_function_may_leave_its_event_loop_running(node):
    node.define("""
        @peercron.job
        def work():
            asyncio._set_running_loop(asyncio.new_event_loop())  # as Playwright does until its `stop`
    """)
    result = await node.call()
    assert (result.outcome, result.reason) == ("succeeded", "")


async def test_an_interrupted_function_can_store_a_checkpoint(fresh):
    fresh.define("""
        from peercron.jobs.cluster_client import ClusterClient

        ClusterClient._post = lambda self, path, body: write("sent", body.decode())

        @peercron.job
        def work(ctx):
            try:
                print("waits")
                time.sleep(3600)
            finally:
                ctx.checkpoint(7)
    """)
    await fresh.result(await stopped(fresh))
    assert json.loads(fresh.read("sent"))["data"] == 7


@pytest.mark.parametrize("looks", ["ctx.cancelled.wait(60)", "helper(ctx)"])
async def test_a_function_that_has_read_the_event_is_not_interrupted(fresh, looks):
    fresh.define(f"""
        def helper(ctx):
            return getattr(ctx, "cancel" + "led").wait(60)

        @peercron.job
        def work(ctx):
            ctx.cancelled.is_set()
            print("waits")
            write("seen", str({looks}))
    """)
    result = await fresh.result(await stopped(fresh))
    assert (result.outcome, fresh.read("seen")) == ("cancelled", "True")


async def test_code_that_could_read_the_event_does_not_prevent_the_interrupt(fresh):
    fresh.define("""
        def of_a_library(request):  # as in Celery
            return request.cancelled

        def helper(ctx):
            print("waits")
            time.sleep(3600)

        @peercron.job
        def work(ctx):
            try:
                helper(ctx)
            finally:
                write("cleaned")
    """)
    await fresh.result(await stopped(fresh, kill_grace_ms=5_000))
    assert fresh.read("cleaned") == "x"


async def test_a_swallowed_interrupt_comes_again_but_spares_the_cleanup(fresh):
    fresh.define("""
        def fit():  # as in scikit-learn
            try:
                print("waits")
                time.sleep(3600)
            except KeyboardInterrupt:
                write("steps", "swallowed ")

        @peercron.job
        def work():
            try:
                fit()
                fit()
                time.sleep(3600)
            finally:
                try:
                    raise OSError
                except OSError:
                    time.sleep(0.2)
                time.sleep(0.2)
                write("steps", "cleaned")
    """)
    result = await fresh.result(await stopped(fresh, kill_grace_ms=5_000))
    assert (result.outcome, fresh.read("steps")) == ("cancelled", "swallowed swallowed cleaned")


async def test_a_function_that_cannot_be_stopped_says_that_it_ran_to_its_end(fresh):
    fresh.define("""
        @peercron.job
        def work():
            print("waits")
            sys._getframe(1).f_locals["ctx"]._cancelled.wait(60)
    """)
    result = await fresh.result(await stopped(fresh, timeout_ms=0))
    assert "its function has run to its end: its work may be done" in result.output_tail


async def test_each_run_has_the_thread_local_data_of_a_new_thread(reused):
    reused.define("""
        class Stack(threading.local):
            def __init__(self, first):
                self.items = [first]

        MADE = [Stack("a")]
        MADE[0].items.append("import")

        @peercron.job
        def work():
            MADE.append(Stack("b"))
            print(os.getpid(), [each.items for each in MADE[:2]])
            for each in MADE:
                each.items.append("run")
            try:
                loop = asyncio.get_event_loop()
            except RuntimeError:
                asyncio.set_event_loop(loop := asyncio.new_event_loop())
            loop.run_until_complete(asyncio.sleep(0))
            loop.close()
    """)
    first, second = [await reused.call() for _ in range(2)]
    assert (second.outcome, second.output_tail) == ("succeeded", first.output_tail)
    assert first.output_tail.endswith(" [['a'], ['b']]\n")
