# Speeds up the first build of RocksDB. Sourced by lib.sh.
#
# Most of the compile time of RocksDB's 342 files goes into their shared headers. A unity build, in
# which a few large files include all others, takes a fraction of the time. Cargo links the result
# (ROCKSDB_LIB_DIR). If the unity build fails, Cargo compiles RocksDB itself.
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
    [[ -r $lz4/lz4.h && -r $zstd/zstd.h ]] || return 1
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

# Compiles RocksDB once and makes later builds of all profiles link it, unless ROCKSDB_LIB_DIR is set.
use_rocksdb() {
    [[ -z ${ROCKSDB_LIB_DIR:-} && $(uname -s) == Linux ]] || return 0
    local crate to
    crate=$(crate_dir librocksdb-sys) || true
    [[ -n $crate && -r $crate/rocksdb_lib_sources.txt ]] || return 0
    to=$TARGET/${crate##*/}
    if [[ ! -s $to/librocksdb.a ]]; then
        say "Compiling RocksDB"
        compile_rocksdb "$crate" "$to" || { note "the unity build failed; Cargo will compile RocksDB instead"; return 0; }
    fi
    export ROCKSDB_LIB_DIR=$to ROCKSDB_STATIC=1
    # For plain cargo commands: .cargo/config.toml includes this file from the default target directory.
    printf '[env]\nROCKSDB_LIB_DIR = { value = "%s", relative = true }\nROCKSDB_STATIC = "1"\n' \
        "${TARGET##*/}/${to##*/}" >"$TARGET/rocksdb.toml"
}
