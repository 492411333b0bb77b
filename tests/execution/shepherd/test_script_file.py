"""A script runs by its #! line, from a file that only its user can read, or from memory."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from peercron.core.model.task_kinds import CommandTask
from peercron.system.text.error_lines import find_error_line
from tests.execution.conftest import Harness
from tests.polling import until

PYTHON = f"#!{sys.executable}\n"
#: The child reads the script again, and has none of its parent's descriptors.
REOPENS = f"""{PYTHON}import multiprocessing
if __name__ == "__main__":
    child = multiprocessing.get_context("spawn").Process(target=print, args=("child",))
    child.start()
    child.join()
"""
#: Runs a script as three jobs, on a node with its own /tmp. Arguments: the node's folder, the user and the script.
ON_A_NODE = """
import asyncio, json, math, pathlib, sys
from peercron.core.model.task_kinds import CommandTask
from tests.execution.conftest import Harness
async def main(folder, user, script):
    node = Harness(pathlib.Path(folder))
    await node.supervisor.start()
    node.supervisor.set_lease(math.inf, math.inf)
    for job in ("db", "files", "db"):
        task = CommandTask(script=script, script_name=job, user=user)
        results = '{"a":1}' if "PEERCRON_RESULT" in script else None
        result = await node.run(task, payload=b"body", job_key=f"shop/{job}", results=results)
        print(json.dumps([result.output_tail, result.reason]))
    await node.close()
asyncio.run(main(*sys.argv[1:]))
"""


@pytest.mark.processes
async def test_the_first_line_chooses_the_interpreter(node: Harness) -> None:
    scripts = {
        "echo plain\n": "plain\n",
        "#!\necho empty\n": "empty\n",
        "#! /bin/bash -e -u\n[[ $- == *e*u* ]] && echo strict\n": "strict\n",
        "#!/usr/bin/env bash\necho ${BASH_VERSION:+bash} $#\n": "bash 0\n",
        "#!/usr/bin/env -S WORDS='a  b' sh\necho \"$WORDS\"\n": "a  b\n",
        "#!/usr/bin/env WORD=ä sh\necho $WORD ü\n": "ä ü\n",
        REOPENS: "child\n",
    }
    if shutil.which("node"):
        scripts["#!/usr/bin/env node\nconsole.log('js')\n"] = "js\n"
    if shutil.which("ruby"):
        scripts["#!/usr/bin/env ruby\nputs 1\nwarn 2\n"] = "1\n2\n"
    for script, output in scripts.items():
        result = await node.run(CommandTask(script=script))
        assert (result.outcome.value, result.output_tail) == ("succeeded", output), script


@pytest.mark.processes
async def test_standard_input_is_the_payload_and_the_file_goes_with_the_attempt(node: Harness) -> None:
    result = await node.run(CommandTask(script='cat\necho " $0"\n'), payload=b"body")
    body, path = result.output_tail.split()
    assert body == "body"
    assert not Path(path).parent.exists()
    result = await node.run(CommandTask(script='echo "$0"\nsleep 60\n'), timeout_ms=500)
    assert result.outcome.value == "timed_out"
    assert not Path(result.output_tail.split()[0]).parent.exists()


@pytest.mark.processes
@pytest.mark.parametrize("line", ["#!/opt/no/rubi", "#!/usr/bin/env rubi -w"])
async def test_a_missing_interpreter_is_named(node: Harness, line: str) -> None:
    result = await node.run(CommandTask(script=f"{line}\n"))
    assert (result.outcome.value, result.exit_code) == ("failed", 127)
    assert "interpreter of the script: there is no program" in result.reason
    assert "rubi" in result.reason


@pytest.mark.processes
async def test_the_error_line_is_the_same_in_each_attempt(node: Harness) -> None:
    for script, line in {
        "#!/bin/bash\nset -e\nrsnyc\n": "job: line 3: rsnyc: command not found",
        f"{PYTHON}{{}}['day']\n": "KeyError: 'day'",
    }.items():
        result = await node.run(CommandTask(script=script, script_name="job"), env={"LC_ALL": "C"})
        assert find_error_line(result.output_tail).text == line


def run_on_disks(tmp_path: Path, script: str, *, options: str, has_shm: bool, user: str = "nobody") -> list[list[str]]:
    """Return the output and the reason of each job of ON_A_NODE. Without `has_shm`, /dev/shm is like /tmp."""
    if os.geteuid() or subprocess.run(["unshare", "--mount", "true"], check=False).returncode:
        pytest.skip("needs root, to mount a small disk")
    # The folders that are in /tmp stay where they are, because the code under test may be in one.
    needed = {Path(path).resolve() for path in (tmp_path, sys.prefix, sys.base_prefix, __file__)}
    kept = {path.parts[2] for path in needed if path.parts[1] == "tmp"}
    steps = ["mount -t tmpfs -o size=64k,noexec tmpfs /mnt"]
    steps += [f"mkdir /mnt/{name} && mount --rbind /tmp/{name} /mnt/{name}" for name in kept]
    steps += {"ro": ["mount -o remount,ro /mnt"], "full": ["! cat /dev/zero > /mnt/junk"]}.get(options, [])
    steps += ["mount -t tmpfs tmpfs /dev/shm" if has_shm else "mount --bind /mnt /dev/shm"]
    steps += ["mount --rbind /mnt /var/tmp", "mount --rbind /mnt /tmp", 'exec "$@"']
    program = [sys.executable, "-c", ON_A_NODE, str(tmp_path), user, script]
    command = ["unshare", "--mount", "sh", "-c", " && ".join(steps), "sh", *program]
    environment = os.environ | {"LC_ALL": "C", "PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}
    done = subprocess.run(
        command, capture_output=True, text=True, check=False, timeout=90, cwd=Path(__file__).parents[3], env=environment
    )
    assert done.returncode == 0, done.stderr
    return [json.loads(line) for line in done.stdout.splitlines()]


@pytest.mark.root
@pytest.mark.parametrize(
    ("options", "place"),
    [("noexec", "/var/tmp/"), ("ro", "/dev/shm/"), ("full", "/dev/shm/"), ("ro", "/proc/"), ("full", "/proc/")],
)
def test_another_user_runs_a_script_whatever_the_temporary_directory_is_like(
    tmp_path: Path, options: str, place: str
) -> None:
    script = '#!/bin/bash\nexec 3<&0\necho "$0"; cat; echo; stat -L -c "%U %a" "$0"; '
    script += '(n=${0##*/}; [[ $n == db ]] || exec {n}<&-; head -n 1 "$0")\nrsnyc\n'
    output, _ = run_on_disks(tmp_path, script, options=options, has_shm=place != "/proc/")[0]
    path, *lines, _ = output.splitlines()
    assert path.startswith(place)
    assert lines == ["body", "nobody 500", "#!/bin/bash"]
    name = "script" if place == "/proc/" else "db"
    assert find_error_line(output).text == f"{name}: line 4: rsnyc: command not found"


@pytest.mark.root
@pytest.mark.parametrize("options", ["ro", "full"])
def test_a_script_has_its_name_without_a_disk(tmp_path: Path, options: str) -> None:
    results = run_on_disks(tmp_path, 'basename "$0"\n', options=options, has_shm=True, user="")
    assert results == [["db\n", ""], ["files\n", ""], ["db\n", ""]]


@pytest.mark.root
@pytest.mark.parametrize("options", ["ro", "full"])
def test_a_step_of_a_flow_runs_without_a_disk(tmp_path: Path, options: str) -> None:
    script = 'cat "$PEERCRON_RESULTS" && echo rows=5 > "$PEERCRON_RESULT"\n'
    assert run_on_disks(tmp_path, script, options=options, has_shm=True)[0] == ['{"a":1}', ""]


@pytest.mark.root
@pytest.mark.skipif(not shutil.which("ruby"), reason="needs ruby")
@pytest.mark.parametrize("has_shm", [True, False])
def test_ruby_prints_at_once_without_a_disk(tmp_path: Path, has_shm: bool) -> None:
    script = "#!/usr/bin/env ruby\nputs __LINE__\nexit!"
    assert run_on_disks(tmp_path, script, options="full", has_shm=has_shm)[0][0] == "2\n"


@pytest.mark.root
@pytest.mark.parametrize("options", ["ro", "full"])
@pytest.mark.parametrize("path", ["$0", "$(readlink -f $0)"])
def test_without_any_folder_jobs_have_different_names(tmp_path: Path, options: str, path: str) -> None:
    db, files, db_again = run_on_disks(tmp_path, f'basename "{path}"\n', options=options, has_shm=False)
    assert db_again[0] == db[0] != files[0]
    assert db[1] == ""


@pytest.mark.processes
async def test_jobs_that_lock_by_their_name_have_a_lock_each(node: Harness) -> None:
    script, cwd = 'mkdir "$(basename "$0").lock" 2> /dev/null || exit 0\nbasename "$0"\n', str(node.folder)
    task = CommandTask(script=script, cwd=cwd)
    db, files, again = [(await node.run(task, job_key=f"shop/{name}")).output_tail for name in ("db", "files", "db")]
    assert (bool(db), bool(files), again) == (True, True, "")
    assert (await node.run(CommandTask(script=script, cwd=cwd, script_name="ä b.sh"))).output_tail == "ä b.sh\n"


@pytest.mark.processes
@pytest.mark.parametrize("user", ["", pytest.param("nobody", marks=pytest.mark.root)])
@pytest.mark.parametrize("place", ["dumps", "../dumps"])
async def test_a_dump_beside_the_script_is_kept(node: Harness, place: str, user: str) -> None:
    if user and os.geteuid():
        pytest.skip("needs root, to change the user")
    script = f'set -e; cd "$(dirname "$0")"; mkdir -p {place}; cd {place}; echo rows > db.sql; pwd\n'
    result = await node.run(CommandTask(script=script, user=user))
    dump = Path(result.output_tail.strip(), "db.sql")
    assert (result.outcome.value, dump.read_text()) == ("succeeded", "rows\n")  # noqa: ASYNC240
    (folder,) = [each for each in dump.parents if each.name.startswith("peercron-run-")]
    assert result.reason == ""
    shutil.rmtree(folder)


@pytest.mark.processes
@pytest.mark.parametrize(
    "script",
    [
        f"{PYTHON}import signal; print('live'); open('printed', 'w'); signal.pause()\n",
        f"#!{sys.executable} -I\nimport signal; print('live'); open('printed', 'w'); signal.pause()\n",
        f"{sys.executable} -c \"import signal; print('live'); open('printed', 'w'); signal.pause()\" & wait\n",
        '#!/usr/bin/env perl\nprint "live\\n"; mkdir "printed"; sleep;\n',
    ],
    ids=["python", "isolated", "child", "perl"],
)
async def test_a_script_that_is_ended_has_its_lines_in_the_log(node: Harness, script: str) -> None:
    key = node.launch(CommandTask(script=script, cwd=str(node.folder)))
    await until((node.folder / "printed").exists)
    node.supervisor.stop(*key, "enough")
    assert (await node.result(key)).output_tail == "live\n"


@pytest.mark.processes
async def test_a_filter_of_the_output_writes_all_its_lines(node: Harness) -> None:
    script = '#!/bin/bash\nexec > >(while read l; do echo "$(date +%T) $l"; done)\nseq 301\n'
    result = await node.run(CommandTask(script=script))
    assert (result.output_tail.split()[-1], result.reason) == ("301", "")


@pytest.mark.processes
@pytest.mark.skipif(not shutil.which("pgrep"), reason="needs pgrep")
async def test_an_inline_script_that_looks_for_the_name_of_its_job_does_not_find_itself(node: Harness) -> None:
    name = f"nightdump{os.getpid()}"
    result = await node.run(CommandTask(script=f"pgrep -f {name} || echo alone\n"), job_key=f"shop/{name}")
    assert result.output_tail == "alone\n"


@pytest.mark.processes
async def test_the_copy_of_a_script_stays_as_long_as_its_daemon(node: Harness) -> None:
    os.mkfifo(node.folder / "go")
    result = await node.run(CommandTask(script='echo "$0"; setsid -f cat go\n', cwd=str(node.folder)))
    copy = Path(result.output_tail.strip())
    was_there = os.path.exists(copy)  # noqa: ASYNC240
    (node.folder / "go").write_text("")
    await until(lambda: not copy.parents[1].exists())
    assert was_there
