"""The jobs of `test_calls`."""

import os

import peercron


@peercron.job
def add(a: int, b: int) -> int:
    return a + b


@peercron.job
def add_through_another_job(a: int, b: int) -> list[int]:
    return [add.enqueue_sync(a, b).result_sync()]


@peercron.job(exit_codes={"no_retry": [1]}, env={"PASSWORD": {"env": "SHOP_PASSWORD"}})
async def log_in():
    raise PermissionError(f"wrong password {os.environ['PASSWORD']}")


@peercron.job(keep_result="1ms")
def forgotten():
    return 1


@peercron.job
def not_json():
    return object()
