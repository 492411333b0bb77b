"""The environment variables of a command.

From the node's environment a command gets only PATH, the language and the time zone, so that no secret of the node
leaks into a job. HOME, USER and LOGNAME are those of the command's user; SHELL is /bin/sh. The job's `env_file`
overrides these variables, its `env` overrides the file, and the PEERCRON_* variables override everything else.
A line of a crontab begins with the variables of `crontab_lines` instead of the node's.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from peercron.execution.guardian.protocol import EnvFile, Launch
from peercron.execution.secrets.env_file import parse_env_file, secrets_among
from peercron.system.host.references import NONE_STORED, Unresolved, read_bytes, read_secret
from peercron.system.redaction.masking import NO_MASK, Mask

if TYPE_CHECKING:
    import pwd

DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_INHERITED = ("PATH", "LANG", "LANGUAGE", "TZ")


def inherited_variables(node: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in node.items() if name in _INHERITED or name.startswith("LC_")}


def base_environment(inherited: Mapping[str, str], user: pwd.struct_passwd | None) -> dict[str, str]:
    """Return the variables that every command gets. `user` is None if the host has no name for the user id."""
    names = {"USER": user.pw_name, "LOGNAME": user.pw_name} if user else {}
    home = user.pw_dir if user else "/"
    return {"PATH": DEFAULT_PATH, **inherited, "HOME": home, "SHELL": "/bin/sh", **names}


def resolve(
    entries: Iterable[list[str]], node: Mapping[str, str], stored: Mapping[str, str] = NONE_STORED
) -> dict[str, str]:
    """Return the variables that a job's `env` defines. Each entry is [name, source, value].

    Files are read with the node's permissions. Trailing newlines are stripped from their content. Raises Unresolved if
    a value cannot be read.
    """
    return {
        name: value if source == "literal" else read_secret(f"environment entry {name}", source, value, node, stored)
        for name, source, value in entries
    }


def read_env_file(file: EnvFile, node: Mapping[str, str], stored: Mapping[str, str] = NONE_STORED) -> dict[str, str]:
    """Return the variables of a job's `env_file`. Raises Unresolved."""
    data = read_bytes("env_file", file["source"], file["value"], node, stored)
    known = {"PATH": DEFAULT_PATH, **inherited_variables(node)}
    label = f"env_file: {file['source']} {file['value']}"
    variables = parse_env_file(label, data, known, file["library"])
    if absent := [name for name in file.get("masked_names", ()) if name not in variables]:
        # If the name is misspelt, the secret that was meant would be printed.
        raise Unresolved(f"{label}: it has no variable {absent[0]}, which `mask_only` names; correct one of them")
    return variables


def read_references(launch: Launch, node: Mapping[str, str]) -> Mask:
    """Replace the references of a launch with their values, and return the mask for the output. Raises Unresolved.

    Each secret is read once. So the command gets the value that is masked, even if the file changes meanwhile.
    """
    referring = [name for name, source, _ in launch["env"] if source != "literal"]
    if not referring and "env_file" not in launch:
        return NO_MASK
    stored = launch.get("secrets", NONE_STORED)
    variables = resolve(launch["env"], node, stored)
    secrets = [variables[name] for name in referring if name not in launch.get("unmasked", ())]
    if "env_file" in launch:
        in_file = read_env_file(launch["env_file"], node, stored)
        from_file = {name: value for name, value in in_file.items() if name not in variables}
        if launch["env_file"]["mask"]:
            secrets += secrets_among(from_file, launch["env_file"].get("masked_names", ()))
        variables |= from_file
        if launch["worker"]:  # like `env`, the file overrides `--import-env`
            launch["variables"] = {name: value for name, value in launch["variables"].items() if name not in from_file}
    launch["env"] = [[name, "literal", value] for name, value in variables.items()]
    return Mask(secrets)
