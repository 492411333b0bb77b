"""The node of an application serves the scripts that have its code, and refuses those of other applications."""

import json
from pathlib import Path

import pytest

from peercron.client import program_code
from peercron.errors import ConfigError
from peercron.execution.attached import messages
from peercron.execution.attached.own_code import OwnCode
from peercron.execution.attached.processes import AttachedProcesses


def code(root="host", **packages):
    return {"root": root, "packages": packages}


def serves(own, script, callee="", in_cluster=()):
    try:
        own.check(script, callee, lambda: set(in_cluster))
    except ConfigError:
        return False
    return True


@pytest.mark.parametrize(
    ("script", "callee", "in_cluster", "is_served"),
    [
        (code(shop="/live/shop"), "shop.jobs:ship", (), True),
        (code(shop="/live/shop", tools="/tools"), "", (), True),
        (code("container", shop="/app/shop"), "shop.jobs:ship", (), True),
        (code(video="/live/video"), "video:cut", ("video",), True),
        (code(shop="/staging/shop"), "shop.jobs:ship", ("shop",), False),
        (code(shop="/staging/shop", common="/common"), "common:mail", ("common",), False),
        (code(blog="/live/blog"), "", ("shop",), False),
        (code("container", blog="/app/blog"), "", ("shop",), False),
        (code(blog="/live/blog", common="/common"), "blog.jobs:post", ("shop", "common"), False),
    ],
)
def test_only_a_script_with_the_code_of_the_application_is_served(script, callee, in_cluster, is_served):
    own = OwnCode(Path("/data"), code(shop="/live/shop", common="/common"), AttachedProcesses())
    assert serves(own, script, callee, in_cluster) is is_served


def test_the_scripts_of_each_deployment_are_served_also_after_its_processes_have_ended():
    processes = AttachedProcesses()
    own = OwnCode(Path("/data"), code(shop="/1/shop"), processes)
    for declaration in ({"loaded_s": 1, "code": code(shop="/2/shop")}, {"loaded_s": 2}):
        process = processes.attach(1, lambda _: None)
        process.receive(messages.Declare(declaration, [], False))
        process.disconnected()
    assert [serves(own, code(shop=f"/{n}/shop")) for n in (1, 2, 3)] == [True, True, False]


def test_a_node_that_an_older_release_has_asked_for_serves_any_script():
    assert serves(OwnCode(Path("/data"), None, AttachedProcesses()), code(blog="/blog"))


@pytest.mark.parametrize(
    ("packages", "sent"),
    [
        ({}, None),
        ({"shop": "/shop", "mail": "/venv/site-packages/mail"}, ["shop"]),
        ({"mail": "/venv/site-packages/mail"}, ["mail"]),
        ({"shop": "/shop", "long": "/" + "x" * 5_000}, ["shop"]),
    ],
)
def test_a_script_names_its_project_or_else_its_installed_packages_within_a_header(packages, sent, monkeypatch):
    monkeypatch.setattr(program_code, "program_code", lambda: code(**packages))
    text = program_code.guess_headers().get(program_code.HEADER)
    assert (text and list(json.loads(text)["packages"])) == sent
