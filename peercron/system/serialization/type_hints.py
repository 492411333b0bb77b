"""Reads the annotations of the application's functions and dataclasses, also those that cannot be evaluated.

An annotation may name a class that is defined later, or that is imported only for type checkers. Such an annotation is
text, or since Python 3.14 an expression that is evaluated when it is read. Each annotation is evaluated alone here, so
that the others keep their meaning.
"""

from __future__ import annotations

import inspect
import sys
from collections.abc import Callable
from types import SimpleNamespace
from typing import Annotated, Any, get_args, get_origin, get_type_hints

if sys.version_info >= (3, 14):
    from annotationlib import Format, get_annotations

    def signature_of(function: Callable[..., object], *, follow_wrapped: bool = True) -> inspect.Signature:
        """Return what `inspect.signature` does, but with a ForwardRef for each name that is not defined now."""
        return inspect.signature(function, follow_wrapped=follow_wrapped, annotation_format=Format.FORWARDREF)

    def _own_annotations(kind: type) -> dict[str, Any]:
        return get_annotations(kind, format=Format.FORWARDREF)

else:
    signature_of = inspect.signature
    _own_annotations = inspect.get_annotations


def evaluated(annotation: object, names: dict[str, Any]) -> Any:
    """Return the type that an annotation means among these global names, or `object` if that is unknown.

    >>> evaluated(list["int"], {}), evaluated("list[Session]", {})
    (list[int], <class 'object'>)
    """
    holder = SimpleNamespace(__annotations__={"value": annotation})
    try:
        return get_type_hints(holder, names, {}, include_extras=True)["value"]
    except Exception:  # noqa: BLE001 - it is any expression, and may be valid only for type checkers
        return object


def field_types(kind: type) -> dict[str, Any]:
    """Return the type of each annotated attribute of a class and its bases; see `evaluated`."""
    found: dict[str, Any] = {}
    for base in reversed(kind.__mro__):
        if annotations := _own_annotations(base):
            defaults = annotations.keys()  # the default of a field `date` must not hide the type `date`
            names = {name: value for name, value in vars(base).items() if name not in defaults}
            names = getattr(sys.modules.get(base.__module__), "__dict__", {}) | names
            found |= {name: evaluated(annotation, names) for name, annotation in annotations.items()}
    return found


def underlying(kind: Any) -> Any:
    """Return the type behind `Annotated`, `NewType` and the aliases of the `type` statement.

    >>> underlying(Annotated[int, "pages"])
    <class 'int'>
    """
    origin = get_origin(kind)
    if origin is Annotated:
        return underlying(get_args(kind)[0])
    if hasattr(kind, "__supertype__"):
        return underlying(kind.__supertype__)
    if type(origin or kind).__name__ != "TypeAliasType":  # typing_extensions has a class of its own
        return kind
    try:
        value = kind.__value__
    except (NameError, AttributeError):
        return object
    if origin is not None:
        given = dict(zip(origin.__type_params__, get_args(kind), strict=False))
        if parameters := getattr(value, "__parameters__", ()):
            return underlying(value[tuple(given.get(each, Any) for each in parameters)])
        value = given.get(value, value)
    return underlying(value)
