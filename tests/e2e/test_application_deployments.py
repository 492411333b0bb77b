"""An application keeps its jobs and calls apart and alive, from one deployment to the next."""

import os
import subprocess
import sys

import pytest

pytestmark = pytest.mark.timeout(300)
JOBS = "import peercron\n\n@peercron.job\ndef cleanup(days: int):\n    return [__name__, days]\n"


def run(folder, module, code):
    """Run a program that attaches with the jobs of the module, and return the last line that it prints."""
    start = f"import peercron\nfrom {module} import cleanup\npeercron.start_in_thread(jobs=[cleanup], in_process=True)"
    (folder / "app.py").write_text(f"{start}\n{code}\n")
    environ = {name: value for name, value in os.environ.items() if not name.startswith(("PEERCRON_", "PYTEST_"))}
    command = [sys.executable, "app.py"]
    done = subprocess.run(command, cwd=folder, env=environ, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines()[-1]


def test_a_renamed_module_keeps_its_job_and_its_calls(tmp_path):
    uid = "peercron.SyncClient().jobs.get('cleanup')['uid']"
    (tmp_path / "jobs.py").write_text(JOBS)
    pause = "cleanup.enqueue_sync(1).result_sync(60)\npeercron.SyncClient().jobs.pause('cleanup')"
    before, call = run(tmp_path, "jobs", f"{pause}\nprint({uid}, cleanup.enqueue_sync(2))").split()
    (tmp_path / "jobs.py").rename(tmp_path / "tasks.py")
    code = f"peercron.SyncClient().jobs.resume('cleanup')\nprint(cleanup.get_call({call}).result_sync(30), {uid})"
    assert run(tmp_path, "tasks", code) == f"['tasks', 2] {before}"


def test_a_cluster_that_is_founded_anew_does_not_take_a_saved_id_for_another_call(tmp_path):
    (tmp_path / "jobs.py").write_text(JOBS)
    call = run(tmp_path, "jobs", "print([cleanup.using(delay='1h').enqueue_sync(n) for n in range(9)][-1])")
    (tmp_path / "peercron-data").rename(tmp_path / "lost")
    code = "for n in range(20): cleanup.using(delay='1h', key=str(n)).enqueue_sync(n)"
    assert run(tmp_path, "jobs", f"{code}\nprint(cleanup.get_call({call}).status_sync())") == "expired"


def test_release_folders_share_one_cluster(tmp_path):
    def deploy(release, code):
        folder = tmp_path / "releases" / release
        folder.mkdir(parents=True)
        (folder / "jobs.py").write_text(JOBS)
        (tmp_path / "current").unlink(missing_ok=True)
        (tmp_path / "current").symlink_to(folder)
        return run(tmp_path / "current", "jobs", code)

    call = deploy("1", "print(cleanup.using(delay='2s').enqueue_sync(1))")
    assert deploy("2", f"print(cleanup.get_call({call}).result_sync(60))") == "['jobs', 1]"
