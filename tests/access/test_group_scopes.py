"""The scopes of a caller for the groups of teams."""

import pytest

from peercron.access.group_scopes import group_scopes
from peercron.access.rights import rights_from
from peercron.core.cluster_state import ClusterState
from peercron.core.model.namespaces import Namespace
from peercron.core.model.tokens import parse_scopes


@pytest.mark.parametrize(
    ("scopes", "expected"),
    [
        ("jobs@shop", {"shared": ["run"], "web": ["jobs", "run"]}),
        ("jobs@shop read", {"shared": ["run"], "web": ["jobs", "run"]}),
        ("jobs@shop jobs@billing", {"batch": ["jobs", "run"], "shared": ["jobs", "run"], "web": ["jobs", "run"]}),
        ("run@billing", {"batch": ["run"], "shared": ["run"]}),
        ("jobs", {"batch": ["jobs"], "shared": ["jobs"], "web": ["jobs"]}),
        ("jobs@shop run", {"web": ["jobs"]}),
        ("jobs@lab", {}),
        ("data@shop", {}),
        ("run", {}),
        ("admin", {}),
    ],
)
def test_a_group_is_managed_by_all_its_teams_together_and_silenced_by_each(scopes, expected):
    state = ClusterState()
    state.namespaces = {
        "shop": Namespace("shop", workers=("shared", "web")),
        "billing": Namespace("billing", workers=("batch", "shared")),
    }
    assert group_scopes(state, rights_from(*parse_scopes(scopes.split()))) == expected
