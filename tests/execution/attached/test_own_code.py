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


def code_in(folder, **texts):
    """Write these modules, and return the code of a program that has imported them."""
    folder.mkdir()
    paths = {name: folder / f"{name}.py" for name in texts}
    for name, path in paths.items():
        path.write_text(f"import peercron\n\n@peercron.job\ndef send_mail(to):\n    {texts[name]}\n")
    samples = {name: program_code._sample_of(str(path)) for name, path in paths.items()}
    return code(**{name: str(path) for name, path in paths.items()}) | {"samples": samples}


def lines(word, count=100, first=0):
    return "\n    ".join(f"print('{word}', {number})" for number in range(first, first + count))


@pytest.mark.parametrize(
    ("texts", "callee", "is_served"),
    [
        ({"tasks": lines("shop")}, "tasks:send_mail", True),
        ({"tasks": lines("shop", first=15)}, "tasks:send_mail", True),
        ({"tasks": lines("blog")}, "tasks:send_mail", False),
        ({"tasks": lines("blog", 1)}, "", False),
        ({"config": lines("config"), "tasks": lines("shop"), "new": lines("new")}, "", True),
        ({"config": lines("config"), "blog": lines("blog")}, "", False),
        ({"config": lines("config"), "users": lines("users"), "tasks": lines("blog")}, "tasks:send_mail", False),
    ],
    ids=["copy", "next release", "same names", "tiny", "new package", "same template", "other callee"],
)
def test_the_lines_of_a_script_tell_a_copy_of_the_application_from_another_one(tmp_path, texts, callee, is_served):
    live = code_in(tmp_path / "live", config=lines("config"), users=lines("users"), tasks=lines("shop"))
    script = code_in(tmp_path / "script", **texts)
    assert serves(OwnCode(Path("/data"), live, AttachedProcesses()), script, callee) is is_served


def test_shared_libraries_do_not_make_another_application_a_copy(tmp_path):
    shared = code_in(tmp_path / "shared", mail=lines("mail"), users=lines("users"))
    shop, blog = (code_in(tmp_path / name, tasks=lines(name)) for name in ("shop", "blog"))
    for each in (shop, blog):
        each["packages"] |= shared["packages"]
        each["samples"] |= shared["samples"]
    assert not serves(OwnCode(Path("/data"), shop, AttachedProcesses()), blog, "mail:send_mail")
