"""The configuration for Prometheus is valid and uses only existing metrics."""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml
from prometheus_client.core import Metric

from peercron.core.cluster_state import ClusterState
from peercron.http_api.routes.monitoring.metrics import MetricsRegistry
from peercron.metrics.node import all_metrics
from peercron.system.config.settings import load
from tests.http_api.conftest import NOW_MS, FakeNode
from tests.style.project_tools import ROOT

FOLDER = ROOT / "deploy" / "prometheus"
RULES: list[dict[str, Any]] = [
    rule for group in yaml.safe_load((FOLDER / "alerts.yml").read_text())["groups"] for rule in group["rules"]
]
PROMTOOL = shutil.which("promtool")
#: Metrics that Prometheus itself adds.
OWN = {"up"}
#: Labels that Prometheus itself adds.
LABELS_ADDED = {"job", "instance"}
NAME = re.compile(r"\b(peercron_\w+|up)\b(?:\{([^}]*)\})?")


@pytest.fixture
def metrics(tmp_path: Path) -> dict[str, Metric]:
    """Return the metrics of a node: name of a series -> its metric."""
    settings = load({"peers": "127.0.0.1:7400", "self": "127.0.0.1:7400", "http": "127.0.0.1:8400"}, {})
    node = FakeNode(settings, ClusterState(), tmp_path)
    found: dict[str, Metric] = {}
    http = MetricsRegistry()
    for family in [*all_metrics(node, NOW_MS), *http.http_metrics(node.counters)]:
        suffixes = {"counter": ("_total",), "histogram": ("_bucket", "_sum", "_count")}.get(family.type, ("",))
        found |= dict.fromkeys((family.name + suffix for suffix in suffixes), family)
    return found


def test_prometheus_scrapes_the_nodes_and_loads_the_rules() -> None:
    read = yaml.safe_load((FOLDER / "prometheus.yml").read_text())
    assert [FOLDER / name for name in read["rule_files"]] == [FOLDER / "alerts.yml"]
    (scrape,) = read["scrape_configs"]
    assert scrape["metrics_path"] == "/metrics"
    assert all(target.endswith(":8400") for config in scrape["static_configs"] for target in config["targets"])


@pytest.mark.parametrize("rule", RULES, ids=[rule["alert"] for rule in RULES])
def test_a_rule_uses_existing_metrics_and_says_what_to_do(rule: dict[str, Any], metrics: dict[str, Metric]) -> None:
    used_metrics = NAME.findall(rule["expr"])
    assert used_metrics, rule["expr"]
    for name, selector in used_metrics:
        assert name in metrics or name in OWN, name
        expected = set(re.findall(r"(\w+)\s*[=!]~?", selector)) - LABELS_ADDED
        assert expected <= labels_of(metrics[name]) if name in metrics else True, (name, expected)
    grouped = set(re.findall(r"\w+", " ".join(re.findall(r"by \(([^)]*)\)", rule["expr"])))) - LABELS_ADDED - {"le"}
    assert grouped <= set().union(*(labels_of(metrics[name]) for name, _ in used_metrics if name in metrics))
    assert set(rule["annotations"]) == {"summary", "action"}
    assert rule["labels"]["severity"] in ("critical", "warning")
    used = set(re.findall(r"\$labels\.(\w+)", str(rule["annotations"]))) - LABELS_ADDED
    assert used <= grouped


def test_alert_names_are_unique() -> None:
    names = [rule["alert"] for rule in RULES]
    assert len(names) == len(set(names))


@pytest.mark.root
@pytest.mark.skipif(PROMTOOL is None, reason="promtool is not installed")
def test_promtool_accepts_the_rules_and_they_fire_as_expected(tmp_path: Path) -> None:
    assert PROMTOOL is not None
    cases = (Path(__file__).parent / "alert_rule_tests.yml").read_text().replace("RULES", str(FOLDER / "alerts.yml"))
    (tmp_path / "cases.yml").write_text(cases)
    for command in (
        ("check", "config", "--syntax-only", str(FOLDER / "prometheus.yml")),  # the file with the token is missing
        ("test", "rules", str(tmp_path / "cases.yml")),
    ):
        result = subprocess.run([PROMTOOL, *command], capture_output=True, text=True, check=False)
        assert result.returncode == 0, result.stdout + result.stderr


def labels_of(family: Metric) -> set[str]:
    return set(family._labelnames)  # type: ignore[attr-defined]
