# shellcheck shell=bash
# The environment of the scripts in .ci: a folder with a copy of the repository, Pythons and programs.
#
# The tests run in the copy. So the repository does not change, and you can edit it meanwhile.

script=$(basename "$0")
root=$PWD

fail() {
  echo ".ci/$script: $*" >&2
  exit 2
}

# The tests see the README's command as it stands there. Only the path of its environment is replaced.
readme_command=$(sed -n '/^# run the tests$/{n;p;q}' README.md)
[[ $readme_command == *.venv/bin/python\ -m\ pytest* ]] ||
  fail "README.md has no test command below the line '# run the tests'"
mapfile -t pythons < <(sed -n 's/^  "Programming Language :: Python :: \(3\.[0-9]*\)",$/\1/p' pyproject.toml)
((${#pythons[@]})) || fail "the classifiers in pyproject.toml name no version of Python"

# The name is short, because the path of a Unix socket has at most 107 bytes. A script that another one calls has its own.
scratch=${TMPDIR:-/tmp}/gate-$(cksum <<<"$EUID $root${CALLING_SCRIPT-}" | cut -d ' ' -f 1)
unset CALLING_SCRIPT
# shellcheck disable=SC2034 # the scripts use it
python=$scratch/venv/bin/python

# open_environment fresh|kept: makes or reuses the folder, and changes to a new copy of the repository in it.
open_environment() {
  umask 022 # some tests run as another user
  mkdir -p "$scratch"
  [[ -O $scratch && ! -L $scratch ]] || fail "$scratch belongs to another user or is a link; set TMPDIR to another folder"
  exec 9<"$scratch"
  flock --nonblock 9 || fail "another script is using $scratch; wait for its end"
  [[ $1 == kept ]] || remove "$scratch"/*
  [[ -z ${CI-} ]] || trap 'remove "$scratch"' EXIT
  remove "$scratch"/{tmp,results,files}
  mkdir -m 1777 "$scratch"/{tmp,results}
  mkdir -p "$scratch/unfinished"
  # The tests start thousands of Python processes, which must not compile peercron again each time.
  unset PYTHONDONTWRITEBYTECODE PYTHONPYCACHEPREFIX PYTHONPATH
  export TMPDIR=$scratch/tmp PATH=$scratch/programs/bin:$PATH MYPY_CACHE_DIR=$scratch/mypy
  export PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_CONSTRAINT=$scratch/checkout/.ci/constraints.txt
  copy_checkout "$scratch/checkout" "$root"
  cd "$scratch/checkout" || exit
}

# remove PATH…: also removes what tests have made read-only, but nothing that a killed test has left mounted.
remove() {
  rm -rf --one-file-system "$@" 2>/dev/null && return
  find "$@" -xdev -type d ! -perm -u=rwx -exec chmod u+rwx {} \; 2>/dev/null || true
  rm -rf --one-file-system "$@"
}

# copy_checkout FOLDER [SOURCE]: copies the files that Git does not ignore. An earlier copy only leaves its bytecode.
copy_checkout() {
  local cache old=$scratch/old-copy
  remove "$old"
  mkdir -p "$1" && mv "$1" "$old" && mkdir "$1"
  git -C "$root" ls-files -z --cached --others --exclude-standard |
    tar -C "${2:-$scratch/checkout}" --null --ignore-failed-read --warning=no-failed-read --files-from - -c |
    tar -C "$1" --no-same-owner -x
  while IFS= read -rd '' cache; do
    [[ ! -d $1/$(dirname "$cache") ]] || mv "$old/$cache" "$1/$cache"
  done < <(find "$old" -name __pycache__ -prune -printf '%P\0')
  remove "$old"
}

# once NAME COMMAND…: runs an installation, unless it has succeeded with the same dependencies.
once() {
  local stamp=$scratch/installed-$1 wanted
  wanted=$(cat "$scratch"/checkout/{pyproject.toml,.ci/constraints.txt,.ci/install-programs} | cksum)
  [[ ! -f $stamp || $(<"$stamp") != "$wanted" ]] || return 0
  rm -f "$stamp"
  # Most installed modules are never imported, so pip need not compile them.
  PIP_COMPILE=0 "${@:2}" 9<&- && echo "$wanted" >"$stamp"
}

# make_venv PYTHON FOLDER REQUIREMENT…
make_venv() {
  "$1" -m venv "$2" && "$2/bin/python" -m pip install -q "${@:3}"
}

install_venv() {
  once venv make_venv python3 "$scratch/venv" -e '.[dev]'
}

need_root_and_micromamba() {
  ((EUID == 0)) || fail "only root can install programs and run all tiers; use sudo, or run .ci/check"
  command -v micromamba >/dev/null || fail "micromamba must be in PATH, to install other versions of Python"
}

# install_python VERSION: installs that Python of conda-forge into $scratch/python-VERSION.
install_python() {
  [[ ! -f $scratch/installed-python-$1 ]] || return 0
  remove "$scratch/python-$1"
  once "python-$1" timeout 600 micromamba create --quiet --yes --prefix "$scratch/python-$1" --override-channels \
    --channel conda-forge "python=$1" pip </dev/null >&2
}
