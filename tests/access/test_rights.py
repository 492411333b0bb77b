"""The scopes of confined callers, and what their definitions need."""

import pytest

from peercron.access import rights as access
from peercron.core.commands.jobs import PutJob
from peercron.core.commands.namespaces import SetNamespace
from peercron.core.model.alerts import ChannelKind
from peercron.core.model.namespaces import Namespace
from peercron.core.model.one_off_jobs import OWNER
from peercron.core.model.resources import DeclaredCalendar, DeclaredChannel, DeclaredPool
from peercron.core.model.tokens import Scope, parse_scopes, scope_text
from peercron.formats.jobspec.parse import read_job
from tests.core.builders import cluster, done


def rights(*texts):
    return access.rights_from(*parse_scopes(texts))


def job(**keys):
    table = {"name": "x", "namespace": "shop", "class": "app:Job", "workers": ["web"]} | keys
    return read_job({key: value for key, value in table.items() if value is not None}).definition


def unmet(state, definition, *scopes):
    needs = access.needs_of_definition(state, definition)
    return [
        scope_text(each.scope, each.namespace) for each in needs if not rights(*scopes).has(each.scope, each.namespace)
    ]


@pytest.fixture
def state():
    state = cluster("n1")
    done(state, SetNamespace("shop", workers=("web",), pools=("db",), channels=("chat",)))
    done(state, SetNamespace("bi", workers=("etl",), pools=("dwh",), channels=("mail",)))
    return state


def test_scopes_add_up_and_include_others_only_in_their_namespace():
    mixed = rights("jobs@shop", "data@bi")
    assert mixed.texts() == ["data@bi", "read@bi", "jobs@shop", "read@shop", "run@shop"]
    assert not any(mixed.has(scope) or mixed.has(scope, "shop2") for scope in Scope)
    assert rights("run@shop", "read").namespaces(Scope.READ) is None


@pytest.mark.parametrize("text", ["admin@shop", "worker@shop", "jobs@", "jobs@*", "jobs@a@b", "@shop", "jobs@a/b", "x"])
def test_other_forms_of_a_scope_are_refused(text):
    with pytest.raises(ValueError, match="must be one of"):
        parse_scopes([text])


@pytest.mark.parametrize(
    ("keys", "scope"),
    [
        ({"workers": None}, "jobs"),
        ({"workers": ["web", "etl"]}, "jobs"),
        ({"ping": "https://example.org/"}, "jobs"),
        ({"ping": {"env": "URL"}}, "jobs"),
        ({"on": {"http": "http://example.org/"}}, "jobs"),
        ({"webhook": True, "webhook_secret": {"file": "/etc/peercron/secret"}}, "jobs"),
        ({"pool": "dwh"}, "jobs"),
        ({"pool": "shop"}, "jobs"),
        ({"pool": "shop.eu.db"}, "jobs"),
        ({"pool": "db", "priority": 1}, "jobs"),
        ({"notify": ["chat", "mail"]}, "jobs"),
        ({"namespace": "bi", "workers": ["etl"]}, "jobs@bi"),
        ({"after": ["bi/load"]}, "jobs@bi"),
        ({"lock": "stock"}, "data@default"),
        ({"queue": "bi/mail"}, "data@bi"),
        ({"on": {"event": "bi/done"}}, "read@bi"),
        ({"on": {"queue": "bi/mail"}}, "read@bi"),
        ({"when": 'state("shop/a") > 1 and exists("bi/b")'}, "read@bi"),
        ({"every": "1h", "calendar": {"exclude": ["bi.days"]}}, "read@bi"),
    ],
)
def test_each_crossing_needs_one_more_scope(state, keys, scope):
    assert unmet(state, job(**keys), "jobs@shop") == [scope]
    assert unmet(state, job(**keys), "jobs@shop", scope) == []


@pytest.mark.parametrize(
    "keys",
    [
        {"pool": "db", "priority": -1, "notify": ["chat"], "lock": "shop/stock", "after": ["load"]},
        {"pool": "shop.db", "priority": 5, "queue": "shop/mail"},
        {"on": {"file": "/in/ready"}},
        {"webhook": True, "webhook_secret": {"secret": "hook"}},
        {"every": "1h", "calendar": {"include": ["workdays"], "exclude": ["shop.sales"]}},
    ],
)
def test_a_job_within_its_namespace_needs_nothing_more(state, keys):
    assert unmet(state, job(**keys), "jobs@shop") == []


@pytest.mark.parametrize(
    ("given", "changed"),
    [
        ({"ping": "https://example.org/"}, {"ping": "http://127.0.0.1/"}),
        ({"ping": "https://example.org/"}, {"ping_also": ["start"]}),
        ({"on": {"http": "http://example.org/"}}, {"on": {"http": "http://127.0.0.1/"}}),
        ({"webhook": True, "webhook_secret": {"file": "/hook"}}, {"webhook_secret": {"file": "/secret"}}),
        ({"pool": "db", "priority": 1}, {"priority": 2}),
        ({"pool": "dwh"}, {"pool": "bi.db"}),
        ({"notify": ["mail"]}, {"notify": ["mail", "pager"]}),
        ({"lock": "bi/db", "params": {"site": "a"}}, {"lock_per": "site"}),
        ({"queue": "bi/mail"}, {"mode": "queue", "every": "1h"}),
        ({"when": 'state("bi/a") > 1'}, {"when": 'state("bi/a") > 2'}),
    ],
)
def test_an_edit_needs_nothing_for_the_keys_that_it_keeps(state, given, changed):
    done(state, PutJob(job(**given)))
    assert unmet(state, job(**given, description="ours", timeout="1h"), "jobs@shop") == []
    assert unmet(state, job(**given | changed), "jobs@shop") != []


def test_a_team_may_repeat_an_administrators_job_but_not_change_what_it_runs(state):
    done(state, PutJob(job(workers=None)))
    assert unmet(state, job(workers=None), "jobs@shop") == []
    assert unmet(state, job(workers=None), "jobs@bi") == ["jobs@shop"]
    assert unmet(state, job(workers=None, every="1h"), "jobs@shop") == []
    for keys in ({"class": "os:abort"}, {"on": {"file": "/etc/peercron/secret"}}, {"params": {"a": "b"}}):
        assert unmet(state, job(workers=None, **keys), "jobs@shop") == ["jobs"]


def test_no_team_gets_the_jobs_of_exec(state):
    done(state, SetNamespace("exec", workers=("web",)))
    assert unmet(state, job(namespace="exec", owner=OWNER), "jobs@exec") == ["jobs"]


def test_a_namespace_without_a_row_has_no_workers(state):
    assert unmet(state, job(namespace="new"), "jobs@new") == ["jobs"]


def test_a_team_sees_what_it_owns_and_what_its_row_lists(state):
    def seen(caller):
        resources = [DeclaredPool(name, 1) for name in ("db", "dwh", "shop.a", "bi.a")]
        resources += [DeclaredCalendar(name, ()) for name in ("days", "shop.b", "bi.b")]
        resources += [Namespace("shop"), Namespace("bi"), DeclaredChannel("chat", ChannelKind.MAIL)]
        names = [each.name for each in resources if access.sees_resource(state, caller, each)]
        names += [name for name in ("web", "etl") if access.sees_group(state, caller, name)]
        names += [name for name in ("chat", "mail") if access.sees_channel(state, caller, name)]
        return names + [each for each in ("shop/*", "shop*", "bi/x") if access.sees_silence(caller, each)]

    assert seen(rights("read@shop")) == ["db", "shop.a", "days", "shop.b", "shop", "web", "chat", "shop/*"]
    assert len(seen(rights("read"))) == 17


def test_only_pools_calendars_and_silences_of_a_namespace_are_left_to_its_team():
    assert access.need_of_resource(DeclaredPool("shop.db", 1)) == (Scope.JOBS, "shop")
    assert access.need_of_resource(Namespace("shop.eu")) == (Scope.ADMIN, "")
    needs = map(access.need_of_silence, ("shop/*", "*", "s*/x"))
    assert [scope_text(each.scope, each.namespace) for each in needs] == ["run@shop", "jobs", "jobs"]


def test_a_reader_plans_as_an_author_of_what_it_can_read():
    assert access.rights_for_plan(rights("read@shop"), ["bi"]) == rights("jobs@shop", "data@shop")
    assert access.rights_for_plan(rights("read", "jobs@shop"), ["shop"]) == rights("read", "jobs@shop")
    assert access.rights_for_plan(rights("read", "jobs@shop"), ["bi"]) == access.ALL_RIGHTS


@pytest.mark.parametrize(
    ("keys", "count"),
    [
        ({"pool": "shop", "priority": 1}, 0),
        ({"pool": "db"}, 0),
        ({"pool": "db", "priority": 1}, 1),
        ({"pool": "dwh"}, 1),
        ({"notify": ["chat", "mail"]}, 1),
        ({"every": "1h", "calendar": {"exclude": ["days", "shop.days", "bi.days"]}}, 1),
        ({"on": {"event": "bi/done"}}, 1),
        ({"class": None, "shell": "true"}, 1),
        ({"ping": "https://example.org/"}, 1),
    ],
)
def test_the_token_of_an_application_has_its_own_limits(state, keys, count):
    assert len(list(access.beyond_application(state, job(**keys), "shop"))) == count
