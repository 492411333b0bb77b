"""Reads the dotenv file of a job. No message quotes the file, because each line may hold a secret."""

from __future__ import annotations

import io
import sys
from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING

from peercron.first_use import lazy_pattern
from peercron.system.host.references import SECRET_BYTES_MAX, Unresolved
from peercron.system.redaction.secret_values import may_be_secret
from peercron.system.text.decoding import TextError, decode_text, with_newlines

if TYPE_CHECKING:
    from dotenv.parser import Binding

_NAME = lazy_pattern(r"[A-Za-z_][A-Za-z0-9_.-]*")
_SINGLE_QUOTED = lazy_pattern(r"\s*[^=]*=\s*'")


def parse_env_file(label: str, data: bytes, known: Mapping[str, str], library: str = "") -> dict[str, str]:
    """Return the variables of a dotenv file. Raises Unresolved, which starts with `label` and names the line.

    `known` has the variables that ${NAME} may name, besides those of earlier lines. `library` is the folder with the
    package python-dotenv: a shepherd runs without site-packages.
    """
    if library and library not in sys.path:
        sys.path.append(library)
    try:
        from dotenv.parser import parse_stream

        text = with_newlines(decode_text(data))
    except (ImportError, TextError) as error:
        raise Unresolved(f"{label}: {error}") from None
    variables: dict[str, str] = {}
    for binding in parse_stream(io.StringIO(text)):
        try:
            if binding.error or binding.key is not None:
                variables[_name(binding)] = _value(binding, {**known, **variables})
            if sum(map(len, variables.values())) > SECRET_BYTES_MAX:
                raise ValueError(f"the values must have at most {SECRET_BYTES_MAX} characters together")
        except ValueError as error:
            source = binding.original.string  # it begins with the empty lines before the entry
            line = binding.original.line + source[: len(source) - len(source.lstrip())].count("\n")
            raise Unresolved(f"{label}: line {line}: {error}") from None
    return variables


def secrets_among(variables: Mapping[str, str], names: Collection[str] = ()) -> list[str]:
    """Return the values of a dotenv file that are masked: those with these names, or else all that may be secret.

    >>> secrets_among({"PORT": "8080", "DB_PASS": "tiger", "USE_AUTH": "true", "DSN": "host=db user=ann"})
    ['tiger', 'host=db user=ann']
    """
    return [value for name, value in variables.items() if (name in names if names else may_be_secret(name, value))]


def _name(binding: Binding) -> str:
    if binding.key is None or binding.value is None or not _NAME.fullmatch(binding.key):
        raise ValueError("must be NAME=value, with quotes around a value of several lines")
    if binding.key.startswith("PEERCRON_"):
        raise ValueError("the name must not start with PEERCRON_: peercron sets these variables itself")
    return binding.key


def _value(binding: Binding, known: Mapping[str, str]) -> str:
    from dotenv.variables import Variable, parse_variables

    value = binding.value or ""
    if "\0" in value:
        raise ValueError("must not contain a NUL character")
    if _SINGLE_QUOTED.match(binding.original.string):
        return value
    atoms = list(parse_variables(value))
    if any(isinstance(atom, Variable) and atom.default is None and atom.name not in known for atom in atoms):
        raise ValueError("${…} must name a variable of an earlier line; in single quotes the text stays as it is")
    parts = [atom.resolve(known) for atom in atoms]
    if sum(map(len, parts)) > SECRET_BYTES_MAX:
        raise ValueError(f"the value must have at most {SECRET_BYTES_MAX} characters")
    return "".join(parts)
