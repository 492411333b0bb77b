# shellcheck shell=bash
# Runs and sums up the steps of the scripts in .ci. Source this file in the root of the repository.
#
# A step that fails does not end the script, so that one run shows all failures. `finish` gives the verdict.
# $scratch/unfinished has a file for each step that has not passed. It lists the failed tests, or is empty if the whole
# step must run again.

# shellcheck source=.ci/environment.sh
source .ci/environment.sh

failed_steps=()
step_times=()
#: More failures than this are no accident, so they are not repeated.
REPEATS_MAX=10
#: Exit codes of pytest.
TESTS_FAILED=1 UNKNOWN_TEST=4 NO_TESTS=5
#: Not empty: a step runs only the tests that failed when it last ran.
only_failed=""
#: The folder in which `list_files` lists the tests for `run_tier`.
lists=$scratch/files/all
#: The steps that run if the command line names none, unless these are all, and what the report then demands.
whole=() whole_scope=$script
#: The steps that together run all tests of the core.
recorders=()

# Prints the processor time of the whole machine. That of this shell's children would lack each detached node.
processor_seconds() {
  awk -v ticks="$(getconf CLK_TCK)" '$1 == "cpu" { printf "%d", ($2 + $3 + $4 + $7 + $8) / ticks }' /proc/stat
}

# timed NAME COMMAND…: runs a command, and prints its time.
timed() {
  local began=$SECONDS used status=0
  used=$(processor_seconds)
  printf '\n=== %s\n' "$1"
  "${@:2}" </dev/null 9<&- || status=$?
  step_times+=("$1: exit code $status after $((SECONDS - began)) s, $(($(processor_seconds) - used)) s of processor time")
  echo "=== ${step_times[-1]}"
  echo "$1 $((SECONDS - began))" >>"$scratch/results/times"
  return "$status"
}

# step NAME COMMAND…: runs a command. If it runs pytest, the outcomes are kept for `finish`.
step() {
  local results=$scratch/results/$1.jsonl unfinished=$scratch/unfinished/$script-$1
  local recordings=$scratch/recordings/$script/$1
  [[ $only_failed ]] || : >"$unfinished"
  if PYTEST_ADDOPTS="-o cache_dir=$TMPDIR/pytest-$1 --results=$results" timed "$@"; then
    rm -f "$unfinished"
  else
    failed_steps+=("$1")
  fi
}

is_unfinished() {
  [[ -e $scratch/unfinished/$script-$1 ]]
}

# keep_failures PYTHON COMMAND…: runs a command that runs pytest, and notes the failed tests. With `only_failed`, it
# runs the noted tests instead, unless one of them is gone.
keep_failures() {
  local status=0
  if [[ $only_failed && -s $unfinished ]]; then
    run_failed_tests "$1" || status=$?
    ((status == UNKNOWN_TEST || status == NO_TESTS)) || return "$status"
    status=0
    : >"$unfinished" && : >"$results"
  fi
  "${@:2}" || status=$?
  ((status != TESTS_FAILED)) || [[ ! -s $results ]] || "$1" -m tests.gate.failed_tests "$results" >"$unfinished"
  return "$status"
}

# run_failed_tests PYTHON: runs the noted tests one by one, and notes those that still fail.
run_failed_tests() {
  local status=0
  "$1" -m pytest -q -n 0 "@$unfinished" || status=$?
  ((status <= TESTS_FAILED)) || return "$status"
  "$1" -m tests.gate.failed_tests "$results" >"$unfinished" && ((status == 0)) && [[ ! -s $unfinished ]]
}

# with_one_repeat PYTHON COMMAND…: like `keep_failures`, but a few failed tests run once more.
with_one_repeat() {
  local status=0
  keep_failures "$@" || status=$?
  ((status == TESTS_FAILED)) && [[ -s $unfinished ]] && (($(wc -l <"$unfinished") <= REPEATS_MAX)) || return "$status"
  run_failed_tests "$1"
}

# recording COMMAND…: lets the tests of the core record their commands for `replaying`.
recording() {
  remove "$recordings" "${recordings%/*}"/*.msgpack && mkdir -p "$recordings" && PEERCRON_TEST_RECORDINGS=$recordings "$@"
}

# replaying COMMAND…: gives whole recordings to tests/upgrade, which otherwise runs the tests of the core again.
replaying() {
  local name folder=${recorders[0]:+$scratch/recordings/$script}
  for name in "${recorders[@]}"; do [[ -d $scratch/recordings/$script/$name ]] || folder=""; done
  PEERCRON_TEST_RECORDINGS=$folder "$@"
}

# list_files PYTHON ARGUMENTS…: collects the tests, unless that is done, and lists the files of each tier.
list_files() {
  [[ -d $lists ]] && return
  PYTEST_ADDOPTS="" "$1" -m pytest -qq --collect-only --assert=plain --tier all "--list-files=$lists" \
    "${@:2}" >"$scratch/collection.log" || (($? == NO_TESTS)) && return
  grep -v '^tests/.*: [0-9]*$' "$scratch/collection.log"
  remove "$lists"
  return 2
}

# run_tier PYTHON TIER ARGUMENTS…: runs the listed files of a tier, and then its tests with the marker `alone` one by one.
run_tier() {
  local pytest=("$1" -m pytest -q --tier "${@:2}") files status=0 alone=0
  list_files "$1" || return
  mapfile -t files <"$lists/$2"
  ((${#files[@]} == 0)) || "${pytest[@]}" -m "not alone" "${files[@]}" || status=$?
  mapfile -t files <"$lists/$2-alone"
  ((${#files[@]} == 0)) || "${pytest[@]}" -n 0 -m alone "${files[@]}" || alone=$?
  ((status != NO_TESTS)) || status=0
  ((alone == NO_TESTS || alone <= status)) || status=$alone
  return "$status"
}

# tier_with_one_repeat PYTHON TIER ARGUMENTS…
tier_with_one_repeat() {
  with_one_repeat "$1" run_tier "$@"
}

# chosen_with_one_repeat PYTHON TIER ARGUMENTS…: like `tier_with_one_repeat`, for the tests that the gate has chosen.
chosen_with_one_repeat() {
  local lists=$scratch/files/chosen
  "$1" -m tests.gate.chosen_tests >"$scratch/chosen" && list_files "$1" "@$scratch/chosen" && tier_with_one_repeat "$@"
}

# run_slow PYTHON MARKERS: runs the listed slow tests that have these markers.
run_slow() {
  list_files "$1" || return
  [[ ! -s $lists/slow ]] || "$1" -m pytest -q -n 2 -m "$2" "@$lists/slow" || return $(($? == NO_TESTS ? 0 : $?))
}

# finish PYTHON run|release|part: prints the report of tests/gate/report.py, and ends the script.
finish() {
  printf '\n=== .ci/%s took %d min %d s\n' "$script" $((SECONDS / 60)) $((SECONDS % 60))
  printf '  %s\n' "${step_times[@]}"
  [[ ${CI-} ]] || echo "the environment is kept in $scratch"
  local status=0
  [[ $2 != run ]] || "$1" -m tests.gate.record_costs "$scratch/results" "$root" || status=1
  "$1" -m tests.gate.report "$2" "$scratch/results" || status=1
  ((${#failed_steps[@]} == 0)) || { echo "these steps failed: ${failed_steps[*]}" && status=1; }
  exit "$status"
}

# run_steps ARGUMENTS…: runs those of `steps` that the command line names. The script has the functions `install` and
# `step_NAME`, and the variable `reporter`. If the first step fails, the others do not begin.
# shellcheck disable=SC2154
run_steps() {
  local name chosen=() scope=part
  if [[ ${1-} == --failed ]]; then only_failed=yes && shift; fi
  for name; do
    [[ " ${steps[*]} " == *" $name "* && $name != *" "* ]] ||
      fail "there is no step '$name'; use .ci/$script [--failed] [STEP…] with these steps: ${steps[*]}"
  done
  [[ ! $only_failed || -d $scratch/unfinished ]] || fail "no earlier run is kept in $scratch; run .ci/$script first"
  for name in "${steps[@]}"; do
    if [[ $# == 0 || " $* " == *" $name "* ]] && { [[ ! $only_failed ]] || is_unfinished "$name"; }; then
      chosen+=("$name")
    fi
  done
  ((${#chosen[@]})) || { echo "no step has failed or is unfinished, so nothing has run" && exit; }
  if [[ $# == 0 && ! $only_failed ]]; then
    scope=$whole_scope
    ((${#whole[@]} == 0)) || chosen=("${whole[@]}")
    open_environment fresh
  else
    open_environment kept
  fi
  for name in "${chosen[@]}"; do [[ $only_failed ]] || : >"$scratch/unfinished/$script-$name"; done
  timed install install || fail "the installation failed; mend the error above, and run .ci/$script --failed"
  for name in "${chosen[@]}"; do
    step "$name" "step_$name"
    if [[ ${failed_steps[0]-} == "${steps[0]}" ]]; then
      ((${#chosen[@]} == 1)) || echo "these steps have not run: ${chosen[*]:1}"
      finish "$reporter" part
    fi
  done
  finish "$reporter" "$scope"
}
