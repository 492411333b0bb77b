#!/usr/bin/env python3
"""Builds a deb and an rpm of this checkout, with their own Python, for the architecture of this machine.

It needs micromamba and strip, and no root. It builds the deb if dpkg-deb is installed, and the rpm if rpmbuild is.
docs/install.md#build-the-package describes the packages.
"""

# ruff: noqa: T201 - the program prints its steps and results
from __future__ import annotations

import argparse
import gzip
import hashlib
import json
import os
import platform
import re
import runpy
import shutil
import subprocess
import sys
import tempfile
import time
import tomllib
from dataclasses import dataclass
from email.utils import formatdate
from pathlib import Path
from string import Template

HERE = Path(__file__).resolve().parent
REPOSITORY = HERE.parents[1]
PROJECT = tomllib.loads((REPOSITORY / "pyproject.toml").read_text())["project"]
PYTHON = "3.13"
LIBRARY = f"lib/python{PYTHON}"
#: The packages need glibc 2.28 or newer. RHEL 9 has 2.34, and Ubuntu 22.04 has 2.35.
GLIBC_MINOR = 28
DEBIAN_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
#: Each program, and the package of Debian or conda-forge that has it.
PROGRAMS = {"micromamba": "micromamba", "strip": "binutils"}
#: The program that packs each format, and its package.
PACKERS = {"deb": ("dpkg-deb", "dpkg"), "rpm": ("rpmbuild", "rpm")}
HOME = Path("/usr/lib/peercron")
#: The operator's own Python packages. They outlive an upgrade.
LOCAL = Path("/usr/local/lib/peercron")
#: Nothing loads these packages of conda-forge, or the host has their content. Some of them are under the GPL.
UNUSED_PACKAGES = re.compile(
    r"_openmp_mutex|ca-certificates|ld_impl.*|libgcc|libgomp|libpython|ncurses|readline|tk|tzdata|zstd"
)
UNUSED_FILES = (
    "conda-meta",
    "etc",
    "share",
    "man",
    "compiler_compat",
    "*-conda-linux-gnu",
    "bin/*",
    "ssl/misc",
    "include",
    "lib/*.a",
    "lib/pkgconfig",
    "lib/cmake",
    "lib/python3.1",
    "lib/libpython*",
    *(f"{LIBRARY}/{name}" for name in ("config-*", "curses", "ensurepip", "idlelib", "test", "tkinter", "turtle*")),
    *(f"{LIBRARY}/lib-dynload/{name}*" for name in ("_curses", "_tkinter", "readline", "_test", "xx")),
    *(f"{LIBRARY}/{name}" for name in ("*.orig", "site-packages/conda-site.pth", "site-packages/bin")),
    *(f"{LIBRARY}/site-packages/{name}" for name in ("*/direct_url.json", "pip/_vendor/distlib/*.exe")),
    f"{LIBRARY}/site-packages/*.dist-info/RECORD",  # without it, pip refuses to uninstall or replace a package
    "**/__pycache__",
)
#: OpenSSL finds the authorities that the host trusts through links to these paths.
TRUST_STORES = {
    "deb": {"cert.pem": "/etc/ssl/certs/ca-certificates.crt", "certs": "/etc/ssl/certs"},
    "rpm": {"cert.pem": "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", "certs": "/etc/pki/tls/certs"},
}
#: The files in which each shell looks for completions. Only for zsh do the systems differ.
COMPLETIONS = {
    "bash": "usr/share/bash-completion/completions/peercron",
    "fish": "usr/share/fish/vendor_completions.d/peercron.fish",
}
ZSH_COMPLETIONS = {"deb": "usr/share/zsh/vendor-completions/_peercron", "rpm": "usr/share/zsh/site-functions/_peercron"}


class BuildError(Exception):
    pass


@dataclass(frozen=True)
class Build:
    version: str
    revision: str
    maintainer: str
    scratch: Path

    @property
    def prefix(self) -> Path:
        """The folder from which this build runs on a host."""
        return HOME / f"{self.version}-{self.revision}"

    @property
    def root(self) -> Path:
        """The folder that stands for `/` of a host."""
        return self.scratch / "root"

    @property
    def files(self) -> Path:
        """The files that dpkg and rpm own. `hooks` links them into `prefix`."""
        return self.root / HOME.relative_to("/") / "package"

    @property
    def python(self) -> Path:
        return self.files / "bin" / f"python{PYTHON}"

    def render(self, name: str, **values: object) -> str:
        common = {"version": self.version, "revision": self.revision, "maintainer": self.maintainer}
        return Template((HERE / name).read_text()).safe_substitute(
            common, prefix=self.prefix, glibc=f"2.{GLIBC_MINOR}", summary=PROJECT["description"], **values
        )


def package_version(version: str) -> str:
    """Return a version of Python's format so that dpkg and rpm order it as pip does."""
    return re.sub(r"(?<=\d)(a|b|rc)(?=\d)", r"~\1", version).replace(".dev", "~~dev")


def run(*command: str | Path, **environment: str) -> str:
    """Run a program, and return its output. Raises BuildError with that output if the program fails."""
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("PYTHON")}
    done = subprocess.run(command, env=inherited | environment, capture_output=True, text=True, check=False)
    if done.returncode:
        raise BuildError(f"{' '.join(map(str, command))} failed:\n{done.stdout}{done.stderr}")
    return done.stdout


def write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)
    path.write_text(text)
    path.chmod(0o755 if text.startswith("#!") else 0o644)


def write_compressed(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(gzip.compress(text.encode(), mtime=0))


def link(path: Path, target: str | Path) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    remove(path)
    path.symlink_to(target)


def remove(path: Path) -> None:
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)


def regular_files(folder: Path) -> list[Path]:
    return [path for path in folder.rglob("*") if not path.is_symlink() and path.is_file()]


def install_python(build: Build) -> None:
    """Install Python from conda-forge. micromamba writes the host's prefix into the files that name one."""
    build.files.parent.mkdir(parents=True)
    run(
        *("micromamba", "create", "--yes", "--override-channels", "--channel", "conda-forge", "--copy", "--no-pyc"),
        *("--prefix", build.files, "--relocate-prefix", build.prefix, f"python={PYTHON}", "pip"),
        CONDA_OVERRIDE_GLIBC=f"2.{GLIBC_MINOR}",
    )


def install_peercron(build: Build) -> None:
    """Install this checkout, and the tested versions of its dependencies as wheels that suit the oldest glibc."""
    pip, wheels = (build.python, "-I", "-m", "pip"), build.scratch / "wheels"
    constraints = ("--constraint", REPOSITORY / ".ci" / "constraints.txt")
    # pysyncobj is pure Python, and is not published as a wheel.
    run(*pip, "wheel", "--no-deps", "--wheel-dir", wheels, *constraints, REPOSITORY, "pysyncobj")
    levels = ("2014", *(f"_2_{minor}" for minor in range(GLIBC_MINOR, 16, -1)))
    run(
        *(*pip, "install", "--no-compile", "--only-binary", ":all:", *constraints),
        *(f"--platform=manylinux{level}_{platform.machine()}" for level in levels),
        *("--target", build.files / LIBRARY / "site-packages", *wheels.iterdir()),
    )


def collect_licences(build: Build) -> None:
    """Delete the unused packages of conda-forge. List all others and the wheels, and copy their licences."""
    folder = build.root / "usr/share/doc/peercron"
    rows = []
    for record in sorted((build.files / "conda-meta").glob("*.json")):
        package = json.loads(record.read_text())
        if UNUSED_PACKAGES.fullmatch(package["name"]):
            for name in package["files"]:
                remove(build.files / name)
            continue
        rows.append(f"{package['name']} {package['version']} (conda-forge): {package['license']}")
        if (texts := Path(package["extracted_package_dir"], "info", "licenses")).is_dir():
            shutil.copytree(texts, folder / "licenses" / package["name"])
    for wheel in sorted((build.files / LIBRARY / "site-packages").glob("*.dist-info")):
        name, version = wheel.stem.split("-")
        stated = re.search(r"(?m)^(?:License(?:-Expression)?:|Classifier: License .*::) (.+)", read_metadata(wheel))
        rows.append(f"{name} {version} (wheel): {stated[1] if stated else 'see its licence'}")
        for text in regular_files(wheel):
            if re.search(r"(?i)licen[cs]e|copying|notice", str(text.relative_to(wheel))):
                write(folder / "licenses" / name / text.relative_to(wheel), text.read_text(errors="replace"))
    introduction = "This package contains the following software. The folder licenses has the texts of the licences."
    apache = "Debian also has the Apache License in /usr/share/common-licenses/Apache-2.0."
    write(folder / "copyright", "\n".join([introduction, apache, "", *rows, ""]))
    write_compressed(folder / "changelog.gz", (REPOSITORY / "docs/changes.md").read_text())


def read_metadata(wheel: Path) -> str:
    return (wheel / "METADATA").read_text().partition("\n\n")[0]


def trim(build: Build) -> None:
    for pattern in UNUSED_FILES:
        for path in list(build.files.glob(pattern)):
            if path != build.python:
                remove(path)
    for path in sorted(build.files.rglob("*"), reverse=True):
        is_empty = path.is_dir() and not path.is_symlink() and not any(path.iterdir())
        if is_empty or not path.exists():
            remove(path)
    for path in regular_files(build.files):
        if ".so" in path.suffixes:
            path.chmod(0o644)
    run("strip", "--strip-unneeded", build.python)


def add_programs(build: Build) -> None:
    """Add the commands. They name the interpreter of their own build, so a process never imports from another one."""
    for name in ("python", "python3"):
        link(build.files / "bin" / name, build.python.name)
    for name, target in (PROJECT["scripts"] | {"pip": "pip._internal.cli.main:main"}).items():
        module, function = target.split(":")
        lines = (f"#!{build.prefix}/bin/python3 -sP", "import sys", f"from {module} import {function}")
        write(build.files / "bin" / name, "\n".join([*lines, f"sys.exit({function}())", ""]))
    link(build.root / "usr/bin/peercron", Path("..", HOME.relative_to("/usr"), "current/bin/peercron"))
    write(build.root / HOME.relative_to("/") / "hooks", build.render("hooks.sh"))
    units = build.root / "usr/lib/systemd/system"
    write(units / "peercron-prune.service", build.render("peercron-prune.service"))
    link(units / "multi-user.target.wants/peercron-prune.service", "../peercron-prune.service")


def redirect_pip(build: Build) -> None:
    """Let pip install into LOCAL. The constraints make it choose versions that suit those of the build."""
    packages = build.files / LIBRARY / "site-packages"
    pins = sorted(wheel.stem.replace("-", "==") + "\n" for wheel in packages.glob("*.dist-info"))
    write(build.files / "constraints.txt", "".join(pins))
    settings = (f"prefix = {LOCAL}", f"constraint = {build.prefix}/constraints.txt", "root-user-action = ignore")
    write(build.files / "pip.conf", "\n".join(["[install]", *settings, "no-warn-script-location = true", ""]))
    write(packages / "local.pth", f"import site; site.addsitedir('{LOCAL / LIBRARY}/site-packages')\n")


def compile_bytecode(build: Build) -> None:
    """Compile all modules, because the units cannot write bytecode. It stays valid whatever the times of the files."""
    options = ("-q", "-f", "-j", "0", "--invalidation-mode", "unchecked-hash", "-s", build.files, "-p", build.prefix)
    run(build.python, "-I", "-B", "-m", "compileall", *options, build.files / LIBRARY)


def add_man_page(build: Build) -> None:
    write_compressed(
        build.root / "usr/share/man/man1/peercron.1.gz", run(build.python, "-I", "-B", HERE / "man_page.py")
    )


def check(build: Build) -> None:
    """Raise BuildError if a file names a folder of this machine, needs a newer glibc, or cannot be loaded."""
    for path in regular_files(build.root):
        content = path.read_bytes()
        if bytes(build.scratch) in content or REPOSITORY.as_uri().encode() in content:
            raise BuildError(f"{path.relative_to(build.root)} names a folder of the build")
        needed = re.findall(rb"\0GLIBC_2\.(\d+)", content) if content.startswith(b"\x7fELF") else []
        if max(map(int, needed), default=0) > GLIBC_MINOR:
            raise BuildError(f"{path.relative_to(build.root)} needs a glibc that is newer than 2.{GLIBC_MINOR}")
    modules = [path.name.partition(".")[0] for path in (build.files / LIBRARY / "lib-dynload").iterdir()]
    modules += ["peercron.cli.root", "peercron.client.blocking_connection", "peercron.daemon.run", "cryptography.x509"]
    run(build.python, "-I", "-B", "-c", f"import {', '.join(modules)}")


def prepare_format(build: Build, name: str) -> None:
    for path, target in TRUST_STORES[name].items():
        link(build.files / "ssl" / path, target)
    remove(build.root / "usr/share/zsh")
    for shell, path in (COMPLETIONS | {"zsh": ZSH_COMPLETIONS[name]}).items():
        write(build.root / path, run(build.python, "-I", "-B", "-m", "peercron", "completion", shell))
    run("chmod", "-R", "u+w,go-w,a-s,a+rX", build.root)


def pack_deb(build: Build, out: Path) -> Path:
    prepare_format(build, "deb")
    architecture, control = DEBIAN_ARCHITECTURES[platform.machine()], build.root / "DEBIAN"
    changelog = build.root / "usr/share/doc/peercron/changelog.Debian.gz"
    write_compressed(changelog, build.render("deb/changelog", date=formatdate(localtime=True)))
    write(build.root / "usr/share/lintian/overrides/peercron", build.render("deb/lintian-overrides"))
    files = {path.relative_to(build.root): path.read_bytes() for path in sorted(regular_files(build.root))}
    size_kib = sum(map(len, files.values())) // 1024
    sums = (f"{hashlib.md5(data, usedforsecurity=False).hexdigest()}  {path}\n" for path, data in files.items())
    write(control / "md5sums", "".join(sums))
    write(control / "control", build.render("deb/control", architecture=architecture, size_kib=size_kib))
    for script in ("postinst", "prerm"):
        write(control / script, build.render(f"deb/{script}"))
    path = out / f"peercron_{build.version}-{build.revision}_{architecture}.deb"
    # The dpkg of Debian 11 cannot read zstd.
    run("dpkg-deb", "--root-owner-group", "-Zxz", "-z1", "--build", build.root, path)
    for only_in_deb in (control, changelog, build.root / "usr/share/lintian"):
        remove(only_in_deb)
    return path


def pack_rpm(build: Build, out: Path) -> Path:
    prepare_format(build, "rpm")
    spec, name = build.scratch / "peercron.spec", f"peercron-{build.version}-{build.revision}.{platform.machine()}.rpm"
    write(spec, build.render("peercron.spec", root=build.root))
    macros = {"_topdir": build.scratch / "rpm", "_rpmdir": out, "_rpmfilename": name}
    run("rpmbuild", "-bb", *(f"--define={macro} {value}" for macro, value in macros.items()), spec)
    return out / name


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("out", type=Path, help="folder for the packages")
    parser.add_argument(
        "--format",
        dest="formats",
        action="append",
        choices=PACKERS,
        help="build only this format; can be repeated (default: each one whose program is installed)",
    )
    parser.add_argument(
        "--revision",
        default=time.strftime("%Y%m%d%H%M%S", time.gmtime()),
        help="second part of the packages' version; each build needs a higher one (default: the time, in UTC)",
    )
    parser.add_argument("--maintainer", default="peercron <root@localhost>", help="default: %(default)s")
    arguments = parser.parse_args()
    if not re.fullmatch(r"[0-9][A-Za-z0-9.+~]{0,31}", arguments.revision):
        parser.error("--revision must be a digit, and then at most 31 letters, digits or characters of .+~")
    if not re.fullmatch(r"[^<>%\n]+ <[^<>%\s]+>", arguments.maintainer):
        parser.error("--maintainer must have the form 'NAME <ADDRESS>'")
    if sys.platform != "linux" or platform.machine() not in DEBIAN_ARCHITECTURES:
        parser.error(f"this machine must have Linux on {' or '.join(DEBIAN_ARCHITECTURES)}")
    possible = [name for name, (program, _) in PACKERS.items() if shutil.which(program)]
    arguments.formats = list(dict.fromkeys(arguments.formats or possible))
    needed = PROGRAMS | dict(PACKERS[name] for name in arguments.formats)
    missing = [package for program, package in needed.items() if not shutil.which(program)]
    if not arguments.formats:
        missing.append(" or ".join(package for _, package in PACKERS.values()))
    if missing:
        parser.error(f"programs are missing: install {', '.join(missing)}")
    return arguments


def main() -> None:
    arguments = parse_arguments()
    version = package_version(runpy.run_path(str(REPOSITORY / "peercron" / "version.py"))["__version__"])
    os.umask(0o022)
    steps = (install_python, install_peercron, collect_licences, trim, add_programs, redirect_pip, compile_bytecode)
    try:
        arguments.out.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix="peercron-build-") as scratch:
            build = Build(version, arguments.revision, arguments.maintainer, Path(scratch))
            for step in (*steps, add_man_page, check):
                print(step.__name__.replace("_", " "), file=sys.stderr)
                step(build)
            for name, pack in (("deb", pack_deb), ("rpm", pack_rpm)):
                if name in arguments.formats:
                    print(pack(build, arguments.out.resolve()), flush=True)
                elif not shutil.which(PACKERS[name][0]):
                    print(f"no {name}: {PACKERS[name][0]} is not installed", file=sys.stderr)
    except (BuildError, OSError) as error:
        sys.exit(f"cannot build the packages: {error}")


if __name__ == "__main__":
    main()
