"""A step fails if it took a param of its flow at the beginning, and a deployment has taken that parameter away."""

import pytest

from peercron import job
from peercron.core.commands.jobs import ApplyJobs
from peercron.core.commands.runs import RetryFlow, RunJob
from peercron.testing import LocalCluster
from tests.testing.test_steps_like_calls import each, function_of

MISFIT = "the flow has the param customer, and does not fit clean("


class Shop(LocalCluster):
    """`split` takes the param `customer`, and its first attempt fails, so that its flow waits for a minute."""

    def __init__(self, signature="customer=None", **keys):
        @job(name="split", retry={"max": 1, "base": "1m"})
        def split(ctx, customer=None):
            assert ctx.attempt > 1
            return {"xs": [1]}

        self.seen = []
        super().__init__(split)
        self.deploy(signature, **keys)

    def deploy(self, signature, **keys):
        self._classes.pop("changing_jobs:clean", None)
        self._add_job(job(**{"after": "split"} | keys)(function_of(signature, self.seen)))

    def begin(self, **params):
        return self.start("split", **params).id

    def step(self):
        self.advance("5m")
        return self.flows("split")[-1].steps["clean"]


@pytest.mark.parametrize("before", ["customer=None", "customer", "ctx, *, customer=None", "customer=None, /"])
@pytest.mark.parametrize("after", ["client=None", "client", "ctx, client=None", ""])
def test_a_step_that_has_never_run_fails_if_its_parameter_goes_while_the_flow_waits(before, after):
    with Shop(before) as shop:
        shop.begin(customer="7")
        shop.deploy(after)
        assert (MISFIT in shop.step().reason, shop.seen) == (True, [])


@pytest.mark.parametrize("of_flow", [True, False])
@pytest.mark.parametrize(
    ("mend", "expected"),
    [("customer=None", ["7"]), ("client=None, customer=None", [None, "7"]), ("**more", [{"customer": "7"}])],
)
def test_a_retry_fails_until_the_code_takes_the_param_again(of_flow, mend, expected):
    def retry():
        shop._do(RetryFlow(flow_id) if of_flow else RunJob("default/clean", again=shop.runs("clean")[-1].id))
        return shop.step()

    with Shop() as shop:
        flow_id = shop.begin(customer="7")
        shop.deploy("client=None")
        shop.step()
        assert MISFIT in retry().reason
        shop.deploy(mend)
        assert (retry().state, shop.seen) == ("succeeded", [expected])


@pytest.mark.parametrize(
    ("before", "params"), [("other=None", {"customer": "7"}), ("ctx", {"customer": "7"}), ("customer=None", {})]
)
def test_a_step_ignores_a_param_that_it_never_took_and_may_rename_one_that_was_not_given(before, params, caplog):
    with Shop(before) as shop:
        shop.begin(**params)
        shop.deploy("client=None")
        assert (shop.step().state, shop.seen) == ("succeeded", [[None]])
    assert "customer" not in caplog.text


def test_a_retry_without_the_later_steps_fails_too():
    with Shop() as shop:
        shop.begin(customer="7")
        shop.deploy("client=None")
        for _ in range(2):
            shop.step()
            shop._do(RunJob("default/clean", again=shop.runs("clean")[-1].id, alone=True))
        shop.step()
        assert ([MISFIT in run.reason for run in shop.runs("clean")], shop.seen) == ([True] * 3, [])


def test_a_flow_that_begins_after_the_deployment_follows_the_new_code():
    with Shop() as shop:
        shop.deploy("client=None")
        shop.begin(customer="7")
        assert (shop.step().state, shop.seen) == ("succeeded", [[None]])


def test_a_part_fails_too():
    with Shop("x, customer=None", **each("x")) as shop:
        shop.begin(customer="7")
        shop.deploy("x, client=None", **each("x"))
        assert (MISFIT in shop.step().reason, shop.seen) == (True, [])


def test_a_param_that_the_element_replaces_is_not_taken():
    with Shop(**each("customer")) as shop:
        shop.begin(customer="7")
        shop.deploy("client=None", **each("client"))
        assert (shop.step().state, shop.seen) == ("succeeded", [[1]])


def test_a_step_fails_if_its_declared_params_keep_the_param_from_it():
    with Shop(declared_params={"customer": {}}) as shop:
        shop.begin(customer="7")
        shop.deploy("client=None, customer=None", declared_params={"client": {}})
        assert ("does not fit the declared params of clean" in shop.step().reason, shop.seen) == (True, [])


def test_the_first_step_of_a_webhook_fails_too():
    def first(signature):
        return job(webhook=True)(function_of(signature, seen))

    seen = []
    with LocalCluster(first("customer=None"), job(name="later", after="clean")(lambda: None)) as cluster:
        cluster._classes["changing_jobs:clean"] = first("client=None")
        assert (MISFIT in cluster.call_webhook("clean", {"customer": "7"}).reason, seen) == (True, [])


def test_the_context_may_get_another_name():
    def load(run):
        run.log.info("loads")

    assert job(load)._parameters.names() == []


def deploy_without_import(shop, signature):
    shop._classes["changing_jobs:clean"] = job(after="split")(function_of(signature, shop.seen))


@pytest.mark.parametrize(
    ("signature", "params", "expected"),
    [("dry=False", {}, [False]), ("client=None, dry=False", {"client": "8"}, ["8", False])],
)
def test_new_flows_run_if_a_parameter_is_removed_without_a_reload(signature, params, expected):
    with Shop("customer=None, dry=False") as shop:
        deploy_without_import(shop, signature)
        shop._do(RunJob("default/split", (("customer", "7"), *params.items())))  # the cluster knows no `client` yet
        step = shop.step()
        assert (step.state, shop.seen) == ("succeeded", [expected])
        assert step.reason == ""


def test_a_step_whose_parameter_is_renamed_without_a_reload_fails():
    with Shop() as shop:
        shop.begin(customer="7")
        deploy_without_import(shop, "client=None")
        assert (MISFIT in shop.step().reason, shop.seen) == (True, [])


class ShopOfFile(Shop):
    """No import declares the parameters of `clean`, as with a jobs.toml. It has run once."""

    def __init__(self, signature):
        super().__init__(signature)
        self._do(ApplyJobs((self.clean().definition,), parameters=(("default/clean", ()),)))
        assert self.order() == ""

    def clean(self):
        return self.state.jobs[self.state.job_uids["default/clean"]]

    def order(self, deployed=None):
        """Return the reason of the step in a new flow. `deployed`: the signature that comes while the flow waits."""
        self.begin(customer="7")
        if deployed is not None:
            deploy_without_import(self, deployed)
        return self.step().reason


@pytest.mark.parametrize("before", ["customer=None", "customer='all'", "customer"])
def test_a_step_of_a_file_fails_if_its_parameter_is_renamed_while_the_flow_waits(before):
    with ShopOfFile(before) as shop:
        assert MISFIT in shop.order("client=None")
        assert (shop.order(), shop.clean().signature_defaults) == ("", ())


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("dry=False", "client=None"),
        ("customer=None, dry=False", "dry=False"),
        ("customer=None", "**more"),
        ("customer=None", "customer, client=None"),
    ],
)
def test_a_step_of_a_file_succeeds_if_no_parameter_is_renamed(before, after):
    with ShopOfFile(before) as shop:
        assert shop.order(after) == ""
