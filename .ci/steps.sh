# shellcheck shell=bash
# The steps that .ci/run and .ci/release share. Source this file in the root of the repository.
#
# A step that fails does not end the script, so that one run shows all failures. `finish` gives the verdict.

script=$(basename "$0")
root=$PWD
failed_steps=()
#: More failures than this are no accident, so they are not repeated.
REPEATS_MAX=10
#: The exit code of pytest if it has selected no test.
NO_TESTS=5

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
command -v micromamba >/dev/null || fail "micromamba must be in PATH, to install other versions of Python"

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
chmod 755 "$scratch" # some tests run as another user
mkdir -m 1777 "$scratch/tmp" "$scratch/results"
export TMPDIR=$scratch/tmp PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_CONSTRAINT=$root/.ci/constraints.txt
# The tools write their caches there too, so that the repository does not change. The tests start hundreds of Python
# processes. With cached bytecode, they need not compile peercron again each time.
unset PYTHONDONTWRITEBYTECODE
export PYTHONPYCACHEPREFIX=$scratch/pycache HYPOTHESIS_STORAGE_DIRECTORY=$scratch/hypothesis
export MYPY_CACHE_DIR=$scratch/mypy RUFF_CACHE_DIR=$scratch/ruff

# shellcheck disable=SC2120 # only .ci/release has an argument
install_programs() {
  .ci/install-programs "$scratch/programs" "$@"
  export PATH=$scratch/programs/bin:$PATH
}

# install_python VERSION: installs that Python of conda-forge into $scratch/python-VERSION, unless it is there.
install_python() {
  [[ -d $scratch/python-$1 ]] ||
    timeout 600 micromamba create --quiet --yes --prefix "$scratch/python-$1" --override-channels \
      --channel conda-forge "python=$1" pip </dev/null >&2
}

# step NAME COMMAND…: runs a command. If it runs pytest, the outcomes are kept for `finish`.
step() {
  local name=$1 began=$SECONDS status=0
  shift
  printf '\n=== %s\n' "$name"
  PYTEST_ADDOPTS="-o cache_dir=$TMPDIR/pytest-$name --results=$scratch/results/$name.jsonl" "$@" </dev/null || status=$?
  ((status == 0)) || failed_steps+=("$name")
  echo "=== $name: exit code $status after $((SECONDS - began)) s"
}

# pytest_with_one_repeat PYTHON ARGUMENTS…: runs tests with real processes, those with the marker `alone` one by one at
# the end. Those that fail run once more, one by one.
pytest_with_one_repeat() {
  local pytest=("$1" -m pytest -q "${@:2}") status=0 alone=0 files
  "${pytest[@]}" -m "not alone" || status=$?
  mapfile -t files < <(grep -rlE --include='test_*.py' '^(@|pytestmark = .*)pytest\.mark\.alone' tests)
  ((${#files[@]} == 0)) || "${pytest[@]}" -n 0 -m alone "${files[@]}" || alone=$?
  ((alone == NO_TESTS || alone <= status)) || status=$alone
  ((status == 1)) || return "$status"
  (($(grep -c '"outcome": "failed"' "${PYTEST_ADDOPTS##*--results=}") <= REPEATS_MAX)) || return 1
  "${pytest[@]}" -n 0 --last-failed --last-failed-no-failures none
}

# copy_checkout FOLDER: copies the files that Git does not ignore.
copy_checkout() {
  mkdir "$1"
  git -C "$root" ls-files -z --cached --others --exclude-standard |
    tar -C "$root" --null --ignore-failed-read --files-from - -c | tar -C "$1" -x
}

# finish PYTHON: prints the counts, and each test that was skipped, repeated or not reached. Ends the script.
finish() {
  printf '\n=== .ci/%s took %d min %d s\n' "$script" $((SECONDS / 60)) $((SECONDS % 60))
  ((${#failed_steps[@]} == 0)) || echo "these steps failed: ${failed_steps[*]}"
  "$1" -m tests.gate.report "$script" "$scratch/results" && ((${#failed_steps[@]} == 0))
  exit
}
