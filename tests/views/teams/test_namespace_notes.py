"""The notes on a change of a namespace name what it affects."""

import pytest

from peercron.access.rights import rights_from
from peercron.access.sight import Sight
from peercron.access.visible_events import visible_event
from peercron.core.commands.alerts import RouteAlerts, SetChannel
from peercron.core.commands.jobs import DeleteJob, PutJob
from peercron.core.commands.namespaces import DeleteNamespace, PurgeNamespace, SetNamespace
from peercron.core.model.alerts import ChannelKind
from peercron.core.model.event_log import Event
from peercron.core.model.namespaces import Namespace
from peercron.core.model.policies import Notify
from peercron.core.model.task_kinds import Reference, SecretSource
from peercron.core.model.tokens import Scope
from peercron.doctor.cluster.namespaces import notes_on_hosts, of_ended_namespaces
from peercron.views.teams.namespace_notes import (
    notes_on_move,
    notes_on_namespace,
    notes_on_removal,
    notes_on_restore,
)
from tests.core.apply.administration.test_namespace_purges import state as state
from tests.core.apply.administration.test_namespace_purges import token
from tests.core.builders import NOW, cluster, definition, done


def has_all(notes, *parts):
    return [part for part in parts if part not in "\n".join(notes)] == []


def test_the_first_settings_name_jobs_tokens_and_neighbours(state):
    done(state, PutJob(definition("a", namespace="new", notify=Notify(to=("chat",)))))
    done(state, PutJob(definition("b", namespace="new", workers=("etl",))))
    done(state, PutJob(definition("c", workers=("web",))))
    done(state, token("new-ci", confined=((Scope.JOBS, "new"),)))
    notes = notes_on_namespace(state, Namespace("new", workers=("web",), pools=("db",), channels=("mail",)))
    assert has_all(notes, "runs of new/a lose", "run new/b,", "channel of new/a", "token new-ci", "with lab.eu, lab")
    assert has_all(notes, "tokens of default/c,")


def test_unchanged_settings_get_no_note_and_lost_entries_one_each(state):
    assert notes_on_namespace(state, state.namespaces["lab"]) == []
    notes = notes_on_namespace(state, Namespace("lab", workers=("lab",), allow=(("all", (Scope.RUN,)),)))
    assert [note.partition(":")[0] for note in notes] == ["workers", "allow"]


def test_a_channel_of_the_cluster_gets_a_note_with_its_first_team_and_without_its_last(state):
    done(state, SetChannel("chat", ChannelKind.COMMAND, "true"))
    done(state, RouteAlerts(("chat",)))
    assert has_all(notes_on_namespace(state, Namespace("new", channels=("chat",))), "belongs to a team")
    done(state, SetNamespace("lab", channels=("chat",)))
    assert has_all(notes_on_removal(state, "lab", is_purge=False), "belongs to no team")
    assert notes_on_namespace(state, Namespace("new", channels=("chat",))) == []


@pytest.mark.parametrize("is_purge", [False, True])
def test_a_removal_names_each_kind_of_thing(state, is_purge):
    done(state, PutJob(definition(lock="lab/db")))
    notes = notes_on_removal(state, "lab", is_purge=is_purge)
    assert has_all(notes, "job lab/job", "lab-ci", "secret dsn", "worker lab-1", "1 key", "queue lab/q", "of web too")
    assert (has_all(notes, "default/job"), has_all(notes, "lab.eu")) == (is_purge, False)


def test_doctor_and_new_settings_name_only_what_the_earlier_team_has_left(state):
    done(state, DeleteJob("lab/job"))
    done(state, DeleteNamespace("lab"))
    assert has_all(notes_on_namespace(state, Namespace("lab")), "an earlier team", "lab-ci", "secret dsn")
    assert "--purge" in next(of_ended_namespaces(state, NOW)).advice
    done(state, SetNamespace("lab"))
    assert "--purge" not in next(of_ended_namespaces(state, NOW)).advice
    done(state, PurgeNamespace("lab"))
    done(state, token("lab-ci", confined=((Scope.JOBS, "lab"),)), NOW + 1)
    assert list(of_ended_namespaces(state, NOW)) == []


def test_a_team_sees_no_event_from_before_the_purge_of_its_name(state):
    index = done(state, PurgeNamespace("lab")).index
    sight = Sight(state, rights_from([], [(Scope.READ, "lab"), (Scope.READ, "shop")]))
    events = [Event(at, 1, NOW, "job", "created", key) for key in ("lab/a", "shop/a") for at in (index, index + 1)]
    assert [visible_event(sight, each) for each in events] == [None, *events[1:]]


def test_a_job_outside_the_workers_of_its_team_gets_a_note(state):
    assert len(list(notes_on_hosts(state, definition(namespace="lab")))) == 1


def test_a_job_that_leaves_a_team_names_the_receivers_that_it_keeps(state):
    job = definition(namespace="new", mailto="lab@example.org", ping="https://example.org/1")
    assert [note.partition(":")[0] for note in notes_on_move(state, "lab/job", job)] == ["mailto", "ping"]
    assert notes_on_move(state, "new/old", job) == notes_on_move(state, "default/job", job) == []
    stored = definition(namespace="new", ping_reference=Reference(SecretSource.SECRET, "url"))
    assert notes_on_move(state, "lab/job", stored) == []  # the new namespace has other secrets


def test_a_ping_to_a_stored_url_gets_a_note_in_a_team(state):
    job = definition(namespace="lab", workers=("lab",), ping_reference=Reference(SecretSource.SECRET, "url"))
    assert [note.partition(":")[0] for note in notes_on_hosts(state, job)] == ["ping"]


def test_a_snapshot_from_before_a_purge_gets_a_note(state):
    snapshot = cluster("a")
    done(snapshot, PutJob(definition(namespace="lab")))
    assert notes_on_restore(state, snapshot) == []
    done(state, PurgeNamespace("lab"))
    assert has_all(notes_on_restore(state, snapshot), "purged namespace lab,", "namespace rm lab --purge")
    assert notes_on_restore(state, cluster("a")) == []
