"""A new user installs the packages on fresh Debian systems without Python, with the commands of the manual.

Each host boots systemd in namespaces of its own. Their bridge is in a further one, so no traffic can leave.
The rpm runs with Debian's `rpm --nodeps`, so its dependencies, `dnf`, SELinux and FIPS mode are not tested.
"""

# ruff: noqa: T201 - `pytest -s` shows the session
from __future__ import annotations

import json
import re
import shlex
import shutil
import ssl
import sys
import zipfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
import trustme

from tests.deploy.lan import Lan, check, running
from tests.deploy.service_hosts import install
from tests.deploy.systemd_host import Host, boot, require_hosts

pytestmark = [pytest.mark.root, pytest.mark.exhaustive, pytest.mark.timeout(1800)]

REPOSITORY = Path(__file__).resolve().parents[2]
#: The shell turns the command into the output, so neither text contains the other.
COMMAND, OUTPUT = "echo wkqzjx-plain-words | tr a-z A-Z", "WKQZJX-PLAIN-WORDS"
LONG_RUN = "echo >> /tmp/starts; sleep 120; until [ -e /tmp/upgraded ]; do sleep 1; done; peercron version"
BUILDS = "ls -d /usr/lib/peercron/[0-9]*"


@pytest.fixture(scope="module")
def builds(tmp_path_factory) -> list[Path]:
    """Return the folders with the packages of two builds, the older one first."""
    require_hosts("tcpdump", "micromamba", "rpmbuild", "strip")
    folders = [tmp_path_factory.mktemp("build") for _ in range(2)]
    for folder in folders:
        check(sys.executable, REPOSITORY / "deploy/packages/build.py", folder)
    return folders


class Network:
    def __init__(self, stack: ExitStack, debian: Path, folder: Path) -> None:
        self._stack, self._debian, self._folder = stack, debian, folder
        self._lan = Lan(stack, folder)

    def add_host(self, name: str) -> Host:
        host = self._stack.enter_context(boot("fresh_host.sh", self._folder / name, self._debian, name))
        self._lan.connect(host, name)
        host.run("useradd --create-home ops && echo 'ops ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/ops")
        assert host.run("find /usr /opt ! -type d -regex '.*/python[0-9.]*'") == ""
        return host

    @contextmanager
    def capture(self) -> Iterator[None]:
        tcpdump = ("tcpdump", "-i", "lan", "-n", "--immediate-mode", "-B", "65536", "-Z", "root")
        command = (*self._lan.enter, *tcpdump, "-w", self._folder / "lan.pcap", "tcp port 7400 or tcp port 8400")
        with running(*command, ready="listening on", log=self._folder / "tcpdump"):
            yield
        assert "\n0 packets dropped by kernel" in (self._folder / "tcpdump").read_text()

    def search(self, port: int, **texts: str) -> set[str]:
        """Return the names of the texts that the capture has on this port."""
        path = self._folder / f"{port}.pcap"
        check("tcpdump", "-Z", "root", "-r", self._folder / "lan.pcap", "-w", path, f"tcp port {port}")
        traffic = path.read_bytes()
        found = {name for name, text in texts.items() if text.encode() in traffic}
        print(f"port {port}: {len(traffic)} bytes; searched for {sorted(texts)}; found {sorted(found)}")
        assert len(traffic) > 2_000
        return found


@pytest.fixture
def network(debian, tmp_path) -> Iterator[Network]:
    with ExitStack() as stack:
        yield Network(stack, debian.root, tmp_path)


def enter(host: Host, line: str, text: str = "") -> str:
    """Run a line as an ordinary user, and return its output."""
    output = host.run(f"cd /home/ops && runuser -u ops -- sh -c {shlex.quote(line)}", text)
    print(f"{host.run('cat /etc/hostname').strip()}$ {line}\n{output}", end="", flush=True)
    return output


def manual(pattern: str) -> str:
    """Return the first command of the manual that matches, without its comment."""
    page = (REPOSITORY / "docs" / "install.md").read_text()
    page = page.replace("/opt/peercron/bin/peercron", "peercron")  # as the page says for the package
    lines = re.findall(r"(?m)^(?:[a-z,]+\$ )?(sudo .*?)(?: +#.*)?$", page)
    return next(line for line in lines if re.fullmatch(pattern, line))


def hand_over(host: Host, build: Path, suffix: str) -> None:
    host.run(f"rm -f /home/ops/*{suffix}")
    shutil.copy(next(build.glob(f"*{suffix}")), host.path("/home/ops"))


def install_deb(host: Host, build: Path) -> None:
    hand_over(host, build, ".deb")
    enter(host, manual(r"sudo apt install \S+\.deb"))


def own_processes(host: Host) -> list[str]:
    return re.findall(r"/usr/lib/peercron/\S+", host.attempt("readlink /proc/[0-9]*/exe").stdout)


def wait_until_idle(host: Host) -> None:
    host.wait_for("! readlink /proc/[0-9]*/exe | grep /usr/lib/peercron/")


def wait_until_healthy(member: Host, workers: int) -> None:
    member.wait_for("peercron status")
    member.wait_for(f"[ $(peercron worker list | grep -c ' online') = {workers} ]")


def set_up_cluster(hosts: dict[str, Host]) -> dict[str, str]:
    """Type the second command on each host. Return the credentials that the hosts then have."""
    enter(hosts["a"], manual(r"sudo peercron service install --peers \S+"))
    secret = hosts["a"].run("cat /etc/peercron/secret").strip()
    for name in "bc":
        enter(hosts[name], manual(r"sudo peercron service install --peers \S+ --secret-file -"), secret)
    wait_until_healthy(hosts["a"], workers=0)
    token = re.search(r"pcr_\S+", enter(hosts["a"], manual(r"sudo peercron token create .* --group web")))[0]
    enter(hosts["w"], manual(r"sudo peercron service install --worker .* --token-file -"), token)
    wait_until_healthy(hosts["a"], workers=1)
    first = hosts["a"].run("cat /var/lib/peercron/first.token").strip()
    return {"secret": secret, "worker_token": token, "token": first}


def run_job_from_afar(client: Host, token: str, scheme: str, place: str) -> None:
    client.run("cat > /home/ops/token", token)
    command = f"peercron --addr {scheme}://a:8400 --token-file token job"
    name = place.split()[-1]
    enter(client, f"{command} add on-{name} {place} --shell '{COMMAND}'")
    assert OUTPUT in enter(client, f"{command} run on-{name} --follow")


def start_long_run(member: Host, host: Host, name: str, place: str) -> None:
    enter(member, f"sudo peercron job add {name} {place} --shell '{LONG_RUN}' && sudo peercron job run {name}")
    host.wait_for("[ -e /tmp/starts ]")


def finish_long_run(member: Host, host: Host, name: str) -> None:
    host.run("touch /tmp/upgraded")
    member.wait_for(f"peercron run list --job {name} | grep -q succeeded")
    (run,) = json.loads(member.run(f"peercron run list --job {name} -o json"))
    enter(member, f"sudo peercron run show {run['id']}")
    assert (len(run["attempts"]), host.run("wc -l < /tmp/starts")) == (1, "1\n")


def checksums(host: Host, folder: str) -> str:
    return host.run(f"find {folder} -type f | sort | xargs cat | cksum")


def test_four_hosts_run_jobs_over_tls_and_keep_their_runs_and_data(network: Network, builds: list[Path]) -> None:
    hosts = {name: network.add_host(name) for name in "abcw"}
    a, b, _, w = hosts.values()
    for host in hosts.values():
        install_deb(host, builds[0])
        assert own_processes(host) == []
    with network.capture():
        credentials = set_up_cluster(hosts)
        enter(a, "sudo peercron status")
        for place in ("--node b", "--workers web"):
            run_job_from_afar(w, credentials["token"], "https", place)
    bare = {name: text.partition(".pin_")[0] for name, text in credentials.items()}
    for port in (7400, 8400):
        assert network.search(port, **bare, any_token="pcr_", command=COMMAND, output=OUTPUT) == set()

    old = a.run(BUILDS).strip()
    old_files = checksums(b, old)
    start_long_run(a, b, "long-on-voter", "--node b")
    start_long_run(a, w, "long-on-worker", "--workers web")
    for host in hosts.values():
        install_deb(host, builds[1])
        wait_until_healthy(a, workers=1)
        unit = "peercron-worker" if host is w else "peercron"
        assert not host.run(f"readlink /proc/$(systemctl show -P MainPID {unit})/exe").startswith(f"{old}/")
    for host in (b, w):
        assert len(enter(host, BUILDS).split()) == 2
        assert checksums(host, old) == old_files
    finish_long_run(a, b, "long-on-voter")
    finish_long_run(a, w, "long-on-worker")
    for host in hosts.values():
        host.wait_for(f"[ ! -e {old} ] && ! systemctl is-active --quiet peercron-prune")
        assert len(enter(host, BUILDS).split()) == 1

    for host, verb in zip(reversed(hosts.values()), ("purge", "remove", "purge", "remove"), strict=True):
        enter(host, f"sudo apt {verb} --yes peercron")
        wait_until_idle(host)
        assert host.run("find /usr /etc/systemd -name '*peercron*' | grep -v ^/usr/local/lib; true") == ""
    for host in hosts.values():
        install_deb(host, builds[1])
        enter(host, "sudo peercron service install" + " --worker" * (host is w))
    wait_until_healthy(a, workers=1)
    enter(a, "sudo peercron run list")
    assert [run["state"] for run in json.loads(a.run("peercron run list -o json"))] == ["succeeded"] * 4


def test_the_same_search_finds_the_token_the_command_and_the_output_without_tls(network, builds) -> None:
    a, b, w = map(network.add_host, "abw")
    for host in (a, b, w):
        install_deb(host, builds[0])
    with network.capture():
        for host in (a, b):
            enter(host, "sudo peercron service install --peers a,b --tls off --secret-file -", "s3cret" * 8)
        a.wait_for("peercron status")
        token = a.run("cat /var/lib/peercron/first.token").strip()
        run_job_from_afar(w, token, "http", "--node b")
    assert network.search(7400, command=COMMAND, output=OUTPUT) == {"command", "output"}
    assert network.search(8400, token=token, command=COMMAND, output=OUTPUT) == {"token", "command", "output"}


def test_the_rpm_is_installed_upgraded_under_a_run_and_erased(debian, network: Network, builds: list[Path]) -> None:
    a = network.add_host("a")
    install(a, debian.download("rpm"))
    # Before Debian 13, rpm installs nothing without this option.
    rpm = "sudo rpm" + " --force-debian" * ("unknown option" not in a.attempt("rpm --force-debian").stdout)
    # The database of rpm does not know the packages of Debian.
    hand_over(a, builds[0], ".rpm")
    enter(a, f"{rpm} --install --nodeps peercron-*.rpm")
    assert own_processes(a) == []
    enter(a, "sudo peercron service install --peers a")
    a.wait_for("peercron status")
    a.run("cd /usr/share && ls man/man1/peercron.1.gz zsh/site-functions/_peercron bash-*/*/peercron fish/*/peercron.*")
    old = a.run(BUILDS).strip()
    start_long_run(a, a, "long", "--node a")

    hand_over(a, builds[1], ".rpm")
    assert "scriptlet" not in enter(a, f"{rpm} --upgrade --nodeps peercron-*.rpm")
    assert len(enter(a, BUILDS).split()) == 2
    assert not a.run("readlink /proc/$(systemctl show -P MainPID peercron)/exe").startswith(f"{old}/")
    finish_long_run(a, a, "long")
    a.wait_for(f"[ ! -e {old} ]")
    enter(a, "sudo rpm --verify --nodeps peercron")

    enter(a, f"{rpm} --erase peercron")
    wait_until_idle(a)
    a.run("test ! -e /usr/lib/peercron && test -s /var/lib/peercron/first.token && test -s /etc/peercron/secret")


def test_the_python_trusts_the_authorities_of_the_host_and_keeps_added_packages(network, builds) -> None:
    a = network.add_host("a")
    install_deb(a, builds[0])
    authority = trustme.CA().cert_pem.bytes().decode()
    a.run("cat > /usr/local/share/ca-certificates/own.crt && update-ca-certificates", authority)
    with zipfile.ZipFile(a.path("/home/ops/acme-1-py3-none-any.whl"), "w") as wheel:
        wheel.writestr("acme.py", "import peercron")
        wheel.writestr(
            "acme-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: acme\nVersion: 1\nRequires-Dist: peercron"
        )
        wheel.writestr("acme-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any")
        wheel.writestr("acme-1.dist-info/RECORD", "")
    enter(a, "sudo /usr/lib/peercron/current/bin/pip install --no-index ./acme-*.whl")
    assert "Cannot uninstall" in a.attempt("/usr/lib/peercron/current/bin/pip uninstall --yes peercron").stdout
    install_deb(a, builds[1])
    assert len(a.run(BUILDS).split()) == 1

    python = "/usr/lib/peercron/current/bin/python"
    program = "import acme, ssl; print(*(c.hex() for c in ssl.create_default_context().get_ca_certs(True)))"
    assert ssl.PEM_cert_to_DER_cert(authority).hex() in a.run(f"{python} -", program).split()
    enter(a, f"{python} -c 'import zoneinfo; zoneinfo.ZoneInfo(\"Europe/Berlin\")'")
    # Even root, who could write bytecode, has nothing to compile.
    a.run("touch /tmp/before && peercron node --help")
    assert a.run("find /usr/lib/peercron -newer /tmp/before") == ""


def test_the_deb_obeys_the_policy_of_the_host(network, builds) -> None:
    a = network.add_host("a")
    install_deb(a, builds[0])
    enter(a, "sudo peercron service install --peers a")
    a.run("install /dev/stdin /usr/sbin/policy-rc.d", "#!/bin/sh\nexit 101\n")
    main_pid = "systemctl show -P MainPID peercron"
    before = a.run(main_pid)
    install_deb(a, builds[1])
    assert a.run(main_pid) == before
    a.run("! systemctl is-active peercron-prune")
    assert OUTPUT in a.run(f"peercron job add old --shell '{COMMAND}' && peercron job run old --follow")
    a.run("systemctl restart peercron")
    before, new = a.run(main_pid), a.run("readlink /usr/lib/peercron/current").strip()
    assert a.run(f"readlink /proc/{before.strip()}/exe").startswith(f"{new}/")

    enter(a, "sudo apt remove --yes peercron")
    assert OUTPUT in a.run(
        f"{new}/bin/peercron job run old --follow --addr a:8400 --token-file /var/lib/peercron/first.token"
    )
    assert a.run(main_pid) == before
    a.run("systemctl stop peercron")
    wait_until_idle(a)


def test_the_deb_has_a_man_page_and_completes_commands_in_three_shells(debian, network, builds) -> None:
    a = network.add_host("a")
    install(a, debian.download("man-db", "bash-completion", "zsh", "fish"))
    install_deb(a, builds[0])
    page = a.run("man --warnings peercron")
    assert page.startswith("PEERCRON(1)")
    assert "sudo peercron service install --peers a,b,c" in page
    bash = """. /usr/share/bash-completion/bash_completion; _completion_loader peercron
        COMP_WORDS=(peercron cront) COMP_CWORD=1; _peercron_completion peercron; echo $COMPREPLY"""
    assert a.run("bash", bash) == "crontab\n"
    assert a.run("HOME=/root fish -c 'complete -C \"peercron cront\"'").startswith("crontab\t")
    assert a.run("zsh", "autoload compinit; compinit -D; echo $_comps[peercron]") == "_peercron\n"
    assert a.run("dpkg --verify peercron") == ""
