//! What the files of a dump hold together.

use std::collections::BTreeSet;

use aerodb_ddl::FullName;
use aerodb_ddl::describe_custom_settings;

use crate::postgres::SqlStatement;
use crate::postgres::rows::{RowPart, TableRows};
use crate::{NoteCause, NoteKind, PlanNote, SourceError};

/// The definitions and rows of one database.
#[derive(Debug, Default)]
pub(crate) struct DumpContent {
    /// All statements but those that are rows.
    pub(crate) statements: Vec<SqlStatement>,
    /// Where the rows are.
    pub(crate) rows: TableRows,
    /// Tables with rows whose schema no statement names: it is the first one of `search_path`.
    pub(crate) assumed: BTreeSet<FullName>,
    /// The version of the server, such as `15.8`.
    pub(crate) server_version: Option<String>,
    /// When it was dumped, if the file says so.
    pub(crate) dumped_at: Option<String>,
    /// The statements define tables with all grants: people did not write them.
    pub(crate) has_all_grants: bool,
    /// The database has large objects, which are not migrated.
    pub(crate) has_large_objects: bool,
    /// Files whose format does not show whether they are complete.
    pub(crate) without_end_marker: BTreeSet<String>,
    /// Files whose rows no checksum covers.
    pub(crate) without_checksum: BTreeSet<String>,
    /// What is not as it was in the database, or cannot be read.
    pub(crate) notes: Vec<PlanNote>,
}

impl DumpContent {
    /// Adds what another file has.
    pub(crate) fn add(&mut self, other: Self) {
        self.statements.extend(other.statements);
        let has_rows = |parts: &[RowPart]| parts.iter().any(|part| part.count != Some(0));
        let mut tables: Vec<_> = other.rows.into_iter().collect();
        tables.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        for (table, parts) in tables {
            let subject = format!("table {}.{}", table.schema, table.name);
            // Jobs are identified by their names, so it does not matter how many files have them.
            let is_jobs = table.schema == "cron" && table.name == "job";
            let known = self.rows.entry(table).or_default();
            if has_rows(known) && has_rows(&parts) && !is_jobs {
                let place = parts.first().map(|part| format!("{}{}", part.place, part.first));
                self.notes.push(PlanNote {
                    kind: NoteKind::Differs,
                    cause: NoteCause::Other,
                    subject: subject.into(),
                    place: place.unwrap_or_default(),
                    text:
                        "another file also contains rows for this table; rows from both files are \
                         migrated"
                            .to_owned(),
                    advice: "specify only one of the files if they were dumped at different times"
                        .to_owned(),
                });
            }
            known.extend(parts);
        }
        self.server_version = self.server_version.take().or(other.server_version);
        self.dumped_at = self.dumped_at.take().or(other.dumped_at);
        self.assumed.extend(other.assumed);
        self.has_all_grants |= other.has_all_grants;
        self.has_large_objects |= other.has_large_objects;
        self.without_end_marker.extend(other.without_end_marker);
        self.without_checksum.extend(other.without_checksum);
        self.notes.extend(other.notes);
    }

    /// Reports large objects, and the files that cannot be verified.
    pub(crate) fn describe_limits(&self) -> Vec<PlanNote> {
        let mut notes = Vec::new();
        if self.has_large_objects {
            let text = "large objects are not migrated; columns keep only their OIDs";
            let note = PlanNote::new(NoteKind::Missing, "large objects", text);
            notes.push(note.advise("export them with `lo_export`, and upload them to a bucket"));
        }
        for (files, text, advice) in [
            (
                &self.without_end_marker,
                "no end marker, so a file that was cut between two statements cannot be detected",
                "compare the tables, policies and row counts in this report with the source",
            ),
            (&self.without_checksum, "no checksum, so modified bytes cannot be detected", ""),
        ] {
            let subject = match (files.first(), files.len()) {
                (None, _) => continue,
                (Some(first), 1) => first.clone(),
                (Some(first), count) => format!("{first} and {} more", count - 1),
            };
            notes.push(PlanNote::new(NoteKind::Unverified, subject, text).advise(advice));
        }
        notes
    }

    /// Whether a table is defined or has rows.
    pub(crate) fn has_tables(&self) -> bool {
        !self.rows.is_empty() || self.defines_tables()
    }

    /// Whether a statement creates a table.
    pub(crate) fn defines_tables(&self) -> bool {
        let creates_table = |statement: &SqlStatement| {
            let mut words = statement.text.split_whitespace().map(str::to_ascii_lowercase);
            words.next().is_some_and(|word| word == "create")
                && words.take(2).any(|word| word == "table")
        };
        self.statements.iter().any(creates_table)
    }
}

/// The database that a project consists of, of those that a script has. `pg_dumpall` writes all of
/// a server, and those of Supabase have the project in `postgres`.
pub(crate) fn choose_database(
    databases: Vec<(Option<String>, DumpContent)>,
) -> Result<DumpContent, SourceError> {
    let has_tables = databases.iter().filter(|(_, content)| content.has_tables()).count();
    if has_tables == 0 {
        let mut all = DumpContent::default();
        databases.into_iter().for_each(|(_, content)| all.add(content));
        return Ok(all);
    }
    let users = FullName::new("auth", "users");
    let (mut found, without_tables): (Vec<_>, Vec<_>) =
        databases.into_iter().partition(|(_, content)| content.has_tables());
    if has_tables > 1 {
        let is_project = |(name, content): &(Option<String>, DumpContent)| {
            name.as_deref() == Some("postgres") && content.rows.contains_key(&users)
        };
        if !found.iter().any(is_project) {
            let names: Vec<_> =
                found.iter().map(|(name, _)| name.as_deref().unwrap_or("the first")).collect();
            let problem = format!("the file contains multiple databases: {}", names.join(", "));
            return Err(SourceError::new(problem)
                .advise("dump only the database to migrate with `pg_dump NAME`"));
        }
        let (project, others): (Vec<_>, Vec<_>) = found.into_iter().partition(is_project);
        found = project;
        for (name, _) in others {
            let subject = format!("database {}", name.unwrap_or_default());
            let note = PlanNote::new(NoteKind::Missing, subject, "only `postgres` is migrated");
            found[0].1.notes.push(note.advise("dump it separately with `pg_dump NAME`"));
        }
    }
    let (chosen, mut project) = found.swap_remove(0);
    // The settings of roles precede the first `\connect`, and another `\connect` follows those of
    // a database.
    let preamble = without_tables.into_iter().filter(|(name, _)| name.is_none() || *name == chosen);
    let statements: Vec<_> = preamble.flat_map(|(_, content)| content.statements).collect();
    project.notes.extend(describe_custom_settings(&statements));
    Ok(project)
}
