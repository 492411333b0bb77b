"""Stored secrets in the state: their rows, their users, and where their attempts may run."""

from dataclasses import replace
from random import Random

import pytest

from peercron.core.apply import apply
from peercron.core.commands.alerts import SetChannel
from peercron.core.commands.jobs import DeleteJob, MoveJob, PutJob
from peercron.core.commands.runs import RunJob
from peercron.core.commands.secrets import DeleteSecret, ReencryptSecret, SetSecret
from peercron.core.limits import LISTENERS_MAX, SECRET_VALUE_BYTES_MAX, SECRETS_WEIGHT_MAX
from peercron.core.model.alerts import ChannelKind
from peercron.core.model.secrets import TAG_BYTES, Ciphertext, StoredSecret, secrets_of_job
from peercron.core.model.task_kinds import (
    ClassTask,
    CommandTask,
    EnvEntry,
    HeaderReference,
    HttpTask,
    Reference,
    SecretSource,
)
from peercron.core.model.triggers import HookTrigger
from peercron.core.placement import choose
from peercron.core.queries.secrets import all_ciphertexts, ciphertext_of, jobs_using
from peercron.core.reconciler.assignments import attempt_rows
from peercron.core.reconciler.spec_builder import build_spec
from tests.core.builders import NOW, cluster, definition, done, finished, job, only_run, put, refused
from tests.core.invariants import violations
from tests.core.worker_builders import busy_names, expiry, opening, run_on_workers, with_workers

DSN, ENTRY = Reference(SecretSource.SECRET, "dsn"), EnvEntry("DSN", SecretSource.SECRET, "dsn")
TASK = CommandTask(("true",), env=(ENTRY,))
OF_ATTEMPTS = [
    {"task": TASK},
    {"task": ClassTask("shop:Dump", env_file=DSN)},
    {"task": HttpTask("GET", "", url_reference=DSN)},
    {"task": HttpTask("GET", "http://shop", header_references=(HeaderReference("Key", DSN),))},
]
OF_MEMBERS = [{"trigger": HookTrigger(ENTRY)}, {"ping_reference": DSN}]


def ciphertext(nonce=1, size=1):
    return Ciphertext(bytes(8), bytes([nonce]) * 12, bytes(size + TAG_BYTES))


@pytest.fixture
def state():
    state = cluster("a")
    for namespace in ("default", "shop"):
        assert done(state, SetSecret(namespace, "dsn", ciphertext())).value == 1
    return state


def test_a_new_value_has_a_new_date_and_a_new_encryption_has_not(state):
    assert done(state, SetSecret("shop", "dsn", ciphertext(2)), NOW + 5).value == 0
    done(state, ReencryptSecret("shop", "dsn", ciphertext(3), ciphertext(2).nonce), NOW + 9)
    assert state.secrets["shop"]["dsn"] == StoredSecret(ciphertext(3), NOW, NOW + 5)
    assert ciphertext_of(state, "default", "dsn") == ciphertext()


@pytest.mark.parametrize("meanwhile", [SetSecret("shop", "dsn", ciphertext(2)), DeleteSecret("shop", "dsn")])
def test_a_new_encryption_never_brings_an_old_value_back(state, meanwhile):
    done(state, meanwhile)
    assert refused(state, ReencryptSecret("shop", "dsn", ciphertext(3), ciphertext().nonce)) == "stale_plan"


@pytest.mark.parametrize("keys", OF_ATTEMPTS + OF_MEMBERS)
def test_a_secret_stays_while_a_job_of_its_namespace_names_it(state, keys):
    put(state, **keys)
    assert "default/job" in apply(state, DeleteSecret("default", "dsn"), NOW).detail
    done(state, MoveJob("default/job", "shop", "job"))
    done(state, DeleteSecret("default", "dsn"))
    assert refused(state, DeleteSecret("shop", "dsn")) == "conflict"
    done(state, DeleteJob("shop/job"))
    done(state, DeleteSecret("shop", "dsn"))
    assert (state.secrets, state.secrets_weight) == ({}, 0)
    assert refused(state, DeleteSecret("shop", "dsn")) == "not_found"


def test_a_secret_stays_while_a_run_of_an_older_definition_may_need_it(state):
    put(state, task=TASK)
    done(state, RunJob("default/job"))
    put(state)
    assert only_run(state).id in apply(state, DeleteSecret("default", "dsn"), NOW).detail
    done(state, DeleteSecret("shop", "dsn"))
    done(state, finished(only_run(state)))
    done(state, DeleteSecret("default", "dsn"))


def test_any_number_of_jobs_can_share_a_secret(state):
    for n in range(LISTENERS_MAX + 1):
        apply(state, PutJob(definition(f"j{n}", task=TASK)), NOW)
    assert len(jobs_using(state, "default", "dsn")) == LISTENERS_MAX + 1


def test_a_full_table_still_takes_a_value_that_is_not_larger(state):
    state.secrets_weight = SECRETS_WEIGHT_MAX
    assert refused(state, SetSecret("shop", "new", ciphertext())) == "limit"
    assert refused(state, SetSecret("shop", "dsn", ciphertext(size=2))) == "limit"
    assert apply(state, SetSecret("shop", "dsn", ciphertext(2)), NOW).value == 0


@pytest.mark.parametrize(
    "command",
    [
        SetSecret("shop", "a/b", ciphertext()),
        SetSecret("", "dsn", ciphertext()),
        SetSecret("shop", "dsn", ciphertext(size=0)),
        SetSecret("shop", "dsn", ciphertext(size=SECRET_VALUE_BYTES_MAX + 1)),
        ReencryptSecret("shop", "dsn", ciphertext(size=2), ciphertext().nonce),
        PutJob(definition(ping_reference=replace(DSN, value="shop/dsn"))),
        SetChannel("phone", ChannelKind.NTFY, "https://ntfy.example/ops", token=DSN),
    ],
)
def test_what_is_malformed_or_leaves_its_namespace_is_refused(state, command):
    assert refused(state, command) == "invalid"


@pytest.mark.parametrize("keys", OF_ATTEMPTS + OF_MEMBERS)
def test_an_older_worker_gets_only_attempts_without_stored_secrets(keys):
    state = with_workers("old", level=5)
    run_on_workers(state, **keys)
    assert busy_names(state) == ["old"] * (keys in OF_MEMBERS)


def test_an_older_worker_gets_no_retry_of_a_definition_that_had_a_stored_secret():
    state = with_workers("new")
    run_id = run_on_workers(state, task=TASK)
    done(state, PutJob(replace(job(state).definition, task=CommandTask(("true",)))))
    done(state, opening("old", level=5))
    done(state, expiry(state, "new.1"))
    assert choose(state, job(state), state.runs[run_id]).member is None


@pytest.mark.parametrize("keys", [{}, {"sends_token": False}, {"shares_token": True}], ids=str)
def test_an_older_worker_has_a_token_to_send_only_if_the_job_asks_for_that(keys):
    state = with_workers("old", level=5)
    rows = attempt_rows(state, run_on_workers(state, task=HttpTask("GET", "http://shop", **keys)))
    spec = build_spec(state, rows, node="old", url="", credential="pcr_run_1", held=False)
    assert ("pcr_run_1" in repr(spec)) is ("shares_token" in keys)


def test_random_changes_keep_the_weight_and_the_users_right(state):
    dice, namespaces = Random(1), ("default", "shop")
    for _ in range(600):
        namespace, name, value = (
            dice.choice(namespaces),
            dice.choice("ab"),
            ciphertext(dice.randrange(2), dice.randrange(3)),
        )
        commands = (
            SetSecret(namespace, "dsn", value),
            ReencryptSecret(namespace, "dsn", value, ciphertext().nonce),
            DeleteSecret(namespace, "dsn"),
            PutJob(definition(name, namespace=namespace, **dice.choice([{}, *OF_ATTEMPTS, *OF_MEMBERS]))),
            MoveJob(f"{namespace}/{name}", dice.choice(namespaces), dice.choice("ab")),
            DeleteJob(f"{namespace}/{name}"),
        )
        apply(state, dice.choice(commands), NOW)
        assert (state.internal_error, violations(state)) == (None, [])
        assert state.secrets_weight == sum(each.weight for _, _, each in all_ciphertexts(state))
        users = {
            (each.definition.namespace, each.uid) for each in state.jobs.values() if secrets_of_job(each.definition)
        }
        assert users == {(each, uid) for each in namespaces for uid in jobs_using(state, each, "dsn")}
