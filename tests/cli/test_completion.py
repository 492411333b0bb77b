"""The shell completes the values of options: paths, channels and groups of workers."""

from __future__ import annotations

from collections.abc import Iterator

import click
import pytest
from click.testing import CliRunner

from peercron.cli.options import Options
from peercron.cli.root import cli


def offered(line: str) -> list[str]:
    words = f"peercron {line}".split(" ")
    env = {"_PEERCRON_COMPLETE": "bash_complete", "COMP_WORDS": " ".join(words), "COMP_CWORD": str(len(words) - 1)}
    return CliRunner().invoke(cli, prog_name="peercron", env=env).output.split()


def parameters(ctx: click.Context) -> Iterator[tuple[click.Context, click.Parameter]]:
    yield from ((ctx, param) for param in ctx.command.params)
    if isinstance(ctx.command, click.Group):
        for name in ctx.command.list_commands(ctx):
            yield from parameters(click.Context(ctx.command.get_command(ctx, name), ctx, name))


def test_the_shell_completes_each_path() -> None:
    without = [
        f"{ctx.command_path} {param.opts[-1]}"
        for ctx, param in parameters(click.Context(cli, info_name="peercron"))
        if (param.metavar or param.name.upper()).rstrip(".") in ("FILE", "DIR", "PATH")
        and not any(each.type in ("file", "dir") for each in param.shell_complete(ctx, ""))
    ]
    assert without == []
    assert offered("apply -f a.toml -f jo") == ["file,jo"]


@pytest.mark.parametrize(
    ("line", "name"), [("job add a --notify o", "ops"), ("job add a --workers w", "web"), ("exec --workers w", "web")]
)
def test_the_shell_completes_channels_and_groups(monkeypatch: pytest.MonkeyPatch, line: str, name: str) -> None:
    answer = {"channels": [{"name": "ops"}, {"name": "chat"}], "groups": [{"name": "web"}, {"name": "db"}]}
    monkeypatch.setattr(Options, "get", lambda *_, **__: answer)
    assert offered(line) == [f"plain,{name}"]
