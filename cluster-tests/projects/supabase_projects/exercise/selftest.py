"""Checks that the comparison reports defects that are planted in AeroDB's copy of a project."""

import shutil
import tempfile
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path

from .recording import Recording
from .replay import replay_recording
from .report import DIFFERENT_RESULT, MORE_PERMISSIVE, STRICTER, Difference, Report
from .scenario import record_project

PROJECT = Path(__file__).parent / "selftest_project"

PostgresLoader = Callable[[Path], AbstractContextManager[str]]
AerodbLoader = Callable[[Path], AbstractContextManager[tuple[str, str]]]


@dataclass(frozen=True)
class PlantedDefect:
    name: str
    old: str
    new: str
    kind: str
    subject: str


DEFECTS = (
    PlantedDefect(
        "loose read policy", "using (is_admin())", "using (true)", MORE_PERMISSIVE, "public.events"
    ),
    PlantedDefect(
        "loose insert policy",
        "check (author_id = auth.uid())",
        "check (true)",
        MORE_PERMISSIVE,
        "public.notes",
    ),
    PlantedDefect(
        "loose delete policy",
        "delete using (author_id = auth.uid())",
        "delete using (true)",
        MORE_PERMISSIVE,
        "public.notes",
    ),
    PlantedDefect(
        "loose file policy",
        " and (storage.foldername(name))[1] = auth.uid()::text",
        "",
        MORE_PERMISSIVE,
        "storage.objects",
    ),
    PlantedDefect("wrong permission", "reports.read", "reports.edit", STRICTER, "public.reports"),
    PlantedDefect("tight read policy", "is_shared or ", "", STRICTER, "public.notes"),
    PlantedDefect(
        "missing trigger", "create trigger log_note", "--", DIFFERENT_RESULT, "public.notes"
    ),
    PlantedDefect(
        "missing timestamp trigger",
        "create trigger touch_note",
        "--",
        DIFFERENT_RESULT,
        "public.notes",
    ),
    PlantedDefect(
        "changed sign-up trigger", "->> 'name'", "->> 'username'", DIFFERENT_RESULT, "auth.users"
    ),
    PlantedDefect(
        "changed function", "count(*)", "count(*) + 1", DIFFERENT_RESULT, "public.count_notes"
    ),
    PlantedDefect(
        "changed exception", "sign in first", "log in first", DIFFERENT_RESULT, "public.count_notes"
    ),
)


def run_selftest(load_postgres: PostgresLoader, load_aerodb: AerodbLoader) -> bool:
    """Returns whether the intact project is fully covered and equal, and each defect is found."""
    with load_postgres(PROJECT) as dsn:
        recording = record_project(dsn, PROJECT)
    gaps = recording.coverage.list_gaps()
    results = [_print_result("full coverage", not gaps, gaps)]
    with load_aerodb(PROJECT) as (url, service_key):
        report = replay_recording(recording, url, service_key)
    is_equal = not report.differences and not report.skipped
    results.append(_print_result("intact project", is_equal, list(map(str, report.differences))))
    # A difference that the intact project has too does not prove that a defect was found.
    known = {_identify_difference(difference) for difference in report.differences}
    for defect in DEFECTS:
        differences = _replay_with_defect(recording, defect, load_aerodb).differences
        found = [d for d in differences if _identify_difference(d) not in known]
        is_found = any((d.kind, d.subject) == (defect.kind, defect.subject) for d in found)
        results.append(_print_result(defect.name, is_found, list(map(str, found))))
    return all(results)


def _replay_with_defect(
    recording: Recording, defect: PlantedDefect, load_aerodb: AerodbLoader
) -> Report:
    with tempfile.TemporaryDirectory() as directory:
        project = shutil.copytree(PROJECT, Path(directory) / "selftest" / "supabase")
        (migration,) = project.glob("migrations/*.sql")
        source = migration.read_text()
        assert source.count(defect.old) == 1, defect.name
        migration.write_text(source.replace(defect.old, defect.new))
        with load_aerodb(project) as (url, service_key):
            return replay_recording(recording, url, service_key)


def _identify_difference(difference: Difference) -> tuple[str, ...]:
    return difference.kind, difference.subject, difference.caller, difference.request.split()[0]


def _print_result(name: str, has_passed: bool, details: list[str]) -> bool:
    print(f"{'ok' if has_passed else 'FAILED'}: {name}")
    if not has_passed:
        print("\n".join(details))
    return has_passed
