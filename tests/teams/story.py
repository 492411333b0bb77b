"""A story is a sequence of cases in the same clusters: random ones for a seed, or given ones for a fixed scene."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from random import Random
from traceback import format_exc
from unittest.mock import patch

from peercron.core.commands.tokens import CreateToken
from peercron.core.model.tokens import Scope
from tests.core.worker_builders import digest_of, opening
from tests.teams import both_teams, crossings, definitions, lists, messages, neighbours, objects
from tests.teams.plays import TEAMS, Plays
from tests.teams.requests import request
from tests.teams.team import ADMIN, GIVES, HIDDEN, Team

CASES_PER_SEED = 12


def _each(play, subjects) -> dict:
    return {f"{play.__name__.removeprefix('play_')} {each}": partial(play, each) for each in subjects}


def _single(*plays) -> dict:
    return {play.__name__.removeprefix("play_"): play for play in plays}


def _all_in(module) -> dict:
    return _single(*(play for name, play in vars(module).items() if name.startswith("play_")))


#: Family -> name of a case -> the function that plays it, given the team that begins.
FAMILIES: dict[str, dict[str, Callable[[Team], None]]] = {
    "routes": _each(objects.play_route, objects.VALID),
    "mixed": _each(objects.play_mixed, objects.VALID),
    "programs": _each(objects.play_programs, objects.VALID),
    "gone": _each(objects.play_gone, [route for route, kind in objects.CLASSES.items() if kind == "ID"]),
    "lists": _each(lists.play_list, lists.LISTS),
    "streams": _single(lists.play_streams, lists.play_blocking_reads, lists.play_old_audit_log),
    "both teams": _all_in(both_teams),
    "neighbours": _all_in(neighbours),
    "messages": _all_in(messages),
    "definitions": _each(definitions.play_naming, definitions.NAMING)
    | _each(definitions.play_owned, definitions.OWNED)
    | _each(definitions.play_of_members, definitions.OF_MEMBERS)
    | _single(
        definitions.play_hosts,
        definitions.play_priority,
        definitions.play_short_names,
        definitions.play_harmless,
        definitions.play_values,
    ),
    "crossings": _all_in(crossings) | _single(lists.play_cluster, lists.play_open),
}
CASES = {name: play for family in FAMILIES.values() for name, play in family.items()}
#: All cases, in parts. A long story would be slow, because it compares ever more rows.
SCENES = [list(family)[start : start + 30] for family in FAMILIES.values() for start in range(0, len(family), 30)]


class Story:
    def __init__(self, plays: Plays, seed: int | None) -> None:
        self._plays, self._seed, self._dice = plays, seed, Random(seed or 0)
        self._count, self._is_filled = 0, False
        self._teams = one, two = [Team(tag, plays, self._dice, tries_all=seed is None) for tag in TEAMS]
        one.other, two.other = two, one
        holidays = request("putCalendar", {"days": ["2027-12-25"]}, name="holidays")
        plays.step("", lambda cluster: cluster.run(cluster.http("n1", holidays, ADMIN.headers)).status)
        for team in self._teams:
            admit(team)

    def prepare(self, case: str) -> None:
        self._plays.rest()
        if case in FAMILIES["lists"] and not self._is_filled:
            self._is_filled = True
            for team in self._teams:
                lists.fill(team)
            for seconds in (600, 1500):
                self._plays.wait(seconds)

    def play(self, case: str) -> None:
        self.prepare(case)
        self._count += 1
        # In a fixed scene, a case gets the same dice whatever came before it.
        self._dice.seed(case if self._seed is None else f"{self._seed} {self._count}")
        self._plays.log.append(f"# {case}")
        for team in self._teams:
            team.name = f"job{self._count}"
        CASES[case](self._dice.choice(self._teams))
        for team in self._teams:
            messages.received(team)
        self._plays.compare_rows()


def admit(t: Team) -> None:
    """Do what an administrator does for a new team. The proxy has a group for each scope."""
    t.command(CreateToken(t.group, digest_of(t.group), (Scope.WORKER,), 0, t.group))
    t.command(opening(t.worker, group=t.group, tags=((t.tag, "yes"),)))
    t.succeeds(request("putPool", {"size": 50}, name=t.pool), ADMIN)
    t.succeeds(request("setChannel", {"kind": "webhook", "target": definitions.URL + HIDDEN}, name=t.channel), ADMIN)
    for namespace in (t.home, t.annex):
        allow = {f"{scope}@{namespace}": [scope] for scope in GIVES}
        row = {"workers": [t.group], "pools": [t.pool], "channels": [t.channel], "allow": allow}
        t.succeeds(request("putNamespace", row, namespace=namespace), ADMIN)


@contextmanager
def story(seed: int | None = None) -> Iterator[Story]:
    """Yield a story. Without a seed, each case tries all its variants. An error gets the last steps as a note."""
    with ExitStack() as stack:
        plays = Plays(stack)
        # Nonces and random names depend only on the step.
        for source in ("secrets.token_bytes", "os.urandom"):
            stack.enter_context(patch(source, lambda size: Random(plays.step_count).randbytes(size)))
        try:
            yield Story(plays, seed)
        except Exception as error:
            error.add_note("\n".join(["The last steps:", *plays.log[-30:]]))
            raise


def play_seed(seed: int) -> None:
    dice = Random(seed)
    weights = {"routes": 4, "mixed": 2, "definitions": 2, "crossings": 2, "messages": 2}
    weights["lists"] = seed % 2 * 16  # filling is slow
    families = [cases for name, cases in FAMILIES.items() for _ in range(weights.get(name, 1))] + [["anything"]] * 2
    with story(seed) as told:
        for family in dice.choices(families, k=CASES_PER_SEED):
            told.play(dice.choice(list(family)))


def failure_of(seed: int) -> str:
    """Return the report of a seed that fails, or "" if it passes."""
    try:
        play_seed(seed)
    except Exception:
        return f"seed {seed} has failed\n{format_exc()}\n"
    return ""
