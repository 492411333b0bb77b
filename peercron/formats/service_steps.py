"""How the steps of an advice travel to another process: in a field beside its text."""

from typing import NotRequired, TypedDict

from peercron.system.service_steps import advised, steps_in_views, steps_of


class ServiceStepView(TypedDict):
    """A step that carries out an advice on a host that runs peercron as a service of systemd.

    action: such as "restart", "see_log", "join_anew" or "change_setting"; later releases may add more
    options: flags and values for the step, such as ["--tls", "auto"]; missing: there are none
    about: "member" or "worker"; missing: the advice does not say
    host: where to take the step, for people; missing: on the host that the advice is about
    """

    action: str
    options: NotRequired[list[str]]
    about: NotRequired[str]
    host: NotRequired[str]


def step_views(*sources: object) -> list[ServiceStepView]:
    """Return the steps of these sources for another process. Send an empty list too, which says "no step"."""
    views = []
    for step in steps_of(*sources):
        view: ServiceStepView = {"action": str(step.action)}
        if step.options:
            view["options"] = list(step.options)
        if step.about:
            view["about"] = step.about
        if step.host:
            view["host"] = step.host
        views.append(view)
    return views


def received(text: str, views: object) -> str:
    """Return the text of another process with its steps. `views` is its result of `step_views`."""
    return advised(text, *steps_in_views(views))
