"""Findings of `peercron doctor` on settings that should be equal on all members, and are not."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from peercron.system.config.shared_settings import COMPARED, Shared
from peercron.system.service_steps import Action, ServiceStep, advised, change_setting
from peercron.views.findings import Finding, note, warning

if TYPE_CHECKING:
    from peercron.formats.api.cluster import Diagnosis


@dataclass(slots=True)
class _Group:
    """Members with the same value."""

    forms: set[str]
    names: list[str]

    @property
    def value(self) -> str:
        return min(self.forms)


def setting_differences(answers: Sequence[Diagnosis], roles: Mapping[str, str]) -> Iterator[Finding]:
    """Yield a finding for each setting that differs."""
    for key, shared in COMPARED.items():
        forms = {
            answer["node"]: answer["settings"][key]
            for answer in answers
            if key in answer.get("settings", {}) and roles.get(answer["node"]) in shared.roles
        }
        if len(groups := _groups(forms)) > 1:
            yield _finding(f"--{key.replace('_', '-')}", shared, groups)


def _groups(forms: Mapping[str, list[str]]) -> list[_Group]:
    """Return the groups. The first is the model for the others: the largest of those that have the setting."""
    groups: list[_Group] = []
    for name, own in forms.items():
        same = [group for group in groups if not group.forms.isdisjoint(own)]
        names = sorted([name, *(each for group in same for each in group.names)])
        groups = [group for group in groups if group not in same]
        groups.append(_Group(set(own).union(*(group.forms for group in same)), names))
    return sorted(groups, key=lambda group: (not group.value, -len(group.names), group.names))


def _finding(flag: str, shared: Shared, groups: list[_Group]) -> Finding:
    def shown(number: int, group: _Group) -> str:
        value = "not set" if not group.value else f"value {number}" if shared.is_secret else group.value
        return f"{', '.join(group.names)}: {value}"

    listed = "; ".join(shown(number, group) for number, group in enumerate(groups, 1))
    model, others = groups[0], ", ".join(sorted(name for group in groups[1:] for name in group.names))
    if shared.is_literal and not shared.is_secret:
        advice = advised(f"start {others} with {flag} {shlex.quote(model.value)}", change_setting(flag, model.value))
    else:
        see = ServiceStep(Action.SEE_SETTINGS, host=model.names[0])
        advice = advised(f"start {others} with the {flag} of {model.names[0]}", change_setting(flag), see)
    what = f"{flag} differs ({listed}), so {shared.effect}"
    if shared.may_differ:
        return note("settings_differ", "cluster", what, advised(f"unless that is intended, {advice}", advice))
    return warning("settings_differ", "cluster", what, advice)
