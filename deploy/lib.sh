# Shared helpers for output, dependency installation and builds. Source this file; do not run it.
# shellcheck shell=bash

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
readonly ROOT
# One folder for everything that cargo builds; the caller's choice wins.
TARGET=${CARGO_TARGET_DIR:-$ROOT/target}
[[ $TARGET == /* ]] || TARGET=$PWD/$TARGET
export CARGO_TARGET_DIR=$TARGET
readonly TARGET
# shellcheck disable=SC2034  # used by those who source this
readonly AERODB=$TARGET/release/aerodb
readonly RUST_MIN=1.100
readonly NODE_MIN=26

say() { printf '\n==> %s\n' "$*"; }
note() { printf '    %s\n' "$*"; }

# print_usage SCRIPT: prints the comment at the top of a script
print_usage() { sed -n '2,/^set -/{/^#/s/^# \{0,1\}//p}' "$1"; }

# plan_steps COUNT: starts the numbering of announce_step
plan_steps() {
    STEP_COUNT=$1
    STEP_NUMBER=0
}

elapsed_time() { printf '%d:%02d' $((SECONDS / 60)) $((SECONDS % 60)); }

# announce_step TITLE
announce_step() {
    STEP_NUMBER=$((STEP_NUMBER + 1))
    say "[$STEP_NUMBER/$STEP_COUNT] $1 ($(elapsed_time) elapsed)"
}

# die CODE MESSAGE..: exits with 1 for a failure, or 2 for a missing prerequisite
die() {
    local code=$1
    shift
    printf '\n' >&2
    printf 'error: %s\n' "$1" >&2
    shift
    (($# == 0)) || printf '       %s\n' "$@" >&2
    exit "$code"
}

# report_missing REASON: reports a missing prerequisite. With CI=true it is an error, unless REASON
# contains the value of AERODB_ALLOW_SKIP. cluster-tests/src/skip.rs follows the same rules.
report_missing() {
    if [[ ${CI:-} == true && (-z ${AERODB_ALLOW_SKIP:-} || $1 != *"${AERODB_ALLOW_SKIP:-}"*) ]]; then
        die 2 "$1" "a missing prerequisite is a failure with CI=true"
    fi
    note "$1"
}

# skip_check NAME REASON: reports a check that cannot run, and logs it for deploy/test's summary
skip_check() {
    report_missing "cannot run $1: $2"
    [[ -z ${AERODB_SKIP_LOG:-} ]] || printf '%s: %s\n' "$1" "$2" >>"$AERODB_SKIP_LOG"
}

# --- the machine ---------------------------------------------------------------------------------------------------

# RocksDB is C++20, so an old compiler is as good as none: try it.
has_cxx() {
    local compiler=${CXX:-c++}
    # shellcheck disable=SC2086  # CXX may carry flags
    printf '#include <string>\n#include <version>\nint main() { return std::string().size(); }\n' |
        $compiler -std=c++20 -x c++ - -o /dev/null 2>/dev/null
}

# Rust links with cc, and parts of the build are C.
has_cc() {
    printf 'int main(void) { return 0; }\n' | ${CC:-cc} -x c - -o /dev/null 2>/dev/null
}

# The bindings to RocksDB are made by libclang during the build; it needs its own headers too.
has_libclang() {
    local places=("${LIBCLANG_PATH:-/nonexistent}" /usr/lib/llvm-*/lib /usr/lib/*-linux-gnu /usr/lib64 /usr/lib /usr/local/lib)
    compgen -G "/usr/lib/llvm-*/lib/clang/*/include/stddef.h" >/dev/null ||
        compgen -G "/usr/lib*/clang/*/include/stddef.h" >/dev/null ||
        [[ -n ${LIBCLANG_PATH:-} ]] || return 1
    local place
    for place in "${places[@]}"; do
        if compgen -G "$place/libclang.so*" >/dev/null || compgen -G "$place/libclang-*.so*" >/dev/null; then
            return 0
        fi
    done
    return 1
}

has_certificates() { [[ ! -e /etc/debian_version || -s /etc/ssl/certs/ca-certificates.crt ]]; }

# Prints the Debian packages that this machine lacks.
missing_packages() {
    has_cxx && has_cc || echo g++
    has_libclang || echo libclang-dev
    command -v curl >/dev/null || echo curl
    has_certificates || echo ca-certificates
}

install_packages() {
    local packages=("$@") as_root=()
    command -v apt-get >/dev/null ||
        die 2 "missing build dependencies (Debian packages: ${packages[*]})" \
            "install a C++20 compiler, libclang with its headers, and curl with your package manager, then retry"
    if ((EUID != 0)); then
        # Without a terminal nobody can type a password.
        if command -v sudo >/dev/null && { sudo -n true 2>/dev/null || [[ -t 0 ]]; }; then
            as_root=(sudo)
        else
            die 2 "installing the missing packages requires root or sudo" \
                "run this as root, then retry:" "  apt-get update && apt-get install -y ${packages[*]}"
        fi
    fi
    say "Installing ${packages[*]}"
    "${as_root[@]}" apt-get update -qq </dev/null || note "apt-get update failed; continuing with the existing package lists"
    "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive \
        apt-get install -y -qq --no-install-recommends "${packages[@]}" </dev/null ||
        die 2 "could not install ${packages[*]}" "install them manually, then retry"
}

# at_least WANTED VERSION
at_least() { [[ $(printf '%s\n' "$1" "$2" | sort -V | head -n 1) == "$1" ]]; }

# Everything that a build needs, installed where it can be.
prepare_machine() {
    # A fresh install of Rust is there before the shell knows.
    command -v cargo >/dev/null || PATH=$PATH:${CARGO_HOME:-$HOME/.cargo}/bin
    command -v cargo >/dev/null ||
        die 2 "cargo is not installed" "install Rust $RUST_MIN or newer (for example with rustup), then retry"
    local version packages
    version=$(cd "$ROOT" && rustc --version | cut -d ' ' -f 2)
    at_least "$RUST_MIN" "$version" || die 2 "Rust $version is too old: $RUST_MIN or newer is required (rustup update)"
    mapfile -t packages < <(missing_packages)
    if ((${#packages[@]} > 0)); then
        install_packages "${packages[@]}"
        mapfile -t packages < <(missing_packages)
        ((${#packages[@]} == 0)) ||
            die 2 "still missing after the installation: ${packages[*]}" \
                "the compiler must support C++20 (g++ 11 or newer), and libclang must be in its default location"
    fi
    mkdir -p "$TARGET"
    local free_mb
    free_mb=$(df -Pm "$TARGET" | awk 'NR == 2 { print $4 }')
    ((free_mb >= 6000)) || note "only $free_mb MB are free in $TARGET: a build needs about 5,000 MB"
    note "Rust $version, a C++20 compiler, libclang and curl are installed"
}

require_node() {
    local version
    version=$(node --version 2>/dev/null | tr -d v) || true
    [[ -n $version ]] && at_least "$NODE_MIN" "$version" && command -v npm >/dev/null ||
        die 2 "Node.js $NODE_MIN or newer is required, with npm (found: ${version:-none})" \
            "install it from https://nodejs.org, then retry"
}

# What the fault harness breaks machines with: namespaces, packet filters, disks that lose power, turned clocks. It can only
# be used as root. Fails, and says why, where it cannot be had: then what needs it is left out.
prepare_harness() {
    ((EUID == 0)) || { note "network namespaces and simulated disks require root"; return 1; }
    local packages=()
    command -v ip >/dev/null && command -v tc >/dev/null || packages+=(iproute2)
    command -v nft >/dev/null || packages+=(nftables)
    command -v ping >/dev/null || packages+=(iputils-ping)
    command -v mkfs.btrfs >/dev/null || packages+=(btrfs-progs)
    command -v mkfs.ext4 >/dev/null || packages+=(e2fsprogs)
    command -v fusermount3 >/dev/null || packages+=(fuse3)
    compgen -G "/usr/lib/*/faketime/libfaketimeMT.so.1" >/dev/null || packages+=(libfaketime)
    ((${#packages[@]} > 0)) || return 0
    command -v apt-get >/dev/null || { note "not installed: ${packages[*]}"; return 1; }
    # In a shell of its own: an installation that fails ends that, and not the caller.
    (install_packages "${packages[@]}") || { note "could not install ${packages[*]}"; return 1; }
}

# Programs that only tests need. Each is taken out of its Debian package: installing the package might start a server. What
# needs one is left out without it.
# take_program PACKAGE PROGRAM
take_program() {
    local package=$1 program=$2 tools=$TARGET/tools unpacked
    [[ :$PATH: == *:$tools:* ]] || PATH=$PATH:$tools
    ! command -v "$program" >/dev/null && command -v apt-get >/dev/null && command -v dpkg-deb >/dev/null || return 0
    say "Fetching $program"
    unpacked=$(mktemp -d)
    if (cd "$unpacked" && apt-get download -qq "$package" && dpkg-deb -x "$package"_*.deb .) >/dev/null 2>&1; then
        mkdir -p "$tools"
        cp "$unpacked/usr/bin/$program" "$tools/$program"
    else
        report_missing "failed to download $program (Debian package: $package)"
    fi
    rm -rf -- "$unpacked"
}

# Our metrics and alerts are checked with Prometheus' own programs, `promtool` and `prometheus`.
prepare_prometheus() { take_program prometheus "$1"; }

# An ACME server for tests, and the name server that it asks.
prepare_pebble() {
    take_program pebble pebble
    take_program pebble pebble-challtestsrv
}

# --- building ------------------------------------------------------------------------------------------------------

# shellcheck source=deploy/build-steps/rocksdb.sh
source "$ROOT/deploy/build-steps/rocksdb.sh"

# Compiles the libraries that do not embed the dashboard or the JavaScript engine, while npm builds
# those two. Fails if the dashboard cannot be built, and exits if Cargo fails.
build_libraries_and_assets() {
    local log=$TARGET/assets.log npm_job cargo_status=0 npm_status=0
    (require_node) || return
    "$ROOT/deploy/build-steps/dashboard" assets >"$log" 2>&1 &
    npm_job=$!
    # The packages `aerodb` and `compare` have no library. They give the dependencies the features
    # of the whole workspace, so that the next Cargo run compiles none of them again.
    (cd "$ROOT" && cargo build --release --locked --package aerodb --package compare \
        --package aerodb-raft --package aerodb-wasm --lib --bin aerodb-precompile) || cargo_status=$?
    wait "$npm_job" || npm_status=$?
    cat "$log"
    ((cargo_status == 0)) || die 1 "the build failed (see above)"
    ((npm_status == 0)) && "$ROOT/deploy/build-steps/dashboard"
}

# cargo_fast COMMAND ARGUMENTS..: runs Cargo with the optimization levels of deploy/fast.toml. It shares
# its intermediate files with the development build, but puts its binaries in fast/release.
cargo_fast() {
    CARGO_BUILD_BUILD_DIR=$TARGET CARGO_TARGET_DIR=$TARGET/fast CARGO_INCREMENTAL=1 \
        cargo "$1" --release --locked --config "$ROOT/deploy/fast.toml" "${@:2}"
}

# --- small tools ---------------------------------------------------------------------------------------------------

port_is_taken() { (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

# number_of FIELD: the first number under that name in the JSON on standard input; nothing if there is none
number_of() { sed -n "s/.*\"$1\"[[:space:]]*:[[:space:]]*\([0-9][0-9]*\).*/\1/p" | head -n 1; }

# wait_for SECONDS COMMAND..: tries until it succeeds; fails when the time is over
wait_for() {
    local deadline=$((SECONDS + $1))
    shift
    until "$@"; do
        ((SECONDS < deadline)) || return 1
        sleep 0.2
    done
}
