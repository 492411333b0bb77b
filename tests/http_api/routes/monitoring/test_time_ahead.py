"""A cluster whose time is ahead of the clocks has a critical problem in every view."""

from tests.http_api.conftest import Site


async def test_problems_doctor_report_and_metrics_name_the_time_and_its_repair(site: Site) -> None:
    site.node.time_ahead_ms = 7_200_000
    problems = (await site.get("/v1/problems")).json
    (problem,) = problems["problems"]
    assert (problems["verdict"], problem["kind"], problem["command"]) == (
        "not_planning",
        "time_ahead",
        "peercron rewind",
    )
    (finding,) = (each for each in (await site.get("/v1/doctor")).json["findings"] if each["check"] == "time_ahead")
    assert (finding["severity"], finding["repair"]) == ("critical", problem["repair"])
    (trouble,) = (await site.get("/v1/report")).json["troubles"]
    assert (trouble["wrong"], trouble["repair"]) == (True, problem["repair"])
    metrics = (await site.get("/metrics")).text
    assert "\npeercron_planning 0" in metrics
    assert "\npeercron_time_ahead_seconds 7200" in metrics
    site.node.time_ahead_ms = 0
    assert (await site.get("/v1/problems")).json["verdict"] == "healthy"
