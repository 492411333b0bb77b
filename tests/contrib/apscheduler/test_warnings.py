"""A scheduler says when its jobs wait for the cluster, and not for a short outage."""

from peercron.errors import Refused

WARNING = "jobs wait, because the scheduler cannot use the cluster"


def ticking(world):
    process = world.process()
    process.add_job(lambda: None, "interval", seconds=2, id="tick")
    process.begin()
    world.run(4)


def test_only_a_long_outage_is_logged_and_once_a_minute(world, caplog):
    ticking(world)
    for seconds, warnings in ((5, 0), (5, 0), (80, 2)):
        world.is_down = True
        world.run(seconds)
        world.is_down = False
        world.run(20)
        assert caplog.text.count(WARNING) == warnings


def test_refused_claims_are_logged_although_other_requests_succeed(world, caplog, monkeypatch):
    ticking(world)
    answer = world._answer

    def without_claims(method, path, body, params):
        if path.endswith(":claim"):
            raise Refused("forbidden", "permission denied")
        return answer(method, path, body, params)

    monkeypatch.setattr(world, "_answer", without_claims)
    world.run(20)
    assert caplog.text.count(f"{WARNING}: permission denied") == 1
