"""Data ages as time passes, and not when the clock jumps."""

from peercron.system.host.retention_clock import RetentionClock

NOW, DAY = 1_800_000_000_000, 86_400_000


def test_a_jump_counts_after_a_week_however_often_the_node_restarts(tmp_path):
    def days_at_start(days):
        wall_ms = NOW + days * DAY
        return (RetentionClock(tmp_path / "time", wall_ms, 0).now_ms(wall_ms, 0) - NOW) // DAY

    assert [days_at_start(days) for days in (0, 365, 0, 365, 371, 372, 900)] == [0, 0, 0, 0, 0, 365, 372]


def test_time_passes_even_if_the_file_is_useless(tmp_path):
    (tmp_path / "damaged").write_bytes(b"\0\0")
    for name in ("damaged", "missing/time"):
        assert RetentionClock(tmp_path / name, NOW, 0).now_ms(NOW + DAY, DAY / 1000) == NOW + DAY
