//! Whether an app that used PostgreSQL runs unchanged after its migration.

use aerodb_migration::{NoteCause, NoteKind, NoteSubject, PlanNote, ProjectPlan};
use serde::Serialize;

use super::cluster::PlanConflict;
use super::result::MoveResult;

/// The conclusion of a report.
#[derive(Debug, Serialize)]
pub(super) struct MoveVerdict {
    runs_unchanged: bool,
    /// The subjects of the report that need work.
    needs_work: Vec<String>,
}

fn needs_work(note: &PlanNote) -> bool {
    let is_harmless = match note.cause {
        NoteCause::Informational | NoteCause::RowSecurityOff | NoteCause::DerivedIds => true,
        // The source denies the same operations. Other denials are `Missing`.
        NoteCause::AccessDenied => note.kind == NoteKind::Differs,
        NoteCause::GeometryAsText
        | NoteCause::UnusedIndex
        | NoteCause::WeakerSignIn
        | NoteCause::Other => false,
    };
    // An index that is not unique cannot change a result.
    let is_plain_index = matches!(note.subject, NoteSubject::Index(_));
    note.kind != NoteKind::Unverified && !is_harmless && !is_plain_index
}

impl MoveVerdict {
    /// Judges a plan. `is_partial` means that options leave some collections out.
    pub(super) fn of_plan(
        plan: &ProjectPlan,
        conflicts: &[PlanConflict],
        is_partial: bool,
    ) -> Self {
        let mut verdict = Self { runs_unchanged: true, needs_work: Vec::new() };
        for collection in &plan.collections {
            for note in collection.notes.iter().filter(|note| needs_work(note)) {
                verdict.add(format!("{}, {}", collection.name, note.subject));
            }
        }
        for note in plan.notes.iter().filter(|note| needs_work(note)) {
            verdict.add(note.subject.to_string());
        }
        for conflict in conflicts {
            verdict.add(format!("{}, conflict with existing data", conflict.name));
        }
        if is_partial {
            verdict.add("the parts that --only or --without excludes".to_owned());
        }
        verdict
    }

    /// Adds what failed while the plan was carried out.
    pub(super) fn add_result(&mut self, result: &MoveResult, is_complete: bool) {
        for refused in &result.refused {
            self.add(refused.place.clone());
        }
        if !is_complete {
            self.add("the incomplete migration".to_owned());
        }
    }

    fn add(&mut self, subject: String) {
        self.runs_unchanged = false;
        if !self.needs_work.contains(&subject) {
            self.needs_work.push(subject);
        }
    }

    /// Renders the verdict as plain text.
    pub(super) fn text(&self) -> String {
        if self.runs_unchanged {
            return "Verdict: the app runs unchanged.".to_owned();
        }
        format!("Verdict: the following needs work:\n  {}", self.needs_work.join("\n  "))
    }
}
