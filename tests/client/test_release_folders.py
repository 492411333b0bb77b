"""All releases of an application have one data directory, and other applications keep theirs."""

import pytest

from peercron.client.release_folders import lasting_path


@pytest.mark.parametrize(
    ("active", "here", "expected"),
    [
        ("releases/2", "releases/2", "data"),
        ("releases/2", "releases/1", "data"),
        ("releases/2", "releases/2/shop", "shop-data"),
        ("v2", "v2", "data"),
        ("v2", "blog", "blog/data"),
    ],
)
def test_data_is_beside_the_link_unless_the_release_has_its_own(tmp_path, monkeypatch, active, here, expected):
    for name in (active, here):
        (tmp_path / name).mkdir(parents=True, exist_ok=True)
    (tmp_path / "current").symlink_to(active)
    monkeypatch.chdir(tmp_path / here)
    assert lasting_path("data") == str(tmp_path / expected)
    own = tmp_path / here / "data"
    assert lasting_path(own) == str(own)
    own.mkdir()
    assert lasting_path("data") == str(own)
