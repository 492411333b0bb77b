"""Attempts get their secrets, and neither their output nor their reason has them."""

import pytest
from aiohttp import web

from peercron.core.limits import OUTPUT_SEGMENT_BYTES
from peercron.core.model.runs import AttemptState
from peercron.execution.constants import HTTP_BODY_BYTES_MAX
from peercron.execution.secrets.check_output import without_secrets_of
from peercron.execution.secrets.http_references import with_secrets
from peercron.formats.jobspec.parse import read_document
from peercron.system.host.references import Unresolved
from tests.execution.http_calls.test_http_and_tcp_attempts import serve

SECRET = "Zq7xKv9wJm3pRt5yHn8c"


def task_of(**keys):
    return read_document({"jobs": [{"name": "j", **keys}]}).specs[0].definition.task


@pytest.fixture
def secret(tmp_path):
    (tmp_path / "secret").write_text(f"{SECRET}\n")
    return {"file": str(tmp_path / "secret")}


@pytest.fixture
async def server():
    async for made in serve():
        yield made


@pytest.fixture
async def other():
    async for made in serve():
        yield made


def stored(node):
    return b"".join(path.read_bytes() for path in sorted(node.folder.rglob("*.log*")) if path.suffix != ".times")


@pytest.mark.processes
async def test_a_secret_is_masked_in_each_segment_and_across_their_borders(node, secret):
    shell = f'for n in 1 2 3; do head -c {OUTPUT_SEGMENT_BYTES - 5} /dev/zero; printf %s "$S"; done'
    await node.run(task_of(shell=shell, env={"S": secret}))
    assert stored(node) == (bytes(OUTPUT_SEGMENT_BYTES - 5) + b"***") * 3


@pytest.mark.processes
async def test_a_command_gets_its_secrets_and_prints_masks(node, secret, tmp_path):
    (tmp_path / ".env").write_text("A=from-the-file\nPORT=8080\nMODE=overridden\n")
    (tmp_path / "public").write_text("not a secret")
    env = {"DSN": secret, "MODE": "fast", "OPEN": {"file": str(tmp_path / "public"), "mask": False}}
    shell = f'echo "$A $PORT $MODE $OPEN $DSN" | tee {tmp_path}/seen; set -x; false $DSN'
    result = await node.run(task_of(shell=shell, env=env, env_file=str(tmp_path / ".env")))
    assert (tmp_path / "seen").read_text() == f"from-the-file 8080 fast not a secret {SECRET}\n"
    assert result.output_tail == stored(node).decode() == "*** 8080 fast not a secret ***\n+ false ***\n"
    assert (await node.run(f"echo {SECRET}")).output_tail == f"{SECRET}\n", "the next attempt has no mask"
    plain = await node.run(task_of(shell="echo $A", env_file={"file": str(tmp_path / ".env"), "mask": False}))
    assert plain.output_tail == "from-the-file\n"
    missing = await node.run(task_of(shell="echo started", env_file="/no/file"))
    assert (missing.outcome, missing.exit_code, missing.output_tail) == (AttemptState.FAILED, 126, "")
    assert missing.reason == "env_file: file /no/file: No such file or directory"


@pytest.mark.processes
async def test_a_secret_from_windows_arrives_and_is_masked_without_its_mark(node, secret, tmp_path):
    (tmp_path / "secret").write_bytes(f"{SECRET}\r\n".encode("utf-8-sig"))
    task = task_of(shell=f'echo "${{#S}} {SECRET}"', env={"S": secret})
    assert (await node.run(task)).output_tail == f"{len(SECRET)} ***\n"
    assert without_secrets_of([task], SECRET) == "***"


@pytest.mark.processes
async def test_only_the_named_variables_of_an_env_file_are_masked(node, tmp_path):
    (tmp_path / ".env").write_text("APP_ENV=production\nDB=tiger\nAUTH_MODE=local\n")
    env_file = {"file": str(tmp_path / ".env"), "mask_only": ["DB"]}
    result = await node.run(task := task_of(shell="echo $APP_ENV $DB $AUTH_MODE", env_file=env_file))
    assert result.output_tail == without_secrets_of([task], "production tiger local\n") == "production *** local\n"
    misspelt = await node.run(task := task_of(shell="echo $DB", env_file=env_file | {"mask_only": ["DB", "BD"]}))
    assert (misspelt.exit_code, misspelt.output_tail) == (126, "")
    assert misspelt.reason.endswith("it has no variable BD, which `mask_only` names; correct one of them")
    assert without_secrets_of([task], "production tiger") == "*** ***"


@pytest.mark.processes
async def test_an_http_job_sends_its_secrets_and_stores_masks(node, server, secret):
    server.reply(f"/hook/{SECRET}", status=401, reason=f"bad {SECRET}", text=f"no route /hook/{SECRET}")
    http = {"url": secret | {"prefix": f"{server.url}/hook/"}, "headers": {"X-Key": secret | {"prefix": "Bearer "}}}
    result = await node.run(task_of(http=http))
    assert server.requests[0][2]["X-Key"] == f"Bearer {SECRET}"
    assert (result.reason, result.output_tail, stored(node)) == ("HTTP 401 bad ***", "no route ***", b"no route ***")
    missing = await node.run(task_of(http={"url": server.url, "headers": {"X-Key": {"env": "NO_SUCH_KEY"}}}))
    assert (missing.outcome, len(server.requests)) == (AttemptState.FAILED, 1)
    assert missing.reason == "http.headers.X-Key: the node has no variable NO_SUCH_KEY"


@pytest.mark.processes
async def test_a_secret_header_does_not_follow_a_redirect_to_another_server(node, server, other, secret):
    server.redirect("/a", 307, "/b")
    server.redirect("/b", 307, f"{other.url}/c")
    await node.run(task_of(http={"url": f"{server.url}/a", "headers": {"X-Key": secret, "X-Open": "1"}}))
    sent = [(each[2].get("X-Key"), each[2]["X-Open"]) for each in server.requests + other.requests]
    assert sent == [(SECRET, "1"), (SECRET, "1"), (None, "1")]


@pytest.mark.processes
async def test_a_secret_is_masked_before_a_reason_or_a_response_is_cut(node, server, secret):
    async def long(request):
        response = web.StreamResponse()
        await response.prepare(request)
        await response.write(b"." * (HTTP_BODY_BYTES_MAX - 15) + SECRET[:15].encode())
        return response

    server.reply("/json", text=f'{{"state": "{"." * 85}{SECRET}"}}')
    server.answers["/long"] = long
    for path in ("/json", "/long"):
        http = {"url": server.url + path, "headers": {"X-Key": secret}, "expect": {"json": {"state": "ok"}}}
        result = await node.run(task_of(http=http))
        assert "***" in result.output_tail
        assert SECRET[:6] not in result.reason + result.output_tail


@pytest.mark.parametrize("content", [SECRET, f"http://[{SECRET}", f"http://a:{SECRET}/", f"http://a/\n{SECRET}", ""])
def test_a_bad_secret_url_is_named_but_not_quoted(tmp_path, content):
    (tmp_path / "url").write_text(content)
    with pytest.raises(Unresolved, match=f"^http.url: file {tmp_path}/url ") as error:
        with_secrets(task_of(http={"url": {"file": str(tmp_path / "url")}}))
    assert SECRET not in str(error.value)


def test_the_output_of_a_check_is_masked_with_the_secrets_that_the_node_has(secret, tmp_path):
    (tmp_path / ".env").write_text("A=from-the-file")
    tasks = [task_of(shell="true", env={"A": {"file": "/no/file"}}, env_file=str(tmp_path / ".env"))]
    tasks += [task_of(http={"url": "http://shop/", "headers": {"X-Key": secret}})]
    assert without_secrets_of(tasks, f"exit code 1: {SECRET} from-the-file") == "exit code 1: *** ***"
