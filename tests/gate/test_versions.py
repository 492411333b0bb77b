"""The gate has a pinned version of each package, and each dependency has a lowest version to test."""

import re
from itertools import pairwise

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.gate.lowest_versions import PROJECT, lowest, lowest_versions
from tests.style.project_tools import ROOT, run

PINS = [line for line in (ROOT / ".ci/constraints.txt").read_text().splitlines() if not line.startswith("#")]


def test_the_pins_are_names_and_versions_only():
    assert [pin for pin in PINS if not re.fullmatch(r"[\w.-]+==[\w.]+( ; [\w .'<>=!]+)?", pin)] == []


def test_each_requirement_has_a_pin_that_it_allows():
    pins = [Requirement(pin) for pin in PINS]
    extras = [line for name, lines in PROJECT["optional-dependencies"].items() if name != "bench" for line in lines]
    for wanted in map(Requirement, [*PROJECT["dependencies"], *extras]):
        versions = [
            each.version for pin in pins if pin.name == canonicalize_name(wanted.name) for each in pin.specifier
        ]
        assert versions or wanted.name == "peercron", f".ci/constraints.txt lacks {wanted.name}"
        assert all(version in wanted.specifier for version in versions), wanted


def test_the_lowest_version_is_the_lower_bound():
    assert lowest(Requirement("click>=8.4,<9")) == "click==8.4"
    assert {"pysyncobj", "apscheduler"} <= {Requirement(line).name for line in lowest_versions()}
    with pytest.raises(ValueError, match="must have one lower bound"):
        lowest(Requirement("click<9"))


def test_the_oldest_python_of_the_classifiers_is_the_required_one():
    versions = re.findall(r"Python :: (3\.\d+)", " ".join(PROJECT["classifiers"]))
    assert PROJECT["requires-python"] == f">={versions[0]}"


def test_each_cap_has_its_reason():
    lines = (ROOT / "pyproject.toml").read_text().partition("\nbench = [")[0].splitlines()
    above_caps = {line: above for above, line in pairwise(lines) if re.match(r' +"[^"]*(<|==|~=)', line)}
    assert above_caps
    assert [line for line, above in above_caps.items() if "# Cap: " not in above] == []


@pytest.mark.processes
@pytest.mark.exhaustive
@pytest.mark.timeout(900)
@pytest.mark.parametrize("other", ["litellm[proxy]==1.108.22", "gTTS==2.5.4"])
def test_pip_can_install_peercron_beside_packages_that_need_an_older_rich_or_click(other, monkeypatch):
    monkeypatch.delenv("PIP_CONSTRAINT", raising=False)
    result = run("pip", "install", "--dry-run", "--ignore-installed", "--quiet", ".[apscheduler,ics]", other)
    assert result.returncode == 0, result.stderr
