"""Exercises a project on PostgreSQL, replays the requests on AeroDB and compares the outcomes."""

from .recording import Recording, recorder_digest
from .replay import replay_recording
from .report import Difference, Report
from .scenario import record_project

__all__ = [
    "Difference",
    "Recording",
    "Report",
    "record_project",
    "recorder_digest",
    "replay_recording",
]
