"""The arguments of a call bind as in a plain call of the function, which is the oracle."""

import functools
from datetime import date, timedelta

import pytest

import peercron
from peercron.errors import CallFailed, ConfigError
from peercron.testing import LocalCluster


def job_of(source, **keys):
    """Return a job `f` with these parameters. It returns what they hold."""
    names = {"date": date, "timedelta": timedelta, "__name__": "changing_jobs"}
    exec(f"def f({source}): return repr({{k: v for k, v in sorted(locals().items()) if k != 'ctx'}})", names)
    return peercron.job(retry=False, **keys)(names["f"])


SIGNATURES = [
    *("", "a, b=2", "a=0", "a='text'", "a=False", "a=1.0", "*a", "a, *b", "a=1, b=2, /", "a, /, b, *, c=3", "*, a"),
    *("a, /, **b", "*a, b=1, **c", "a, b=2, *c", "a, key='all'", "a=timedelta(0)", "a: object, /"),
]
CALLS = [
    *[(args, {}) for args in ((), (9.5,), ("5",), (None,), (1, [2]), (1, 2, 3))],
    *[((), {"a": 1}), ((1,), {"a": 2}), ((1,), {"b": 2}), ((1, 2), {"c": 4}), ((), {"z": 1}), ((1,), {"key": None})],
]


@pytest.mark.parametrize("signature", SIGNATURES)
def test_a_call_binds_like_a_plain_call(signature):
    job = job_of(signature)
    with LocalCluster(job):
        for args, named in CALLS:
            if "key" in named and "key" not in signature:
                continue  # an option of `enqueue`
            if (signature, args) == ("a=False", ("5",)):
                continue  # text for a flag is refused
            try:
                expected = job._function(*args, **named)
            except TypeError:
                with pytest.raises(TypeError):
                    job.enqueue_sync(*args, **named)
            else:
                assert job.enqueue_sync(*args, **named).result_sync() == expected


def test_the_context_stands_anywhere_among_the_parameters():
    for signature in ("ctx, a, *b", "a, ctx, /, *b"):
        with LocalCluster(job := job_of(signature)):
            assert job.enqueue_sync(1, 2).result_sync() == "{'a': 1, 'b': (2,)}"
    with pytest.raises(TypeError, match="f has no parameter ctx"):
        job_of("ctx, **more").enqueue_sync(ctx=1)


@pytest.mark.parametrize(
    ("before", "args", "after", "outcome"),
    [
        ("a, dry", (1, True), "a: int", r"has the argument dry, and does not fit f\(a\)"),
        ("a, dry", (1, True), "a, dry_run=False", "has the argument dry"),
        ("a: int", (1,), "b", "has the argument a"),
        ("a: int", (1,), "ctx", "has the argument a"),
        ("a: int", (1,), "a, b", "has no argument b"),
        ("*a", (1, 2), "a: int", "has 2 positional arguments"),
        ("a, /, b", (1, 2), "b, a=0", "has two values for b"),
        ("a: str", ("x",), "a: int", "f: a: Expected `int`"),
        ("a: int", (1,), "a, b=2", {"a": 1, "b": 2}),
        ("a, b", (1, 2), "b, a", {"a": 1, "b": 2}),
        ("a, /", (1,), "b, /", {"b": 1}),
        ("", (), "*a", {"a": ()}),
    ],
)
def test_a_waiting_call_binds_to_the_code_that_runs_it(before, args, after, outcome):
    old, new = job_of(before), job_of(after)
    with LocalCluster(new):
        call = old.enqueue_sync(*args)
        if isinstance(outcome, dict):
            assert call.result_sync() == repr(outcome)
        else:
            with pytest.raises(CallFailed, match=outcome):
                call.result_sync()


def test_a_sole_parameter_without_an_annotation_takes_an_argument():
    with LocalCluster(job := job_of("user_id")):
        assert job.enqueue_sync(7).result_sync() == "{'user_id': 7}"


def test_a_sole_parameter_without_a_value_gets_the_context():
    seen = []

    @peercron.job(webhook=True)
    def hook(event):
        seen.append(getattr(event, "payload", event))

    @peercron.job
    def called(run):
        return run.attempt

    with LocalCluster(hook, called) as cluster:
        cluster.call_webhook("hook", {"event": "push"})
        with pytest.raises(ConfigError, match="unknown param"):
            cluster.run("hook", event="x", other="y")
        cluster.run("hook", event="x")
        assert seen == [{"event": "push"}, "x"]
        assert [called.enqueue_sync().result_sync() for _ in range(2)] == [1, 1]


def test_a_call_without_its_sole_argument_is_refused():
    with LocalCluster(job := job_of("user_id")), pytest.raises(TypeError, match="user_id"):
        job.enqueue_sync()


def test_a_slot_gives_its_context_to_a_wrapper_without_a_signature():
    seen = []

    @peercron.every("1m")
    def wrapper(*args, **named):
        seen.extend(args)

    with LocalCluster(wrapper) as cluster:
        cluster.advance("1m")
    assert [each.attempt for each in seen] == [1]


@pytest.mark.parametrize(
    ("signature", "text", "value"),
    [("x=0", "5", 5), ("x=0", "9.5", 9.5), ("x=False", "true", True), ("x='a'", "5", "5"), ("x: int, /", "5", 5)],
)
def test_the_default_says_how_to_read_the_text_of_a_param(signature, text, value):
    with LocalCluster(job := job_of(signature)) as cluster:
        seen = []
        job.run = staticmethod(lambda ctx, run=job.run: seen.append(run(ctx)))
        cluster.run("f", x=text)
        assert seen == [repr({"x": value})]


def test_text_that_is_neither_like_the_default_nor_json_fails():
    with LocalCluster(job_of("dry=False")) as cluster:
        assert "f: dry: Expected `bool`" in cluster.run("f", dry="perhaps").reason


def test_a_value_like_the_default_comes_back_from_json():
    job, args = job_of("day=date(2026, 1, 1), pair=()"), (date(2026, 12, 24), (1, 2))
    with LocalCluster(job):
        assert job.enqueue_sync(*args).result_sync() == job(*args)


def test_a_plain_value_that_contradicts_its_annotation_is_refused_at_once():
    with LocalCluster(job := job_of("*pages: int, limit: int = None")):
        with pytest.raises(TypeError, match="f: pages: Expected `int`"):
            job.enqueue_sync(1, 9.5)
        assert job.enqueue_sync(1, limit=None).result_sync() == "{'limit': None, 'pages': (1,)}"


def with_session(function):
    return functools.wraps(function)(lambda *args, **named: function(*args, session="db", **named))


def with_session_first(function):
    return functools.wraps(function)(lambda *args, **named: function("db", *args, **named))


@peercron.job(retry=False)
@with_session
def load(day: date, session: str):
    return [day.year, session]


@peercron.job(retry=False)
@with_session_first
def store(session: str, number):
    return [number, session]


def test_a_decorator_below_may_supply_an_argument():
    with LocalCluster(load, store):
        assert load.enqueue_sync(date(2026, 1, 1)).result_sync() == load(date(2026, 1, 1))
        assert store.enqueue_sync(7).result_sync() == store.enqueue_sync(number=7).result_sync() == store(7)
        with pytest.raises(TypeError, match="has no parameter nummer"):
            store.enqueue_sync(nummer=7)
        with pytest.raises(CallFailed, match="missing 1 required positional argument: 'number'"):
            store.enqueue_sync().result_sync()


def test_a_wrapper_without_keywords_gets_the_arguments_by_position():
    def add(a, b=2):
        return a + b

    job = peercron.job(retry=False)(functools.wraps(add)(lambda *args: add(*args)))  # noqa: PLW0108
    with LocalCluster(job):
        assert job.enqueue_sync(1).result_sync() == 3


def test_json_text_arrives_as_the_annotated_dict():
    with LocalCluster(job := job_of("a: dict")):
        assert job.enqueue_sync('{"b": 1}').result_sync() == repr({"a": {"b": 1}})


@pytest.mark.parametrize(("signature", "text"), [("x=0", "5"), ("x=[]", "[1]")])
def test_text_stays_text_unless_the_default_is_a_bool(signature, text):
    with LocalCluster(job := job_of(signature)):
        assert repr(text) in job.enqueue_sync(text).result_sync()
