"""A worker gives attempts to attached processes as a member does. The voter is real; the worker runs here."""

from __future__ import annotations

import asyncio

from peercron.execution.attached.processes import AttachedProcesses
from peercron.system.config.worker_settings import WorkerSettings
from peercron.worker.injected_dependencies import WorkerDependencies
from peercron.worker.worker import Worker
from tests.e2e.worker_processes import fleet_in
from tests.embedded import in_process_jobs as jobs
from tests.embedded.test_in_process_jobs import MODULE, Process
from tests.polling import until


def test_each_process_of_a_worker_runs_a_call_and_a_shard(tmp_path, monkeypatch):
    monkeypatch.setattr(jobs, "SEEN", [])

    async def scenario(fleet):
        voter, attached = fleet.cluster.nodes[0], AttachedProcesses()
        url = f"http://{voter.host}:{voter.http_port}"
        settings = WorkerSettings(addresses=(url,), name="web-1", data_dir=tmp_path / "web-1", token=fleet.token)
        worker = Worker(settings, WorkerDependencies(settings, attached=attached))
        processes = [Process((MODULE,), in_process=True, facts={}) for _ in range(2)]
        await worker.start()
        try:
            for process in processes:
                await process.jobs.start()
                await process.connect(attached)
            for _ in range(3):
                await asyncio.to_thread(fleet.start_run, "waits")
            await until(lambda: [len(process.runs) for process in processes] == [1, 1], 60)
            run = await asyncio.to_thread(fleet.ended, await asyncio.to_thread(fleet.start_run, "notes"))
            assert (run["state"], jobs.SEEN) == ("succeeded", ["hello", "hello"])
            assert [len(process.runs) for process in processes] == [2, 2]
        finally:
            await asyncio.gather(*(process.jobs.stop(0) for process in processes))
            await worker.stop()

    with fleet_in(tmp_path) as fleet:
        fleet.add_job("waits", **{"class": f"{MODULE}:waits"}, overlap="allow", concurrency={"per_node": 1})
        fleet.add_job("notes", **{"class": f"{MODULE}:notes"}, mode="parallel")
        asyncio.run(scenario(fleet))
