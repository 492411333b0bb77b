"""The settings of a worker."""

from pathlib import Path

import pytest

from peercron.errors import ConfigError
from peercron.system.config.worker_settings import load_worker


def test_a_flag_overrides_the_environment_and_that_the_file(tmp_path):
    (tmp_path / "worker.toml").write_text('addr = ["https://a", "https://b/"]\nname = "file"\ndc = "file"\n')
    environ = {"PEERCRON_NAME": "variable", "PEERCRON_DC": "variable", "PEERCRON_TOKEN": "pcr_secret"}
    settings = load_worker({"config": tmp_path / "worker.toml", "name": "flag"}, environ)
    assert (settings.addresses, settings.name, settings.dc) == (("https://a", "https://b"), "flag", "variable")
    assert (settings.data_dir, settings.read_token()) == (Path("peercron-data/flag"), "pcr_secret")
    assert "pcr_secret" not in repr(settings)


def test_ephemeral_workers_get_their_own_names_and_wait_a_minute():
    environ = {"PEERCRON_ADDR": "https://a", "PEERCRON_EPHEMERAL": "1"}
    first, second = load_worker({}, environ), load_worker({"stop_wait": "1s"}, environ)
    assert first.name != second.name
    assert (first.stop_wait_ms, second.stop_wait_ms) == (60_000, 1_000)


def test_the_variables_of_the_image_and_of_kubernetes_are_accepted():
    environ = {"PEERCRON_HTTP": ":8400", "PEERCRON_PORT": "tcp://10.0.0.1:8400", "PEERCRON_SERVICE_HOST": "10.0.0.1"}
    assert load_worker({"addr": "http://a", "insecure": True}, environ).addresses


@pytest.mark.parametrize(
    ("flags", "words"),
    [
        ({"addr": None}, "--addr: required"),
        ({"addr": "a:8400"}, "--insecure"),
        ({"addr": "https://a,http://10.0.0.1"}, "http://10.0.0.1 has no TLS"),
        ({"addr": "https://user:password@a"}, "without a user"),
        ({"addr": "https://a:99999"}, "must be URLs"),
        ({"addr": "https://a..b"}, "must be URLs"),
        ({"cacert": __file__}, "no certificate"),
        ({"name": "a b"}, "--name"),
        ({"runs_max": "0"}, "--runs-max"),
    ],
)
def test_a_wrong_setting_is_named(flags, words):
    with pytest.raises(ConfigError, match=words) as caught:
        load_worker({"addr": "https://a"} | flags, {})
    assert "password" not in str(caught.value)
