"""Temporary single-node AeroDB clusters."""

import json
import os
import secrets
import socket
import subprocess
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

START_SECONDS_MAX = 60
COMMAND_SECONDS_MAX = 900


class NodeError(Exception):
    """The node did not start, or refused a query of this tool."""


@dataclass(frozen=True)
class CommandResult:
    """The output of a command that ran with `--output json`."""

    exit_code: int
    stdout: str
    stderr: str

    def parse_output(self) -> dict[str, Any]:
        return dict(json.loads(self.stdout))

    def parse_error(self) -> dict[str, Any]:
        """The error object, which is the last line of standard error."""
        lines = self.stderr.strip().splitlines() or [f"exit code {self.exit_code}"]
        try:
            return dict(json.loads(lines[-1]))
        except ValueError:
            return {"error": " ".join(lines[-3:])}


@dataclass(frozen=True)
class AeroNode:
    binary: Path
    url: str
    service_key: str

    def run_cli(self, *arguments: str | Path, stdin: str = "") -> CommandResult:
        done = subprocess.run(
            [self.binary, *arguments, "--output", "json"],
            env=_make_environment() | {"AERODB_URL": self.url, "AERODB_TOKEN": self.service_key},
            input=stdin.encode(),
            capture_output=True,
            timeout=COMMAND_SECONDS_MAX,
            check=False,
        )
        return CommandResult(done.returncode, done.stdout.decode(), done.stderr.decode())

    def query_rows(self, sql: str) -> list[list[Any]]:
        request = urllib.request.Request(
            f"{self.url}/admin/sql",
            json.dumps({"sql": sql}).encode(),
            {"Authorization": f"Bearer {self.service_key}", "Content-Type": "application/json"},
        )
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with opener.open(request, timeout=COMMAND_SECONDS_MAX) as response:
                return list(json.load(response)["results"][-1]["rows"])
        except urllib.error.HTTPError as error:
            raise NodeError(json.load(error).get("detail")) from error


@contextmanager
def start_node(binary: Path) -> Iterator[AeroNode]:
    with tempfile.TemporaryDirectory(prefix="projects-node-") as directory:
        log = Path(directory) / "log"
        http_address, peer_address = (f"127.0.0.1:{port}" for port in _find_free_ports())
        node = AeroNode(binary, f"http://{http_address}", f"aero_sk_{secrets.token_hex(24)}")
        # Unlike `dev`, `server` creates no admin account, which would be a row of auth.users.
        command = ["server", "--insecure", "--node-id=1", f"--peers=1={peer_address}"]
        keys = {"AERODB_SERVICE_KEY": node.service_key, "AERODB_VAULT_KEY": secrets.token_hex(32)}
        with log.open("wb") as output:
            process = subprocess.Popen(
                [binary, *command, "--http-addr", http_address, "--peer-addr", peer_address],
                cwd=directory,
                env=_make_environment() | keys,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
            )
        try:
            _wait_until_ready(process, log)
            yield node
        finally:
            exit_code = process.poll()
            process.kill()
            process.wait()
            if exit_code is not None:
                raise NodeError(f"the node exited with {exit_code}: {log.read_text()[-1000:]}")


def _wait_until_ready(process: subprocess.Popen[bytes], log: Path) -> None:
    deadline = time.monotonic() + START_SECONDS_MAX
    while process.poll() is None and time.monotonic() < deadline:
        if b'"node_started"' in log.read_bytes():
            return
        time.sleep(0.02)
    raise NodeError(f"the node did not start: {log.read_text()[-1000:]}")


def _find_free_ports() -> tuple[int, int]:
    with socket.socket() as first, socket.socket() as second:
        first.bind(("127.0.0.1", 0))
        second.bind(("127.0.0.1", 0))
        return first.getsockname()[1], second.getsockname()[1]


def _make_environment() -> dict[str, str]:
    """Omits the caller's AeroDB settings, which could point at a real cluster."""
    return {name: value for name, value in os.environ.items() if not name.startswith("AERODB_")}
