"""The view of a run and its log in a browser, with real nodes and real programs."""

import shlex
import signal
from urllib.parse import quote

import pytest

from tests.dashboard.browser import browser
from tests.dashboard.inspection import FRAMES, barriers, layout_faults
from tests.dashboard.random_output import printable_characters, random_chunks, random_output
from tests.dashboard.steps import IN_A_BROWSER
from tests.e2e.processes import cluster_in, wait_for

pytestmark = IN_A_BROWSER


TEXTS = "[...document.querySelectorAll('.log [data-line] > span')].map((line) => line.textContent)"
LONG = "seq -f 'order %g' 37; echo 'a NEEDLE'; seq -f 'order %g' 39 12000"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with cluster_in(tmp_path_factory.mktemp("run"), size=1) as running:
        yield running


@pytest.fixture
async def page():
    async with browser() as opened:
        await opened.resize(1280, 800)
        yield opened
        assert opened.wrong == []


def start(cluster, name, shell, **keys):
    cluster.add_job({"name": name, "shell": shell, "webhook": True, **keys})
    return cluster.request("POST", f"/v1/jobs/{name}:run")["id"]


def ended(cluster, name, shell, **keys):
    run_id = start(cluster, name, shell, **keys)
    wait_for(lambda: cluster.request("GET", f"/v1/runs/{run_id}")["finished_at"], "the end of the run")
    return run_id


def until_exists(path):
    return f"for n in $(seq 1200); do test -e {path} && break; sleep 0.1; done"


async def open_run(page, node, run_id, params=""):
    await page.open(f"http://{node.host}:{node.http_port}/#/run/{quote(run_id, safe='')}{params}")
    await page.wait("document.querySelector('.split') !== null", 30)


async def sees(page, line, selector=""):
    """Wait until a line, or an element in it, is on the screen and not covered."""
    await page.wait(
        f"""(() => {{
          const element = document.querySelector('[data-line="{line}"] {selector or "> span"}');
          const box = element?.getBoundingClientRect();
          return box && element.contains(document.elementFromPoint(box.left + 2, box.top + 8));
        }})()"""
    )


async def wheel(page, pixels):
    await page.tell("Input.dispatchMouseEvent", type="mouseWheel", x=600, y=400, deltaX=0, deltaY=pixels)
    await page.look(FRAMES)


async def test_home_says_why_a_run_has_failed_if_its_output_does_not(cluster, page):
    ended(cluster, "uploads", "(sleep 0.2; exit 3) & echo all is sent")
    node = cluster.nodes[0]
    await page.open(f"http://{node.host}:{node.http_port}/")
    await page.says(".problem:has([href*=uploads]) .error-line", "all is sent")
    assert "failed in the background" in await page.text(".problem:has([href*=uploads])")


async def test_the_output_of_real_programs_loses_nothing(cluster, page, tmp_path):
    (tmp_path / "listed").mkdir()
    (tmp_path / "listed" / "report.csv").touch()
    shell = f"""export TERM=xterm-256color; ls --hyperlink=always {tmp_path}/listed; echo FATAL disk full
        tput setaf 196; printf red; tput sgr0; printf ' plain '; tput setaf 27; echo blue; tput sgr0
        printf '10 %%\\r50 %%\\r100 %%\\n<img src=x onerror=alert(1)>\\n'
        tput setaf 1; echo cleaning up; tput sgr0; exit 3"""
    await open_run(page, cluster.nodes[0], ended(cluster, "programs", shell))
    await page.says(".log", "End of the output · exit code 3")
    lines = [
        "report.csv",
        "FATAL disk full",
        "red plain blue",
        "100 %",
        "<img src=x onerror=alert(1)>",
        "cleaning up",
        "",
    ]
    assert await page.look(TEXTS) == lines
    assert [await page.text(each) for each in (".ansi-1", ".ansi-4", ".log .bad > span")] == [
        "red",
        "blue",
        "FATAL disk full",
    ]
    await page.fill("[data-search]", "RED PL")
    await page.says(".log mark[aria-current]", "red pl")
    assert await barriers(page) == []
    for width in (360, 1280, 1920):
        await page.resize(width, 800)
        assert await layout_faults(page) == []


@pytest.mark.parametrize("by_keyboard", [False, True], ids=["mouse", "keyboard"])
async def test_line_38_of_12000_is_found(cluster, page, by_keyboard):
    page.by_keyboard = by_keyboard
    await open_run(page, cluster.nodes[0], ended(cluster, "long", LONG))
    await sees(page, 12_000)
    await (page.press("Home") if by_keyboard else page.click(".log button", "Go to start"))
    await sees(page, 1)
    await (page.press("PageDown") if by_keyboard else wheel(page, 500))
    await sees(page, 38)
    assert "End of the output" not in await page.text(".log")
    await (page.press("End") if by_keyboard else page.click(".log button", "Go to end"))
    await sees(page, 12_000)

    await (page.press("/", *"needle") if by_keyboard else page.fill("[data-search]", "needle"))
    await sees(page, 38, "mark[aria-current]")
    await page.says(".log-bar", "1 of 1")
    await page.wait("location.hash.includes('q=needle') && location.hash.includes('line=38')")
    link = await page.look("location.href")
    await page.open("about:blank")
    await page.open(link)
    await sees(page, 38, "mark[aria-current]")

    await page.fill("[data-search]", "order 1")
    await page.says(".log-bar", " of 3,112")
    await (page.press("Escape", "Home") if by_keyboard else page.click(".log button", "Go to start"))
    await sees(page, 1)
    await (page.press("j", "j") if by_keyboard else page.click('[data-line="2"] > a'))
    await page.wait("new URLSearchParams(location.hash).get('line') === '2'")
    await open_run(page, cluster.nodes[0], cluster.runs("long")[0]["id"], "?q=order+1&line=1")
    await page.says(".log-bar", "1 of 3,112")
    await (page.press("N") if by_keyboard else page.click("button", "Previous match"))
    await sees(page, 12_000, "mark[aria-current]")
    await (page.press("n") if by_keyboard else page.click("button", "Next match"))
    await sees(page, 1, "mark[aria-current]")


async def test_scrolling_keeps_the_place_and_a_bounded_page_and_back_returns_there(cluster, page):
    first_seen = "Number(document.elementFromPoint(600, 400).closest('[data-line]').dataset.line)"
    await open_run(page, cluster.nodes[0], ended(cluster, "scrolled", f"{LONG}; exit 1"))
    await sees(page, 12_000)
    line = await page.look(first_seen)
    for _ in range(50):
        await page.wait("document.querySelector('.log').scrollTop >= 600")
        await wheel(page, -600)
        line -= 30
        await page.wait(f"{first_seen} === {line}")
    assert len(await page.look(TEXTS)) <= 1_000
    await page.click(".crumbs a")
    await page.wait("!document.querySelector('.log')")
    await page.look("history.back()")
    await sees(page, line)
    await page.press("e")
    await sees(page, 12_000)


async def test_a_very_long_line_is_wrapped_searched_and_saved(cluster, page, tmp_path):
    await open_run(page, cluster.nodes[0], ended(cluster, "wide", "seq -s ' ' 100000; echo end"))
    await page.says(".log", "Show all 588,894 characters")
    overflows = "(({ scrollWidth, clientWidth }) => scrollWidth > clientWidth)(document.querySelector('.log'))"
    assert not await page.look(overflows)
    await page.fill("[data-search]", " 77777 ")
    await sees(page, 1, "mark[aria-current]")
    await page.click("button", "Wrap lines")
    await page.wait(overflows)
    await page.click("button", "Next match")
    await sees(page, 1, "mark[aria-current]")
    await page.tell("Page.setDownloadBehavior", behavior="allow", downloadPath=str(tmp_path))
    await page.click("button", "Download")
    await page.says(".toasts", "Saved as")
    (saved,) = wait_for(lambda: list(tmp_path.glob("*.log")), "the download")
    assert saved.read_text() == " ".join(map(str, range(1, 100_001))) + "\nend\n"


async def test_the_page_shows_every_character_that_a_terminal_shows(cluster, page, tmp_path):
    """The page follows each output while its chunks are written."""
    for seed in range(6):
        output, go = random_output(seed, pieces=400), tmp_path / f"go-{seed}"
        chunks = random_chunks(output.data, seed)
        step = len(chunks) // 8 + 1
        parts = [tmp_path / f"{seed}-{at}" for at in range(0, len(chunks), step)]
        for number, part in enumerate(parts):
            part.write_bytes(b"".join(chunks[number * step : (number + 1) * step]))
        shell = f"{until_exists(go)}; for part in {shlex.join(map(str, parts))}; do cat $part; sleep 0.3; done"
        await open_run(page, cluster.nodes[0], start(cluster, f"random-{seed}", shell))
        await page.says(".log", "No output yet")
        go.touch()
        await page.says(".log", "End of the output")
        assert not output.on_terminal - printable_characters("".join(await page.look(TEXTS))), seed


async def test_a_long_log_is_live_marks_its_gap_and_shows_times(cluster, page, tmp_path):
    lines = "seq -f %063g"  # 64 bytes each, so 16,384 in a MiB
    shell = f"{lines} 100000; {until_exists(tmp_path / 'go')}; {lines} 100001 400000; echo FATAL disk full; exit 1"
    run_id = start(cluster, "talkative", shell)
    await open_run(page, cluster.nodes[0], run_id)
    await sees(page, 100_000)
    (tmp_path / "go").touch()
    await page.says(".log .bad", "FATAL disk full")
    await sees(page, 400_001)
    await open_run(page, cluster.nodes[0], run_id, "?line=20000")
    await page.says(".log .gap", "Dropped here: 8.4 MB, 131,072 lines")
    await sees(page, 147_457)
    assert await page.look("document.querySelector('.log-bar input').placeholder") == "Find in 268,929 lines"
    await page.click("button", "Show times")
    await page.wait(
        """/^\\d\\d:\\d\\d:\\d\\d$/.test(document.querySelector('[data-line="147457"] time')?.textContent)"""
    )
    assert await barriers(page) == []


async def test_attempts_and_a_waiting_run(cluster, page):
    retry = {"max": 1, "base": "100ms"}
    await open_run(page, cluster.nodes[0], ended(cluster, "twice", "echo try $PEERCRON_ATTEMPT; exit 1", retry=retry))
    await page.says(".log", "try 2")
    await page.click("aside a", "Attempt 1")
    await page.says(".log", "try 1")
    await page.resize(360, 740)
    await page.click("button", "Attempt 1")
    await page.click(".menu button", "Attempt 2")
    await page.says(".log", "try 2")

    await open_run(page, cluster.nodes[0], start(cluster, "waiting", "true", nodes=["absent"]))
    await page.says(".empty", "This run has not started")
    await page.click(".dock button", "Cancel run…")
    await page.click("dialog button", "Cancel the run")
    await page.says(".badge", "Cancelled")


async def test_a_followed_log_outlasts_the_leader_and_an_absent_holder(page, tmp_path):
    with cluster_in(tmp_path) as nodes:
        leader = nodes.leader()
        near, holder = nodes.others(leader)
        shell = f"for n in $(seq 900); do echo line $n; test -e {tmp_path}/stop || sleep 0.1; done"
        await open_run(page, near, start(nodes, "talker", shell, nodes=[holder.name], lost_after="5m"))
        await page.says(".log", "Following")
        leader.kill()
        await page.wait(f"{TEXTS}.length > {len(await page.look(TEXTS)) + 20}")
        leader.spawn()
        leader.wait_ready()
        holder.signal(signal.SIGSTOP)
        try:
            await page.says(".log", f"out of reach: node {holder.name}, which ran the attempt, does not answer", 20)
            assert "End of the output" not in await page.text(".log")
            (tmp_path / "stop").touch()
        finally:
            holder.signal(signal.SIGCONT)
        await page.says(".log", "End of the output", 30)
        assert await page.look(TEXTS) == [f"line {n}" for n in range(1, 901)]
        await sees(page, 900)

        await open_run(page, near, ended(nodes, "everywhere", "echo on $PEERCRON_NODE; exit 1", mode="parallel"))
        await page.click("tbody a", holder.name)
        await page.says(".log .bad", f"on {holder.name}")

        unreachable = start(nodes, "away", until_exists(tmp_path / "over"), nodes=[holder.name], lost_after="5m")
        holder.signal(signal.SIGSTOP)
        try:
            await open_run(page, near, unreachable)
            await page.says(".log", "This log is out of reach", 20)
        finally:
            (tmp_path / "over").touch()
            holder.signal(signal.SIGCONT)
        await page.says(".log", "No output", 30)
