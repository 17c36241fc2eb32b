//! The text of a dump, chunk by chunk.

use std::collections::VecDeque;
use std::sync::Arc;

use aerodb_api_http::error::Problem;
use aerodb_api_http::error::convert::refusal_problem;
use aerodb_ddl::{DumpedSequence, plan_dump, render_attempt};
use aerodb_engine::StateView;
use aerodb_engine::credential::Principal;
use aerodb_engine::decide::read_last_id;
use aerodb_engine::sql::{SqlReadContext, quote_string};
use aerodb_engine::view::ListQuery;
use aerodb_proto::RunSql;

use super::copy_text::CopyText;
use super::omissions::{NativeDefinitions, describe_findings};
use super::rows::{KeySequence, RowFindings, RowSource};
use crate::base::errors::convert_error;
use crate::catalog::stored::read_catalog;

/// The documents of one chunk.
const PAGE_DOCUMENTS_MAX: usize = 2_000;
const PAGE_BYTES_MAX: usize = 1 << 20;
/// The omissions that a dump lists, and the characters of each.
const OMISSIONS_MAX: usize = 1_000;
const OMISSION_CHARS_MAX: usize = 240;

/// Without `ON_ERROR_STOP`, `psql` would run the rows of a failed `COPY` as commands.
const HEADER: &str = "\\set ON_ERROR_STOP on
set client_encoding = 'UTF8';
set standard_conforming_strings = on;
begin;
set local search_path = public, extensions;
set local timezone = 'UTC';
set local statement_timeout = 0;
set local check_function_bodies = off;
set local client_min_messages = warning;

";
/// Each returns statements. The history lets the Supabase CLI continue with the same files.
const HISTORY_QUERY: &str = "select format('insert into supabase_migrations.schema_migrations \
    (version, name) values (%L, %L) on conflict do nothing', version, name) \
    from supabase_migrations.schema_migrations order by version";
const CRON_QUERY: &str = "select format(case when active then 'select %s' \
    else 'select cron.alter_job(%s, active := false)' end, \
    format('cron.schedule(%s%L, %L)', quote_literal(jobname) || ', ', schedule, command)) \
    from cron.job order by jobid";

enum DumpPart {
    Text(String),
    /// The rows after a cursor, or from the start.
    Rows(RowSource, Option<String>),
    /// The users that the rows of `auth.users` have left out, if there are any.
    OtherUsers,
    Trailer,
}

pub(super) struct DumpScript {
    view: Arc<StateView>,
    parts: VecDeque<DumpPart>,
    omissions: Vec<String>,
    findings: RowFindings,
}

impl DumpScript {
    pub(super) fn plan(view: Arc<StateView>, has_rows: bool, now_ms: u64) -> Result<Self, Problem> {
        let catalog = read_catalog(&view);
        let native = NativeDefinitions::find(&view, &catalog)?;
        let plan = plan_dump(&catalog, &native.restrictions).map_err(|it| convert_error(&it))?;
        let title = format!("-- AeroDB dump of revision {}. Load it with psql.", view.revision());
        let mut parts = vec![DumpPart::Text(format!("{title}\n{HEADER}{}", plan.before_rows))];
        let mut after = format!("\n{}", plan.after_rows);
        let mut statements = run_generator(&view, HISTORY_QUERY, now_ms)?;
        let jobs = run_generator(&view, CRON_QUERY, now_ms)?;
        let extension = "create extension if not exists pg_cron";
        statements.extend(jobs.first().map(|_| render_attempt("extension pg_cron", extension)));
        statements.extend(jobs.iter().map(|job| render_attempt("a cron job", job)));
        let mut findings = RowFindings::default();
        if has_rows {
            let mut sources = RowSource::of_services(&view);
            for table in &plan.tables {
                sources.push(RowSource::of_table(&view, table)?);
            }
            parts.extend(sources.into_iter().map(|source| DumpPart::Rows(source, None)));
            parts.push(DumpPart::OtherUsers);
            for sequence in &plan.sequences {
                let Some(last_value) = read_sequence_value(&view, sequence)? else { continue };
                statements.push(render_sequence_value(sequence, last_value));
                if let Some(collection) = &sequence.counter {
                    let expression = sequence.expression.clone();
                    let tracked = KeySequence { expression, last_value, highest_key: i64::MIN };
                    findings.key_sequences.insert(collection.clone(), tracked);
                }
            }
        }
        after.extend(statements.iter().flat_map(|statement| [statement.as_str(), ";\n"]));
        parts.extend([DumpPart::Text(after), DumpPart::Trailer]);
        let omissions = [plan.omissions, native.omissions].concat();
        Ok(Self { view, parts: parts.into(), omissions, findings })
    }

    /// `None` after the last one.
    pub(super) fn next_chunk(&mut self) -> Result<Option<String>, Problem> {
        Ok(Some(match self.parts.pop_front() {
            None => return Ok(None),
            Some(DumpPart::Text(text)) => text,
            Some(DumpPart::Rows(source, cursor)) => self.read_page(source, cursor)?,
            Some(DumpPart::OtherUsers) => {
                let source = RowSource::of_other_users(&self.view);
                match source.filter(|_| self.findings.other_users > 0) {
                    Some(source) => self.read_page(source, None)?,
                    None => return self.next_chunk(),
                }
            }
            Some(DumpPart::Trailer) => self.render_trailer(),
        }))
    }

    fn read_page(&mut self, source: RowSource, cursor: Option<String>) -> Result<String, Problem> {
        let mut page = CopyText::default();
        page.text.extend(cursor.is_none().then_some(source.statement.as_str()));
        let query =
            ListQuery { cursor, bytes_max: PAGE_BYTES_MAX, ..ListQuery::of(PAGE_DOCUMENTS_MAX) };
        let documents = self.view.list(&source.collection, &query, &|| false)?;
        for body in &documents.items {
            source.write(&self.view, body, &mut self.findings, &mut page)?;
        }
        self.findings.replaced_nuls += page.replaced_nuls;
        match documents.next_cursor {
            Some(cursor) => self.parts.push_front(DumpPart::Rows(source, Some(cursor))),
            None => page.text.push_str("\\.\n"),
        }
        Ok(page.text)
    }

    /// `aerodb db dump` reads the lines after `commit`.
    fn render_trailer(&mut self) -> String {
        let findings = describe_findings(&self.findings);
        let mut omissions: Vec<_> = findings.chain(std::mem::take(&mut self.omissions)).collect();
        if omissions.len() > OMISSIONS_MAX {
            let count = omissions.split_off(OMISSIONS_MAX).len();
            omissions.push(format!("{count} more"));
        }
        let mut text = "commit;\n".to_owned();
        for omission in omissions {
            // A line break in a name would end the comment.
            let shown = omission.chars().map(|it| if it.is_control() { ' ' } else { it });
            text.push_str("-- Omitted: ");
            text.extend(shown.take(OMISSION_CHARS_MAX).chain(['\n']));
        }
        text + "-- End of the dump.\n"
    }
}

/// Runs a query whose rows are statements.
fn run_generator(view: &StateView, query: &str, now_ms: u64) -> Result<Vec<String>, Problem> {
    let who = &Principal::Service;
    let seed = rand::random();
    let context = SqlReadContext { who, now_ms, seed, is_cancelled: &|| false };
    let run = RunSql { statements: vec![query.to_owned()], ..Default::default() };
    let outcome = view.run_sql(&run, &context)?.result;
    let results = outcome.map_err(|refusal| refusal_problem(refusal, view.revision()))?.results;
    let json = results.first().map_or(&b"[]"[..], |set| &set.json);
    let rows: Vec<[String; 1]> = serde_json::from_slice(json).map_err(Problem::internal)?;
    Ok(rows.into_iter().flatten().collect())
}

/// `None` if the sequence was never used.
fn read_sequence_value(
    view: &StateView,
    sequence: &DumpedSequence,
) -> Result<Option<i64>, Problem> {
    Ok(match sequence.counter.as_ref().and_then(|name| view.collection(name)) {
        Some(collection) => Some(read_last_id(view, collection.id)?.cast_signed()),
        None => view.sql_sequence_value(&sequence.stored_name)?,
    })
}

fn render_sequence_value(sequence: &DumpedSequence, last: i64) -> String {
    // `setval` with `is_called = false` stores the value before the next one.
    let is_called = last >= *sequence.range.start();
    let value = if is_called { last } else { last.saturating_add(sequence.increment) };
    // Version 0.2.0 accepted values outside the range.
    let value = value.max(*sequence.range.start()).min(*sequence.range.end());
    let call = format!("setval({}, {value}, {is_called})", sequence.expression);
    format!("do {}", quote_string(&format!("begin perform {call}; end")))
}
