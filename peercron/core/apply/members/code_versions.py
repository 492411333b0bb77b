"""Stores the versions of the modules that nodes have imported. `queries.nodes.code_versions` decides their order."""

from __future__ import annotations

from peercron.core.apply.declaration import applies
from peercron.core.cluster_state import ClusterState
from peercron.core.command_result import Done, Refusal, Verdict, refuse
from peercron.core.commands.members import ReportCode
from peercron.core.limits import CODE_VERSIONS_KEPT, NODE_MODULES_MAX
from peercron.core.queries.nodes.code_versions import version_key
from peercron.core.queries.nodes.member_names_and_sessions import find_node


@applies(ReportCode)
def report_code(state: ClusterState, command: ReportCode) -> Verdict:
    """Replace the modules of a node, and make the deployed versions the newest ones."""
    if find_node(state, command.member) is None:
        return refuse(state.index, Refusal.NOT_FOUND, "no_member", command.member)
    if command.member in state.members:  # the entry of a worker goes with its row
        for gone in [each for each in state.node_code if find_node(state, each) is None]:
            del state.node_code[gone]
    state.node_code.pop(command.member, None)
    if modules := command.modules[:NODE_MODULES_MAX]:
        state.node_code[command.member] = modules
    for key in [version_key(owner, digest) for owner, digest in modules if owner in command.deployed]:
        state.code_versions.pop(key, None)
        state.code_versions[key] = state.index
        if len(state.code_versions) > CODE_VERSIONS_KEPT:
            del state.code_versions[next(iter(state.code_versions))]
    forget_missing_classes(state, command.member)
    return Done(state.index)


def forget_missing_classes(state: ClusterState, node_id: str) -> None:
    """Let a node get runs of all classes again, because it may have imported them by now."""
    if state.lacking.pop(node_id, None) is not None:
        state.roster_revision = state.index  # so that the planner looks again at the runs and items that wait
