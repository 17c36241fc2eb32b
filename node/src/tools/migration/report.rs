//! The report printed before anything is written: what migrates unchanged, what changes, and what
//! cannot be migrated.

use aerodb_migration::{CollectionPlan, NoteKind, PlanNote, ProjectPlan};
use serde::Serialize;

use super::cluster::PlanConflict;
use super::verdict::MoveVerdict;
use crate::shared::output::{Align, TextTable};
use crate::shared::units;

/// The report of a plan.
#[derive(Serialize)]
pub(super) struct MoveReport<'a> {
    pub(super) plan: &'a ProjectPlan,
    /// Conflicts with existing data in the cluster.
    pub(super) conflicts: &'a [PlanConflict],
    /// Names of the functions that are deployed.
    pub(super) functions: Vec<&'a str>,
    /// `None` unless the source is PostgreSQL, because other apps need another client library.
    pub(super) verdict: Option<MoveVerdict>,
}

impl MoveReport<'_> {
    /// Renders the report as plain text.
    pub(super) fn text(&self) -> String {
        let plan = self.plan;
        let mut text = format!("{}\n\n", plan.origin);
        let mut table = TextTable::new([
            ("from", Align::Left),
            ("to", Align::Left),
            ("documents", Align::Right),
            ("indexes", Align::Right),
            ("policies", Align::Right),
            ("status", Align::Whole),
        ]);
        for collection in &plan.collections {
            table.row([
                collection.source.clone(),
                collection.name.clone(),
                collection.documents.map(units::count).unwrap_or_default(),
                collection.indexes.len().to_string(),
                collection.policies.len().to_string(),
                how_it_comes(collection),
            ]);
        }
        text.push_str(&table.to_string());
        match plan.users {
            Some(0) => {}
            Some(users) => text.push_str(&format!("\n\n{}", units::plural(users, "user"))),
            None => text.push_str("\n\nUsers (count unknown)"),
        }
        for bucket in &plan.buckets {
            let name = bucket.definition.get("id").and_then(|id| id.as_str()).unwrap_or_default();
            let files = bucket.files.map(|files| format!(": {}", units::plural(files, "file")));
            let bytes = bucket.bytes.map(|bytes| format!(", {}", units::bytes(bytes)));
            let (files, bytes) = (files.unwrap_or_default(), bytes.unwrap_or_default());
            text.push_str(&format!("\nBucket {name}{files}{bytes}"));
        }
        if !self.functions.is_empty() {
            text.push_str(&format!("\nFunctions: {}", self.functions.join(", ")));
        }
        for (kind, heading) in [
            (NoteKind::Differs, "Migrated with differences:"),
            (NoteKind::Missing, "Not migrated:"),
            (NoteKind::Unverified, "Could not be verified:"),
        ] {
            let lines: Vec<String> = self.notes(kind).collect();
            if !lines.is_empty() {
                text.push_str(&format!("\n\n{heading}\n{}", lines.join("\n")));
            }
        }
        if !self.conflicts.is_empty() {
            text.push_str("\n\nConflicts with existing data:");
            for PlanConflict { name, text: what, advice, .. } in self.conflicts {
                text.push_str(&format!("\n  {name}: {what}\n    do: {advice}"));
            }
        }
        if let Some(verdict) = &self.verdict {
            text.push_str(&format!("\n\n{}", verdict.text()));
        }
        text
    }

    fn notes(&self, kind: NoteKind) -> impl Iterator<Item = String> {
        let of_collections = self.plan.collections.iter().flat_map(|collection| {
            collection.notes.iter().map(move |note| (collection.name.as_str(), note))
        });
        let others = self.plan.notes.iter().map(|note| ("", note));
        of_collections
            .chain(others)
            .filter(move |(_, note)| note.kind == kind)
            .map(|(name, note)| line(name, note))
    }
}

fn how_it_comes(collection: &CollectionPlan) -> String {
    let count = |kind| collection.notes.iter().filter(|note| note.kind == kind).count() as u64;
    let differs = |number| format!("with {}", units::plural(number, "difference"));
    let missing = |number| format!("without {}", units::plural(number, "part"));
    match (count(NoteKind::Differs), count(NoteKind::Missing)) {
        (0, 0) => "unchanged".to_owned(),
        (some, 0) => differs(some),
        (0, some) => missing(some),
        (some, others) => format!("{}, {}", differs(some), missing(others)),
    }
}

fn line(collection: &str, note: &PlanNote) -> String {
    let subject = note.subject.to_string();
    let subject: Vec<&str> =
        [collection, &subject].into_iter().filter(|part| !part.is_empty()).collect();
    let mut line = format!("  {}: {}", subject.join(", "), note.text);
    if !note.place.is_empty() {
        line.push_str(&format!(" ({})", note.place));
    }
    if !note.advice.is_empty() {
        line.push_str(&format!("\n    do: {}", note.advice));
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_names_each_difference_with_its_place() {
        let note = |kind, subject: &str| PlanNote {
            kind,
            cause: aerodb_migration::NoteCause::Other,
            subject: subject.into(),
            place: "schema.sql:7".into(),
            text: "is not the same".into(),
            advice: "round it".into(),
        };
        let collection = CollectionPlan {
            name: "todos".into(),
            source: "public.todos".into(),
            documents: Some(12_000),
            notes: vec![note(NoteKind::Differs, "column price")],
            ..CollectionPlan::default()
        };
        let plan = ProjectPlan {
            origin: "PostgreSQL 15".into(),
            collections: vec![collection],
            notes: vec![note(NoteKind::Missing, "function f")],
            ..ProjectPlan::default()
        };
        let text =
            MoveReport { plan: &plan, conflicts: &[], functions: Vec::new(), verdict: None }.text();
        for expected in [
            "public.todos  todos     12,000",
            "with 1 difference",
            "  todos, column price: is not the same (schema.sql:7)\n    do: round it",
            "Not migrated:\n  function f: is not the same",
        ] {
            assert!(text.contains(expected), "{expected} in {text}");
        }
    }
}
