"""A project's `supabase` directory."""

import hashlib
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class SupabaseProject:
    """A directory that contains `migrations`. The project is named after its parent."""

    supabase_dir: Path

    @property
    def name(self) -> str:
        return self.supabase_dir.parent.name

    @property
    def seed(self) -> Path:
        return self.supabase_dir / "seed.sql"

    def list_migrations(self) -> list[Path]:
        return sorted((self.supabase_dir / "migrations").glob("*.sql"))


def read_sql(path: Path) -> str:
    """Reads a UTF-8 or UTF-16 file without translating line endings inside its strings."""
    content = path.read_bytes()
    is_utf16 = content[:2] in (b"\xff\xfe", b"\xfe\xff")
    return content.decode("utf-16" if is_utf16 else "utf-8-sig")


def hash_files(files: list[Path]) -> str:
    digest = hashlib.sha256()
    for file in sorted(files):
        digest.update(file.name.encode() + b"\0" + file.read_bytes() + b"\0")
    return digest.hexdigest()[:16]
