# The checks of deploy/test, which sources this file. Each is a function named check_NAME. An
# expensive check (see triggers.sh) may have a short form, sample_NAME.
# shellcheck shell=bash

# --- Rust tests ----------------------------------------------------------------------------------

readonly TEST_REPORT=$ROOT/target/nextest/default/junit.xml
readonly END_TO_END_TARGETS=(--test cluster --test sql_cases)
mapfile -t END_TO_END_NAMES < <(grep '^[^#]' "$ROOT/deploy/test-steps/end-to-end.txt")
readonly END_TO_END_NAMES

# The nextest filters of the checks. check_tests runs whatever none of them matches.
END_TO_END_TESTS="package(sql-tests) | (binary(cluster) & ($(printf 'test(=%s) | ' "${END_TO_END_NAMES[@]}") none()))"
readonly END_TO_END_TESTS
readonly SIMULATION_TESTS='kind(test) & (package(simulation) | package(jepsen))'
readonly MODEL_TESTS='kind(test) & package(decide-model)'
readonly BENCHMARK_TESTS='kind(test) & package(compare) & not test(/_of_postgresql$/)'

# run_nextest FILTER [ARGUMENTS..]
run_nextest() {
    # More threads than cores: most clusters wait for timers. Tests that need the machine run alone.
    cargo nextest run --release --locked --workspace --config-file deploy/nextest.toml \
        --no-fail-fast --status-level slow --test-threads "$(($(nproc) + 2))" --filterset "$@"
}

run_cargo_test() { cargo test --release --locked --workspace "$@"; }

check_end_to_end() {
    local existing name status=0
    existing=$(run_cargo_test --quiet --test cluster -- --list)
    for name in "${END_TO_END_NAMES[@]}"; do
        grep -qxF "$name: test" <<<"$existing" ||
            die 1 "there is no cluster test $name" "correct deploy/test-steps/end-to-end.txt"
    done
    if has_nextest; then
        run_nextest "$END_TO_END_TESTS" "${END_TO_END_TARGETS[@]}"
    else
        # A new user need not install nextest. This follows the scheduling in nextest.toml.
        run_cargo_test --test sql_cases -- --test-threads 3 --skip statements/planning.slt || status=$?
        run_cargo_test --test sql_cases -- statements/planning.slt || status=$?
        run_cargo_test --test cluster -- --test-threads 3 --exact "${END_TO_END_NAMES[@]}" || status=$?
        return "$status"
    fi
}

check_tests() {
    run_nextest "not (($END_TO_END_TESTS) | ($SIMULATION_TESTS) | ($MODEL_TESTS) | ($BENCHMARK_TESTS))"
}

check_simulation() { run_nextest "$SIMULATION_TESTS"; }
sample_simulation() { run_nextest "($SIMULATION_TESTS) & test(=seeds::each_workload_holds)"; }
check_model() { run_nextest "$MODEL_TESTS"; }
check_benchmarks() { run_nextest "$BENCHMARK_TESTS"; }
sample_benchmarks() { run_nextest "($BENCHMARK_TESTS) & test(mixed_app_load)"; }
check_doc_tests() { run_cargo_test --doc; }
check_sql_benchmark() { run_cargo_test --bench sql -- --smoke; }

# --- Fault injection -----------------------------------------------------------------------------

# run_fault_matrix SELECTION..: runs fault scenarios, and logs those that this machine cannot run.
# The nodes' logs are kept after a failure.
run_fault_matrix() {
    local options=(--jobs 2) directory status=0 line
    directory=$(mktemp -d)
    mkdir "$directory/runs"
    [[ ${CI:-} == true ]] || options+=(--skip-lacking)
    "$TARGET/release/jepsen" matrix "$@" "${options[@]}" --runs "$directory/runs" 2>"$directory/stderr" || status=$?
    cat "$directory/stderr" >&2
    while IFS= read -r line; do
        skip_check "jepsen ${line%%; *}" "${line#*; }"
    done < <(sed -n 's/^left out: //p' "$directory/stderr")
    ((status == 0)) || return "$status"
    rm -rf -- "$directory"
}

check_faults() { run_fault_matrix --set ci; }
# The workloads that depend most on code outside the check's inputs: SQL, connections and services.
sample_faults() { run_fault_matrix --cells bank-postgres:kill-leader:20,users:kill-leader:20; }

# --- Dashboard -----------------------------------------------------------------------------------

check_dashboard() { deploy/build-steps/dashboard check; }
check_browser() { deploy/build-steps/dashboard journeys; }
sample_browser() { deploy/build-steps/dashboard journeys e2e/{newcomer,sql,supabase}.spec.ts; }

# --- Source code and build -----------------------------------------------------------------------

check_format() { cargo fmt --all --check; }
check_growth() { deploy/checks/growth; }
check_scripts() { deploy/checks/scripts; }
check_triggers() { deploy/checks/triggers; }

# deploy/build-steps/rustc adds Clippy's lints, and Cargo repeats the warnings of crates that are up
# to date.
check_lints() {
    ! grep -E '^warning: .* generated [0-9]+ warning' "$WORK/cargo" || die 1 "the build has warnings (see above)"
}

# The server must be the same without the tests. Otherwise the tests run other code than users, and
# each crate is compiled twice.
check_shared_build() {
    local tested
    tested=$(stat -c %i "$AERODB")
    cargo build --release --locked --bin aerodb || return
    [[ $(stat -c %i "$AERODB") == "$tested" ]] ||
        die 1 "a dev-dependency changes the features of one of the server's dependencies" \
            "make it a normal dependency of a test crate, or enable the feature in proto/Cargo.toml"
}

# Instruction counts are repeatable on a shared machine, unlike times.
check_instruction_counts() {
    # In a subshell, so that a failed installation does not end this script.
    if command -v valgrind >/dev/null || (install_packages valgrind); then
        deploy/checks/counts
    else
        skip_check "instruction counts" "valgrind is not installed"
    fi
}

# --- The binary ----------------------------------------------------------------------------------

check_quickstart() { deploy/checks/smoke; }
export AERODB_INTENDED_CHANGES=$ROOT/deploy/test-steps/intended-changes.txt
check_released_data() { "$AERODB_RELEASED_DIR/check" "$AERODB"; }
check_released_api() { "$AERODB_RELEASED_DIR/check-api" "$AERODB"; }
