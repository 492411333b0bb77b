"""The container in which a job runs."""

from __future__ import annotations

from enum import StrEnum

from peercron.first_use import dataclass


class Pull(StrEnum):
    """When the node pulls the image."""

    MISSING = "missing"
    ALWAYS = "always"
    NEVER = "never"


class Engine(StrEnum):
    #: podman if the node has it, otherwise docker.
    ANY = "any"
    PODMAN = "podman"
    DOCKER = "docker"


@dataclass(frozen=True, slots=True)
class Container:
    """Each field means what it means for `docker run`. An empty one leaves the choice to the image or the engine."""

    image: str
    command: tuple[str, ...] = ()
    entrypoint: str = ""
    #: Each as "SOURCE:TARGET" or "SOURCE:TARGET:OPTIONS".
    mounts: tuple[str, ...] = ()
    network: str = ""
    user: str = ""
    workdir: str = ""
    #: True: process 1 is the engine's init, which passes signals on to the command.
    init: bool = False
    pull: Pull = Pull.MISSING
    engine: Engine = Engine.ANY

    @property
    def texts(self) -> tuple[str, ...]:
        return (self.image, *self.command, self.entrypoint, *self.mounts, self.network, self.user, self.workdir)
