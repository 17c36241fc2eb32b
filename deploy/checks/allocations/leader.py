"""Prints the allocations of a prepared pgbench transaction in the leader of three nodes.

Usage: leader.py AERODB_BINARY

counter.c counts the calls of Rust's allocator on all threads, from the client's socket to the log,
replication and apply. There is one client, so no two transactions share the cost of a log entry.
RocksDB's C++ allocations are not counted.
"""

import json
import re
import secrets
import socket
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import psycopg

BINARY = sys.argv[1]
SERVICE_KEY = secrets.token_hex(16)
START_SECONDS_MAX = 60
# The lowest sample counts, because timers and the first use of a statement also allocate.
SAMPLES = 10
SAMPLE_TRANSACTIONS = 40
ALLOCATORS = re.compile(r"^(\w+) [Tt] mi_(?:(?:m|z|re)alloc(?:_aligned)?|w[mz]alloc_small)$", re.MULTILINE)

SCHEMA = [
    "create table branches (bid int primary key, balance int, filler char(88))",
    "create table tellers (tid int primary key, bid int, balance int, filler char(84))",
    "create table accounts (aid int primary key, bid int, balance int, filler char(84))",
    "create table history (tid int, bid int, aid int, delta int, mtime timestamp, filler char(22))",
    "insert into branches values (1, 0)",
    "insert into tellers values (1, 1, 0)",
    f"insert into accounts select n, 1, 0, '' from generate_series(1, {SAMPLE_TRANSACTIONS}) n",
]
TRANSACTION = [
    "begin",
    "update accounts set balance = balance + %(delta)s where aid = %(aid)s",
    "select balance from accounts where aid = %(aid)s",
    "update tellers set balance = balance + %(delta)s where tid = %(tid)s",
    "update branches set balance = balance + %(delta)s where bid = %(bid)s",
    "insert into history values (%(tid)s, %(bid)s, %(aid)s, %(delta)s, current_timestamp)",
    "end",
]


def find_free_addresses(count):
    with ExitStack() as stack:
        probes = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"127.0.0.1:{probe.getsockname()[1]}" for probe in probes]


def run_cli(directory, http_address, command):
    """Repeats a command until the cluster is ready for it."""
    environment = {
        "AERODB_URL": f"http://{http_address}",
        "AERODB_TOKEN": SERVICE_KEY,
        "AERODB_STATE_DIR": directory,
    }
    deadline = time.monotonic() + START_SECONDS_MAX
    while True:
        result = subprocess.run([BINARY, *command.split()], env=environment, capture_output=True)
        if result.returncode == 0:
            return result.stdout
        if time.monotonic() > deadline:
            sys.exit(f"aerodb {command} failed: {result.stderr.decode()}")
        time.sleep(1)


def build_counter(counter):
    """Returns the path of a library that keeps its count in the file `counter`."""
    counter.write_bytes(bytes(8))
    symbols = subprocess.check_output(["nm", "--no-sort", BINARY], text=True)
    addresses = ",".join(f"0x{address}" for address in ALLOCATORS.findall(symbols))
    library = counter.with_suffix(".so")
    command = ["cc", "-shared", "-fPIC", f"-DADDRESSES={addresses}", f'-DCOUNTER_PATH="{counter}"']
    subprocess.run([*command, "-o", library, Path(__file__).with_name("counter.c")], check=True)
    return library


def start_cluster(stack, directory, library):
    """Returns the connection string of the leader, which has loaded `library`."""
    postgres_address, *addresses = find_free_addresses(7)
    peers = dict(enumerate(addresses[:3], 1))
    http = dict(enumerate(addresses[3:], 1))
    for node, peer_address in peers.items():
        command = [BINARY, "server", "--insecure", f"--node-id={node}"]
        command += [f"--data-dir={directory}/{node}", f"--http-addr={http[node]}"]
        command += [f"--peer-addr={peer_address}", "--peers"]
        command += [",".join(f"{member}={address}" for member, address in peers.items())]
        # A busy machine must not cause an election.
        command += ["--election-min-ms=2000", "--election-max-ms=3000"]
        environment = {"AERODB_SERVICE_KEY": SERVICE_KEY, "AERODB_LOG": "error"}
        if node == 1:
            command += [f"--postgres-addr={postgres_address}"]
            environment["LD_PRELOAD"] = str(library)
        process = subprocess.Popen(command, env=environment, stdout=sys.stderr)
        stack.enter_context(process)
        stack.callback(process.kill)
    run_cli(directory, http[1], "cluster promote 1")
    creation = "api-key create counts --kind service --database-user app --output json"
    password = json.loads(run_cli(directory, http[1], creation))["key"]
    return f"postgresql://app:{password}@{postgres_address}/postgres?sslmode=disable"


def count_allocations(stack):
    directory = stack.enter_context(tempfile.TemporaryDirectory())
    counter = Path(directory, "counter")
    url = start_cluster(stack, directory, build_counter(counter))
    database = stack.enter_context(psycopg.connect(url, autocommit=True))
    for statement in SCHEMA:
        database.execute(statement)
    counts = []
    for _ in range(SAMPLES):
        before = int.from_bytes(counter.read_bytes(), sys.byteorder)
        for account in range(1, SAMPLE_TRANSACTIONS + 1):
            # Like pgbench, send strings, whose types the server infers.
            values = {"aid": str(account), "tid": "1", "bid": "1", "delta": "7"}
            for statement in TRANSACTION:
                database.execute(statement, values, prepare=True)
        counts.append(int.from_bytes(counter.read_bytes(), sys.byteorder) - before)
    return min(counts) / SAMPLE_TRANSACTIONS


with ExitStack() as resources:
    print(f"{count_allocations(resources):.1f}")
