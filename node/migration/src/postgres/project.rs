//! A project in PostgreSQL, read from a dump or a database.

use std::io::Read;
use std::path::PathBuf;

use aerodb_ddl::{
    AccessOptions, AdoptionPlan, FullName, SourceDatabase, SourceKind, SourceTable, plan_adoption,
    read_source,
};

use crate::postgres::accounts::{AccountReader, count_users, describe_sign_in};
use crate::postgres::connection::read_database;
use crate::postgres::documents::{DocumentWriter, changed_values, describe_unchecked_values};
use crate::postgres::dump::DumpContent;
use crate::postgres::fallback::plan_fallback;
use crate::postgres::files::{bucket_plans, read_files};
use crate::postgres::jobs::add_jobs;
use crate::postgres::partitions::join_partitions;
use crate::postgres::rows::{RowPart, RowSource, TableRows};
use crate::postgres::sources::read_paths;
use crate::postgres::table_reader::TableReader;
use crate::storable::ConversionLog;
use crate::{
    NoteCause, NoteKind, PlanNote, ProjectPlan, RecordStream, SourceDocument, SourceError,
    SourceFile, SourceProject, SourceUser,
};

/// Schemas whose rows are users and files, or belong to services of Supabase.
const SERVICE_SCHEMAS: [&str; 12] = [
    "auth",
    "storage",
    "realtime",
    "_realtime",
    "vault",
    "cron",
    "net",
    "pgsodium",
    "extensions",
    "supabase_functions",
    "supabase_migrations",
    "_analytics",
];

/// A project in PostgreSQL.
pub struct PostgresProject {
    origin: String,
    source: SourceDatabase,
    rows: TableRows,
    /// What reading has shown before there was a plan.
    notes: Vec<PlanNote>,
    /// Made when it is first asked for.
    plan: Option<ProjectPlan>,
}

/// Opens what `pg_dump`, `pg_dumpall` or `supabase db dump` has written: files or folders that
/// belong together, in any order. They are read once from beginning to end, so a dump that is
/// not complete is an error here.
pub fn open_dump(paths: &[PathBuf]) -> Result<PostgresProject, SourceError> {
    open_dump_with(paths, &AccessOptions::default())
}

/// Like [`open_dump`], for a project or cluster whose settings affect access.
pub fn open_dump_with(
    paths: &[PathBuf],
    options: &AccessOptions,
) -> Result<PostgresProject, SourceError> {
    let content = read_paths(paths)?;
    let version = content.server_version.as_deref().unwrap_or_default();
    let mut origin = format!("PostgreSQL {version}").trim_end().to_owned();
    match &content.dumped_at {
        Some(time) => origin.push_str(&format!(", dump of {time}")),
        None => origin.push_str(", dump"),
    }
    let kind = if content.has_all_grants { SourceKind::Dump } else { SourceKind::Files };
    PostgresProject::new(origin, content, kind, options)
}

/// Connects to a database. Everything is read as it is at this moment.
pub fn open_database(url: &str, options: &AccessOptions) -> Result<PostgresProject, SourceError> {
    let content = read_database(url)?;
    let version = content.server_version.as_deref().unwrap_or_default();
    PostgresProject::new(format!("PostgreSQL {version}"), content, SourceKind::Database, options)
}

impl PostgresProject {
    fn new(
        origin: String,
        mut content: DumpContent,
        kind: SourceKind,
        options: &AccessOptions,
    ) -> Result<Self, SourceError> {
        let statements = std::mem::take(&mut content.statements);
        let mut source = read_source(statements, kind, options).map_err(SourceError::new)?;
        for FullName { schema: assumed, name } in &content.assumed {
            // Definitions without a schema are taken for those of `public`.
            let is_in = |schema_name: &str| {
                source.tables.iter().any(|it| it.key.schema == schema_name && it.key.name == *name)
            };
            if !is_in(assumed)
                && is_in("public")
                && let Some(parts) = content.rows.remove(&FullName::new(assumed, name))
            {
                content.rows.entry(FullName::new("public", name)).or_default().extend(parts);
            }
        }
        join_partitions(&mut source, &mut content.rows);
        let mut undefined: Vec<_> = content
            .rows
            .iter()
            .filter(|(FullName { schema: table_schema, name }, parts)| {
                let is_it = |table: &SourceTable| {
                    table.key.schema == *table_schema && table.key.name == *name
                };
                !SERVICE_SCHEMAS.contains(&&table_schema[..])
                    && !source.tables.iter().any(is_it)
                    && parts.iter().any(|part| part.count != Some(0))
            })
            .collect();
        undefined.sort_unstable_by_key(|(table, _)| *table);
        let mut notes = content.describe_limits();
        notes.extend(content.notes);
        for (FullName { schema: table_schema, name }, parts) in undefined {
            let place = parts.first().map(|part| format!("{}{}", part.place, part.first));
            let place = place.unwrap_or_default();
            let advice = "also specify a schema dump, created with `supabase db dump -f schema.sql` or \
                 `pg_dump --schema-only`";
            let text = format!("{table_schema}.{name} has rows, but no file defines the table");
            // Other schemas may belong to extensions, which are dumped without definitions.
            if table_schema == "public" {
                return Err(SourceError::new(text).at(place).advise(advice));
            }
            notes.push(PlanNote {
                kind: NoteKind::Missing,
                cause: NoteCause::Other,
                subject: format!("table {table_schema}.{name}").into(),
                place,
                text,
                advice: advice.to_owned(),
            });
        }
        notes.append(&mut source.notes);
        Ok(Self { origin, source, rows: content.rows, notes, plan: None })
    }

    fn parts(&self, schema: &str, table: &str) -> &[RowPart] {
        let parts = self.rows.get(&FullName::new(schema, table));
        parts.map(Vec::as_slice).unwrap_or_default()
    }

    /// The table that a collection of the plan is made of.
    fn table_of(&self, source: &str) -> Option<&SourceTable> {
        self.source.tables.iter().find(|table| {
            let name = source.strip_prefix(&table.key.schema[..]);
            name.and_then(|name| name.strip_prefix('.')) == Some(&table.key.name[..])
        })
    }

    /// Reads a table of Supabase's services by the names of its columns.
    fn table(&self, schema: &str, table: &str) -> TableReader<'_> {
        let is_it = |it: &&SourceTable| it.key.schema == schema && it.key.name == table;
        let defined = self.source.tables.iter().find(is_it);
        let columns = defined.map(|table| table.columns.iter().map(|it| it.name.clone()).collect());
        TableReader::new(self.parts(schema, table), columns.unwrap_or_default())
    }

    /// Notes about what the app may need of Supabase's services, and the source does not provide.
    fn describe_services(&self, plan: &ProjectPlan) -> Vec<PlanNote> {
        let mut notes = Vec::new();
        let has_storage = self.source.tables.iter().any(|table| table.key.schema == "storage");
        if self.source.settings.has_all_grants && !has_storage && !plan.buckets.is_empty() {
            let text = "the dump has buckets, but not the policies of their files";
            let note = PlanNote::new(NoteKind::Missing, "storage policies", text);
            notes.push(note.advise("add the output of `supabase db dump -s auth,storage`"));
        }
        if self.parts("vault", "secrets").iter().any(|part| part.count.is_some_and(|it| it > 0)) {
            let text = "they are encrypted with a key that stays in the source";
            notes.push(PlanNote::new(NoteKind::Missing, "Vault secrets", text));
        }
        notes
    }

    fn make_plan(&mut self) -> Result<ProjectPlan, SourceError> {
        let mut user_notes = Vec::new();
        let (users, roles) = count_users(self.table("auth", "users"), &mut user_notes)?;
        let (identities, factors) =
            (self.table("auth", "identities"), self.table("auth", "mfa_factors"));
        user_notes.extend(describe_sign_in(identities, factors));
        self.source.settings.user_roles = roles;
        let mut plan =
            ProjectPlan { origin: self.origin.clone(), ..plan_fallback(&self.source).plan };
        plan.notes.extend(self.notes.iter().cloned());
        for collection in &mut plan.collections {
            let Some(table) = self.table_of(&collection.source) else { continue };
            let parts = self.parts(&table.key.schema, &table.key.name);
            collection.documents = parts.iter().map(RowPart::count_rows).sum();
            collection.notes.extend(changed_values(table, parts));
        }
        let buckets = bucket_plans(
            self.table("storage", "buckets"),
            self.table("storage", "objects"),
            &mut plan.notes,
        )?;
        plan.buckets = buckets;
        plan.users = users;
        plan.notes.extend(user_notes);
        Ok(plan)
    }
}

impl SourceProject for PostgresProject {
    fn plan(&mut self) -> Result<ProjectPlan, SourceError> {
        if let Some(plan) = &self.plan {
            return Ok(plan.clone());
        }
        let plan = self.make_plan()?;
        self.plan = Some(plan.clone());
        Ok(plan)
    }

    fn plan_sql(&mut self, absent: &[String]) -> Option<Result<AdoptionPlan, String>> {
        let base = self.plan().map_err(|error| error.problem);
        let mut adoption = base.and_then(|base| {
            plan_adoption(&self.source, &plan_fallback(&self.source), &base, absent)
        });
        if let Ok(adoption) = &mut adoption {
            add_jobs(self.table("cron", "job"), adoption);
            let notes = self.describe_services(&adoption.plan);
            adoption.plan.notes.extend(notes);
        }
        // Only this plan can have the verdict that the app runs unchanged.
        for collection in adoption.iter_mut().flat_map(|it| &mut it.plan.collections) {
            let Some(table) = self.table_of(&collection.source) else { continue };
            let mut parts = self.parts(&table.key.schema, &table.key.name).iter();
            if parts.any(|part| matches!(part.source, RowSource::Query { .. })) {
                collection.notes.extend(describe_unchecked_values(table));
            }
        }
        Some(adoption)
    }

    fn list_applied_migrations(&mut self) -> Result<Vec<(String, String)>, SourceError> {
        let mut rows = self.table("supabase_migrations", "schema_migrations");
        let versions = std::iter::from_fn(|| {
            rows.next_named(|row| {
                Ok(row.text("version").map(|it| (it, row.text("name").unwrap_or_default())))
            })
        });
        versions.filter_map(Result::transpose).collect()
    }

    fn documents(
        &mut self,
        collection: &str,
    ) -> Result<RecordStream<'_, SourceDocument>, SourceError> {
        let plan = self.plan()?;
        let planned = plan.collections.iter().find(|planned| planned.name == collection);
        let source = planned.map(|planned| planned.source.as_str()).unwrap_or_default();
        let table = self
            .table_of(source)
            .ok_or_else(|| SourceError::new(format!("no table maps to collection {collection}")))?;
        let parts = self.parts(&table.key.schema, &table.key.name);
        // Without this, each table of a lost database would look like one with a bad row.
        for part in parts {
            if let RowSource::Query { connection, .. } = &part.source {
                connection.check()?;
            }
        }
        let mut writer = DocumentWriter::new(table);
        let mut reader = TableReader::new(parts, Vec::new());
        Ok(Box::new(std::iter::from_fn(move || {
            reader.next_with(|part, row, number, is_first| {
                if is_first {
                    writer.begin_part(part);
                }
                // The plan tells what is different.
                writer.write(part, row, number, &mut ConversionLog::default())
            })
        })))
    }

    fn users(&mut self) -> Result<RecordStream<'_, SourceUser>, SourceError> {
        let identities = self.table("auth", "identities");
        let users = self.table("auth", "users");
        let source = &self.source;
        Ok(Box::new(AccountReader::new(users, identities)?.map(move |user| {
            let user = user?;
            let role = user.role.as_deref().and_then(|role| source.find_substitute_role(role));
            Ok(SourceUser { role: role.map(str::to_owned).or(user.role), ..user })
        })))
    }

    fn files(&mut self) -> Result<RecordStream<'_, SourceFile>, SourceError> {
        Ok(read_files(self.table("storage", "objects")))
    }

    fn open_file(
        &mut self,
        _file: &SourceFile,
    ) -> Result<Option<Box<dyn Read + Send>>, SourceError> {
        Ok(None)
    }
}
