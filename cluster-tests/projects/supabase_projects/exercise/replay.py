"""Replays a recording on AeroDB and classifies the differences."""

import re
import time
from dataclasses import replace
from typing import Any
from urllib.parse import unquote

from .client import AerodbClient, build_rest_call
from .matching import ValueMatcher
from .mirror import TableMirror, TableMismatch
from .recording import LOAD_STEP, RecordedStep, Recording
from .report import DIFFERENT_RESULT, MORE_PERMISSIVE, STRICTER, Difference, Report, describe_rows
from .requests import TABLE_WRITES, ApiRequest, RequestOutcome, encode_json

REST_ACTIONS = ("select", "rpc", *TABLE_WRITES)
# Supabase Storage reports these SQLSTATEs as statuses.
STORAGE_STATUSES = {"42501": "403", "23505": "409", "404": "404"}


def replay_recording(recording: Recording, url: str, service_key: str) -> Report:
    """Replays on a node that has the same project loaded, and changes its rows."""
    client = AerodbClient(url, service_key)
    try:
        return RecordingReplay(recording, client).run()
    finally:
        client.close()


class RecordingReplay:
    def __init__(self, recording: Recording, client: AerodbClient) -> None:
        self._recording = recording
        self._client = client
        self._matcher = ValueMatcher(recording)
        self._mirror = TableMirror(recording, client, self._matcher)
        self._report = Report()
        self._known: dict[tuple[str, ...], Difference] = {}

    def run(self) -> Report:
        self._matcher.step_times[LOAD_STEP] = (time.time(), time.time())
        for name in self._recording.emptied_tables:
            # If this fails, the remaining rows are reported as a difference.
            self._client.empty_table(name)
            self._report.notes.append(f"the random seed rows of {name} are not compared")
        self._compare_all_tables("after loading")
        for index, step in enumerate(self._recording.steps):
            self._replay_step(index, step)
        self._compare_all_tables("after the last request")
        return self._report

    def _compare_all_tables(self, when: str) -> None:
        mismatches = self._mirror.compare_tables(set(self._mirror.expected))
        for mismatch in mismatches:
            expected, actual = self._describe_mismatch(mismatch)
            request = f"contents of {mismatch.table} {when}"
            difference = Difference(
                DIFFERENT_RESULT, mismatch.table, "service", request, expected, actual
            )
            self._report.differences.append(difference)
        self._mirror.repair_tables(mismatches)

    def _replay_step(self, index: int, step: RecordedStep) -> None:
        mirror, matcher = self._mirror, self._matcher
        mirror.expected.update(step.tables)
        lacks_privilege = step.outcome.message.startswith("permission denied for")
        is_comparable = lacks_privilege or not step.reads & mirror.diverged
        request = step.request
        request = replace(
            request,
            body=matcher.translate(request.body),
            filters=matcher.translate(request.filters),
        )
        # A write that cannot be compared is still sent, to keep the other tables in step.
        is_sent = self._client.can_send(request) and (is_comparable or bool(step.tables))
        start = time.time()
        actual = self._client.send(request) if is_sent else RequestOutcome(code="not sent")
        matcher.step_times[index] = (start, time.time())
        written = set(step.tables) if actual.code else step.writes | set(step.tables)
        mismatches = mirror.compare_tables(set(written))
        if is_sent and is_comparable:
            self._report.compared += 1
            finding = self._compare_outcomes(step, actual) or self._compare_effects(
                step, mismatches
            )
            if finding:
                self._add_difference(request, actual, *finding)
        else:
            self._report.skipped += 1
        mirror.repair_tables(mismatches)
        for user, hook in step.token_hooks.items():
            if (refreshed := self._client.refresh_token(user, hook)).code:
                refresh = ApiRequest(user, "refresh_token", hook or user)
                self._add_difference(refresh, refreshed, STRICTER, "a token", str(refreshed))

    def _compare_outcomes(
        self, step: RecordedStep, actual: RequestOutcome
    ) -> tuple[str, str, str] | None:
        expected = step.outcome
        if expected.code and actual.code:
            if self._is_same_error(step, actual):
                return None
            kind = DIFFERENT_RESULT
        elif expected.code:
            kind = MORE_PERMISSIVE
        elif actual.code:
            kind = STRICTER
        else:
            return self._compare_bodies(step, expected.body, actual.body)
        return kind, str(expected), str(actual)

    def _is_same_error(self, step: RecordedStep, actual: RequestOutcome) -> bool:
        expected, request = step.outcome, step.request
        assert expected.code and actual.code
        if request.action not in REST_ACTIONS:
            # Auth and Storage do not pass on other errors of the database.
            return STORAGE_STATUSES.get(expected.code, actual.code) == actual.code or (
                request.subject == "auth.users"
            )
        if expected.code == actual.code:
            return not expected.is_raised or self._matcher.match(expected.message, actual.message)
        if actual.code in step.other_codes:
            note = f"{request.action} {request.target}: {actual.code} precedes {expected.code}"
            if note not in self._report.notes:
                self._report.notes.append(note)
            return True
        return False

    def _compare_bodies(
        self, step: RecordedStep, expected: Any, actual: Any
    ) -> tuple[str, str, str] | None:
        request = step.request
        if not isinstance(expected, list) or not isinstance(actual, list):
            if self._matcher.match(expected, actual, is_unordered=True):
                return None
            kind = MORE_PERMISSIVE if expected in (False, None) and actual else DIFFERENT_RESULT
            return kind, encode_json(self._matcher.translate(expected)), encode_json(actual)
        # Only the arrays that a query aggregates have no specified order.
        is_unordered = bool(request.embed) or request.target not in self._recording.tables
        _, missing, extra = self._matcher.pair_rows(expected, actual, is_unordered)
        if missing or extra:
            shown = _count_rows(actual) - _count_rows(expected)
            kind = MORE_PERMISSIVE if shown > 0 else STRICTER if shown < 0 else DIFFERENT_RESULT
            if self._shows_other_rows(request, missing, extra):
                kind = MORE_PERMISSIVE
            return kind, *self._describe_rows(missing, extra)
        if column := request.order or step.ordered_by:
            left, right = ([row[column] for row in rows] for rows in (expected, actual))
            if not any(map(self._matcher.is_random, left)) and not self._matcher.match(left, right):
                return DIFFERENT_RESULT, f"order {encode_json(left)}", f"order {encode_json(right)}"
        return None

    def _shows_other_rows(self, request: ApiRequest, missing: list[Any], extra: list[Any]) -> bool:
        """Returns whether AeroDB returned a primary key that PostgreSQL did not."""
        key = self._recording.primary_keys.get(request.target)
        if request.action != "select" or not key:
            return False
        wanted = [self._matcher.translate([row.get(name) for name in key]) for row in missing]
        return any([row.get(name) for name in key] not in wanted for row in extra)

    def _compare_effects(
        self, step: RecordedStep, mismatches: list[TableMismatch]
    ) -> tuple[str, str, str] | None:
        if not mismatches:
            return None
        # A policy refuses an update or a delete by leaving the table unchanged.
        subject = next((m for m in mismatches if m.table == step.request.subject), None)
        mismatch = subject or mismatches[0]
        kind = DIFFERENT_RESULT
        if (
            mismatch.has_changed
            and mismatch.table not in step.tables
            and (subject or not step.tables)
        ):
            kind = MORE_PERMISSIVE
        elif subject and not subject.has_changed:
            kind = STRICTER
        expected, actual = self._describe_mismatch(mismatch)
        return kind, f"then {mismatch.table} has {expected}", f"then it has {actual}"

    def _describe_mismatch(self, mismatch: TableMismatch) -> tuple[str, str]:
        if mismatch.error:
            return "a readable table", str(mismatch.error)
        return self._describe_rows(mismatch.missing, mismatch.extra)

    def _describe_rows(self, missing: list[Any], extra: list[Any]) -> tuple[str, str]:
        """Shows only the differing columns if both sides have a similar row."""
        columns = None
        if missing and extra and all(isinstance(row, dict) for row in [missing[0], *extra]):

            def find_columns(row: dict[str, Any]) -> list[str]:
                return self._matcher.find_differing_keys(missing[0], row)

            extra = sorted(extra, key=lambda row: len(find_columns(row)))
            columns = find_columns(extra[0])
        translated = self._matcher.translate(missing)
        return describe_rows(translated, columns), describe_rows(extra, columns)

    def _add_difference(
        self, request: ApiRequest, outcome: RequestOutcome, kind: str, expected: str, actual: str
    ) -> None:
        action = "insert" if request.action == "upsert" and outcome.code else request.action
        signature = (
            kind,
            request.subject,
            action,
            outcome.code or "",
            re.sub(r"\W.*", "", expected),
        )
        if known := self._known.get(signature):
            known.repeats += 1
            return
        text = _describe_request(request)
        difference = Difference(kind, request.subject, request.caller, text, expected, actual)
        self._known[signature] = difference
        self._report.differences.append(difference)


def _count_rows(rows: list[Any]) -> int:
    """Counts rows together with their embedded rows."""
    embedded = [row.get("embedded") for row in rows if isinstance(row, dict)]
    return len(rows) + sum(len(e) if isinstance(e, list) else e is not None for e in embedded)


def _describe_request(request: ApiRequest) -> str:
    body = encode_json(request.body) if request.body else ""
    if request.action not in REST_ACTIONS:
        return f"{request.action} {request.target} {body}"
    method, path = build_rest_call(request)
    return f"{method} {unquote(path)}{' (returning)' if request.returns_rows else ''} {body}"
