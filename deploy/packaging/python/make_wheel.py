"""Builds a wheel that installs only the binary, on the PATH, and prints the wheel's name.

    make_wheel.py BINARY VERSION PLATFORM DIR

The wheel contains no module, which leaves `import aerodb` available for a client library.
"""

import base64
import hashlib
import shutil
import stat
import sys
import zipfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
METADATA = """\
Metadata-Version: 2.1
Name: aerodb
Version: {version}
Summary: Server and CLI of AeroDB, a replicated document database
License: Apache-2.0
License-File: LICENSE
Requires-Python: >=3.7
Description-Content-Type: text/markdown

{readme}"""
WHEEL = """\
Wheel-Version: 1.0
Generator: aerodb
Root-Is-Purelib: false
Tag: {tag}
"""


class Sha256Writer:
    """Passes bytes on, and hashes them."""

    def __init__(self, to):
        self.to, self.hash, self.size = to, hashlib.sha256(), 0

    def write(self, data):
        self.hash.update(data)
        self.size += len(data)
        return self.to.write(data)

    def record(self):
        digest = base64.urlsafe_b64encode(self.hash.digest()).rstrip(b"=").decode()
        return f"sha256={digest},{self.size}"


def make(program, version, platform, folder):
    tag = f"py3-none-{platform}"
    name = f"aerodb-{version}-{tag}.whl"
    info = f"aerodb-{version}.dist-info"
    files = [
        (f"aerodb-{version}.data/scripts/aerodb", Path(program), 0o755),
        (f"{info}/LICENSE", ROOT / "LICENSE", 0o644),
        (f"{info}/METADATA", METADATA.format(version=version, readme=(ROOT / "README.md").read_text("utf-8")), 0o644),
        (f"{info}/WHEEL", WHEEL.format(tag=tag), 0o644),
    ]
    records = []
    with zipfile.ZipFile(Path(folder) / name, "w") as wheel:

        def add(path, content, mode):
            # The same bytes from the same program and checkout.
            entry = zipfile.ZipInfo(path, (1980, 1, 1, 0, 0, 0))
            entry.compress_type = zipfile.ZIP_DEFLATED
            entry.external_attr = (stat.S_IFREG | mode) << 16
            with wheel.open(entry, "w") as to:
                writer = Sha256Writer(to)
                if isinstance(content, Path):
                    with content.open("rb") as source:
                        shutil.copyfileobj(source, writer, 1 << 20)
                else:
                    writer.write(content.encode())
            records.append(f"{path},{writer.record()}\n")

        for file in files:
            add(*file)
        add(f"{info}/RECORD", "".join(records) + f"{info}/RECORD,,\n", 0o644)
    return name


if __name__ == "__main__":
    if len(sys.argv) != 5:
        sys.exit(__doc__)
    print(make(*sys.argv[1:]))
