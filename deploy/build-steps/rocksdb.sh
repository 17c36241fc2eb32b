# Provides the RocksDB library that Cargo links (ROCKSDB_LIB_DIR). Sourced by lib.sh.
#
# Development builds prefer a prebuilt shared library. Production builds link our own static one,
# which has hardware checksums and needs nothing on the target machine.
#
# Most of the compile time of RocksDB's 342 files goes into their shared headers. A unity build, in
# which a few large files include all others, takes a fraction of the time. If it fails, Cargo
# compiles RocksDB itself.
# shellcheck shell=bash

# A compiler takes up to 2 GB for such a file.
readonly ROCKSDB_JOB_MB=2000
readonly ROCKSDB_PARTS=12

# crate_dir NAME: the folder with the sources of a dependency
crate_dir() {
    (cd "$ROOT" && cargo metadata --format-version 1 --locked 2>/dev/null) |
        grep -o "\"manifest_path\":\"[^\"]*/$1-[0-9][^\"]*/Cargo.toml\"" | head -n 1 |
        sed 's/^"manifest_path":"//; s/\/Cargo.toml"$//'
}

# compile_rocksdb CRATE TO: compiles the sources in the folder of librocksdb-sys to TO/librocksdb.a
compile_rocksdb() {
    local crate=$1 to=$2 lz4 zstd jobs memory_mb part
    lz4=$(crate_dir lz4-sys)/liblz4/lib
    zstd=$(crate_dir zstd-sys)/zstd/lib
    [[ -r $crate/rocksdb_lib_sources.txt && -r $lz4/lz4.h && -r $zstd/zstd.h ]] || return 1
    # The same options as in the build of librocksdb-sys, and those of .cargo/config.toml.
    local flags=(-std=c++20 -O2 -fPIC -fno-omit-frame-pointer -w -include cstdint
        -I"$crate/rocksdb/include" -I"$crate/rocksdb" -I"$crate" -I"$lz4" -I"$zstd"
        -DLZ4=1 -DZSTD=1 -DNDEBUG=1 -DHAVE_ALIGNED_NEW -DHAVE_UINT128_EXTENSION -DOS_LINUX
        -DROCKSDB_PLATFORM_POSIX -DROCKSDB_LIB_IO_POSIX -DROCKSDB_SCHED_GETCPU_PRESENT
        -DROCKSDB_AUXV_GETAUXVAL_PRESENT -DROCKSDB_FALLOCATE_PRESENT -DROCKSDB_RANGESYNC_PRESENT)
    case $(uname -m) in
    x86_64) flags+=(-msse2 -msse4.2 -mpclmul -DNPERF_CONTEXT) ;;
    aarch64) flags+=(-march=armv8-a+crc+aes+crypto) ;;
    esac
    rm -rf -- "$to/parts"
    mkdir -p "$to/parts"
    # Neighbours share headers: each part takes a run of the list, and all parts are about as long.
    (cd "$crate/rocksdb" && grep -v '^util/build_version.cc$' ../rocksdb_lib_sources.txt | xargs wc -c) |
        awk -v parts="$ROCKSDB_PARTS" -v to="$to/parts" '
            $2 != "total" { size[++n] = $1; name[n] = $2; total += $1 }
            END {
                for (i = 1; i <= n; i++) {
                    printf "#include \"%s\"\n", name[i] > sprintf("%s/%02d.cc", to, int(done * parts / total))
                    done += size[i]
                }
            }'
    printf '#include "build_version.cc"\n' >"$to/parts/version.cc"
    memory_mb=$(awk '/^MemAvailable:/ { print int($2 / 1024) }' /proc/meminfo)
    jobs=$((memory_mb / ROCKSDB_JOB_MB))
    ((jobs <= $(nproc))) || jobs=$(nproc)
    ((jobs >= 1)) || jobs=1
    for part in "$to"/parts/*.cc; do printf '%s\0' "${part%.cc}"; done |
        xargs -0 -P "$jobs" -I '{}' "${CXX:-c++}" "${flags[@]}" -c '{}.cc' -o '{}.o' || return 1
    rm -f "$to/librocksdb.a.new"
    ar crs "$to/librocksdb.a.new" "$to"/parts/*.o || return 1
    rm -rf -- "$to/parts"
    mv "$to/librocksdb.a.new" "$to/librocksdb.a"
}

# The version of librocksdb-sys, which ends with that of RocksDB: 0.19.0+11.8.1
ROCKSDB_CRATE_VERSION=$(sed -n '/^name = "librocksdb-sys"$/{n;s/^version = "\(.*\)"$/\1/p}' "$ROOT/Cargo.lock")
readonly ROCKSDB_CRATE_VERSION
readonly ROCKSDB_VERSION=${ROCKSDB_CRATE_VERSION#*+}
readonly ROCKSDB_COMPILED_DIR=$TARGET/librocksdb-sys-$ROCKSDB_CRATE_VERSION
readonly ROCKSDB_CONDA_DIR=$TARGET/tools/rocksdb-$ROCKSDB_VERSION

# is_usable_rocksdb DIR: whether DIR has a shared library of the exact version, which links with this
# machine's toolchain and supports our compression formats
is_usable_rocksdb() {
    local directory=$1 work status=0
    [[ $directory/librocksdb.so -ef $directory/librocksdb.so.$ROCKSDB_VERSION ]] || return 1
    work=$(mktemp -d)
    {
        ${CC:-cc} "$ROOT/deploy/build-steps/rocksdb-probe.c" -o "$work/probe" \
            -L"$directory" -Wl,-rpath,"$directory" -lrocksdb && "$work/probe" "$work/data"
    } >/dev/null 2>&1 || status=1
    rm -rf -- "$work"
    return "$status"
}

# Prints the directory of a usable shared library that is already installed.
find_shared_rocksdb() {
    local directory
    for directory in "$ROCKSDB_CONDA_DIR/lib" /usr/local/lib /usr/lib/*-linux-gnu /usr/lib64 /usr/lib; do
        is_usable_rocksdb "$directory" || continue
        echo "$directory"
        return 0
    done
    return 1
}

# Installs conda-forge's library in the target directory. The installer verifies its checksum.
install_conda_rocksdb() {
    local installer log=$TARGET/rocksdb-install.log
    installer=$(command -v micromamba || command -v mamba || command -v conda) || return 1
    say "Fetching RocksDB $ROCKSDB_VERSION from conda-forge"
    rm -rf -- "$ROCKSDB_CONDA_DIR"
    # The other variant of the package replaces the process's allocator with jemalloc.
    if "$installer" create --yes --prefix "$ROCKSDB_CONDA_DIR" --override-channels --channel conda-forge \
        "rocksdb=$ROCKSDB_VERSION=*_default" </dev/null >"$log" 2>&1 &&
        is_usable_rocksdb "$ROCKSDB_CONDA_DIR/lib"; then
        return 0
    fi
    note "conda-forge has no usable library for this machine (see $log)"
    return 1
}

# Makes Cargo link our own static library, unless the environment names another static one. Compiles
# it on first use.
use_compiled_rocksdb() {
    [[ (-z ${ROCKSDB_LIB_DIR:-} || -z ${ROCKSDB_STATIC:-}) && $(uname -s) == Linux ]] || return 0
    if [[ ! -s $ROCKSDB_COMPILED_DIR/librocksdb.a ]]; then
        say "Compiling RocksDB"
        if ! compile_rocksdb "$(crate_dir librocksdb-sys)" "$ROCKSDB_COMPILED_DIR"; then
            note "the unity build failed; Cargo will compile RocksDB instead"
            # Overrides a shared library in rocksdb.toml.
            export ROCKSDB_COMPILE=1
            return 0
        fi
    fi
    export ROCKSDB_LIB_DIR=$ROCKSDB_COMPILED_DIR ROCKSDB_STATIC=1
}

# Makes Cargo link the library that is quickest to get, unless ROCKSDB_LIB_DIR is set. Ours is
# preferred once it exists, because each switch recompiles the engine and all crates above it.
use_development_rocksdb() {
    [[ -z ${ROCKSDB_LIB_DIR:-} && $(uname -s) == Linux ]] || return 0
    local directory
    mkdir -p "$TARGET"
    if [[ -s $ROCKSDB_COMPILED_DIR/librocksdb.a ]]; then
        use_compiled_rocksdb
    elif directory=$(find_shared_rocksdb); then
        export ROCKSDB_LIB_DIR=$directory
    elif install_conda_rocksdb; then
        export ROCKSDB_LIB_DIR=$ROCKSDB_CONDA_DIR/lib
    else
        use_compiled_rocksdb
    fi
    # For plain cargo commands: .cargo/config.toml includes this file from the default target directory.
    {
        echo '[env]'
        [[ -z ${ROCKSDB_LIB_DIR:-} ]] || echo "ROCKSDB_LIB_DIR = \"$ROCKSDB_LIB_DIR\""
        [[ -z ${ROCKSDB_STATIC:-} ]] || echo 'ROCKSDB_STATIC = "1"'
    } >"$TARGET/rocksdb.toml"
}
