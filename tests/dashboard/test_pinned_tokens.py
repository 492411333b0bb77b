"""The dashboard of a cluster with --tls auto, in a real browser."""

from __future__ import annotations

import pytest

from tests.dashboard.browser import browser
from tests.dashboard.steps import IN_A_BROWSER
from tests.e2e.test_pinned_clients import Site, site  # noqa: F401 - a fixture

pytestmark = IN_A_BROWSER


@pytest.fixture
def admin(site: Site) -> str:  # noqa: F811
    return site.ok("token create ops --scope admin --secret-file old")


async def test_a_token_with_a_pin_signs_in_and_a_worker_needs_no_cacert(site: Site, admin: str):  # noqa: F811
    async with browser() as page:
        await page.tell("Security.setIgnoreCertificateErrors", ignore=True)
        await page.open(f"https://{site.address}/#/cluster")
        await page.fill("#sign-in input", admin)
        await page.click("dialog button", "Use token")
        await page.click(".empty button", "Add hosts…")
        await page.says("dialog", f"peercron worker --addr https://{site.address} --token-file web.token")
