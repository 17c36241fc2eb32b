"""The build backend (PEP 517) behind `pip install` of this repository.

    pip install git+URL                    compiles the binary
    pip install . -C program=PATH          uses an existing binary
"""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
NOTICE = """
Compiling AeroDB; run pip with -v to see the progress. The first build takes up to two hours on two cores
and needs 5 GB of disk space. Set CARGO_TARGET_DIR to a directory to reuse build artifacts next time.
"""


class UnsupportedOperation(Exception):
    """What the backend does not offer."""


def build_sdist(sdist_directory, config_settings=None):
    raise UnsupportedOperation("source distributions are not supported: install from a clone, or build a wheel")


def build_wheel(wheel_directory, config_settings=None, metadata_directory=None):
    program = (config_settings or {}).get("program")
    if not program:
        tell(NOTICE)
    # Python's own variables are for the packages of this build, and not for other programs in Python.
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    with tempfile.TemporaryDirectory() as folder:
        words = [str(HERE / "build"), folder] + ([program] if program else [])
        if subprocess.run(words, env=environment).returncode:
            sys.exit("error: AeroDB could not be built; the reason stands above")
        (wheel,) = Path(folder).glob("*.whl")
        shutil.copy(wheel, wheel_directory)
    return wheel.name


def tell(text):
    """Says something to the user; pip hides what a backend writes, unless that fails."""
    print(text, file=sys.stderr, flush=True)
    if not sys.stderr.isatty():
        try:
            Path("/dev/tty").write_text(text)
        except OSError:
            pass  # there is no terminal
