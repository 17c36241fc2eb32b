# Tells whether an expensive check has already passed with its present inputs. Sourced by deploy/test.
#
# A pass is recorded in the target directory, under a hash of the inputs' content. Without a record,
# or if the hash cannot be computed, the check runs.
# shellcheck shell=bash

readonly PASSED_DIR=$TARGET/passed
readonly COMMON_INPUTS='Cargo.lock Cargo.toml .cargo deploy/nextest.toml deploy/test-steps/checks.sh
    deploy/test-steps/prerequisites.sh'
readonly DASHBOARD_INPUTS='api/client api/dashboard deploy/build-steps/dashboard'
readonly REPLICATION_INPUTS='proto raft engine/src/apply engine/src/base engine/src/decide engine/src/engine
    engine/src/prepare engine/src/storage engine/model cluster-tests/simulation cluster-tests/src jepsen'

# The expensive checks, and the paths whose changes trigger them.
declare -rA CHECK_INPUTS=(
    [benchmarks]='cluster-tests/compare cluster-tests/src node/load'
    [browser]="$DASHBOARD_INPUTS api/src/routes/dashboard docs/examples"
    [dashboard]=$DASHBOARD_INPUTS
    [faults]=$REPLICATION_INPUTS
    [model]='cluster-tests/model'
    [simulation]=$REPLICATION_INPUTS
)

# Prints the OpenAPI document of the built server.
print_openapi_document() (
    local settings node_pid
    settings=$(mktemp)
    "$AERODB" dev --ephemeral >"$settings" 2>/dev/null &
    node_pid=$!
    trap 'kill "$node_pid" 2>/dev/null; wait; rm -f -- "$settings"' EXIT
    read_url() { grep -o 'http://127\.0\.0\.1:[0-9]*' "$settings" | sed -n 1p; }
    wait_for 30 read_url >/dev/null && curl -fsS --max-time 30 "$(read_url)/openapi.json"
)

# list_input_files CHECK: prints NUL-terminated paths. Fails outside a Git checkout, or if a listed
# path no longer exists.
list_input_files() {
    # shellcheck disable=SC2086  # lists of paths
    git ls-files -z --cached --others --exclude-standard --error-unmatch -- $COMMON_INPUTS ${CHECK_INPUTS[$1]}
}

# has_input_newer_than CHECK FILE
has_input_newer_than() {
    local input
    while IFS= read -r -d '' input; do
        [[ ! $input -nt $2 ]] || return 0
    done < <(list_input_files "$1")
    return 1
}

# describe_inputs CHECK: prints a description that changes with each input
describe_inputs() {
    list_input_files "$1" | LC_ALL=C sort -z | xargs -0 -r sha256sum || return
    rustc --version || return
    [[ $1 != browser ]] || print_openapi_document
}

# find_pass_record CHECK: prints the file that records a pass with the present inputs, whether or not
# it exists. Prints nothing if the check is not expensive, or its inputs are unknown.
find_pass_record() {
    local hash
    [[ -v CHECK_INPUTS[$1] ]] || return 0
    if hash=$(describe_inputs "$1" | sha256sum); then
        echo "$PASSED_DIR/$1-${hash%% *}"
    else
        note "cannot tell what has changed, so this check runs in full" >&2
    fi
}
