"""A machine is told from its clones by its ID and the MAC addresses of its hardware."""

from __future__ import annotations

from pathlib import Path

from peercron.system.host.machine import machine_identity


def add_interface(root: Path, name: str, address: str, *, hardware: bool = True, assigned: str = "0") -> None:
    folder = root / "sys/class/net" / name
    (folder / "device" if hardware else folder).mkdir(parents=True)
    (folder / "address").write_text(f"{address}\n")
    (folder / "addr_assign_type").write_text(f"{assigned}\n")


def test_only_the_machine_id_with_permanent_addresses_names_a_machine(tmp_path: Path) -> None:
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/machine-id").write_text("cafe\n")
    add_interface(tmp_path, "veth0", "02:01", hardware=False)
    add_interface(tmp_path, "wlan0", "02:02", assigned="1")
    assert machine_identity(tmp_path) == ""
    add_interface(tmp_path, "eth0", "00:0b")
    add_interface(tmp_path, "eth1", "00:0a")
    assert machine_identity(tmp_path) == "cafe 00:0a 00:0b"
    (tmp_path / "etc/machine-id").unlink()
    assert machine_identity(tmp_path) == ""
