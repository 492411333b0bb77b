"""The table `container` of a job."""

from __future__ import annotations

from dataclasses import fields
from enum import StrEnum
from typing import Any

from peercron.core.model.containers import Container
from peercron.formats.jobspec.schema import ContainerTable


def read_container(table: ContainerTable) -> Container:
    return Container(**{field.name: getattr(table, field.name) for field in fields(Container)})


def render_container(container: Container) -> dict[str, Any]:
    """Return a container as its table. Keys with their default value are left out."""
    values = {
        field.name: value for field in fields(Container) if (value := getattr(container, field.name)) != field.default
    }
    return {name: _plain(value) for name, value in values.items()}


def _plain(value: object) -> object:
    if isinstance(value, tuple):
        return list(value)
    return value.value if isinstance(value, StrEnum) else value
