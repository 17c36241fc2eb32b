//! `POST /admin/sql/restore`: adds the SQL definitions of tables in a backup to the cluster.

use std::collections::BTreeSet;

use aerodb_ddl::{DefinitionPlan, SqlFile, StoredCatalog, plan_files};
use aerodb_engine::StateView;
use aerodb_engine::sql::interpreter::split_script;
use aerodb_raft::ReadConsistency;
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::json;
use utoipa::ToSchema;

use super::changes;
use super::errors::convert_error;
use super::redaction::contains_word;
use super::stored::{self, DEFINITIONS_FILE, SqlScripts};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body::JsonBody;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized};

/// The size of a request.
const BODY_BYTES_MAX: usize = 4 << 20;
/// The keywords that precede the name of what a statement defines or grants access to.
const OBJECT_TYPES: [&str; 7] =
    ["function", "type", "domain", "sequence", "schema", "view", "table"];

/// SQL definitions from a backup.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SqlBackupScripts {
    /// The statements that define each table and its triggers, by collection.
    #[schema(value_type = Object)]
    tables: SqlScripts,
    /// The statements that define the backup's functions, types and sequences.
    definitions: String,
}

/// The result of restoring SQL definitions.
#[derive(Serialize, ToSchema)]
pub(crate) struct RestoredSqlDefinitions {
    /// The revision from which the definitions are in effect.
    revision: u64,
}

impl SqlBackupScripts {
    /// The definitions of `collections` in the backup `view`, or `None` if they have none.
    pub fn read(view: &StateView, collections: &[&str]) -> Option<Self> {
        let mut tables = stored::render_scripts(&stored::read_catalog(view));
        let definitions = tables.remove(DEFINITIONS_FILE).unwrap_or_default();
        tables.retain(|name, _| collections.contains(&name.as_str()));
        (!tables.is_empty()).then_some(Self { tables, definitions })
    }

    /// Whether the tables use the function, type or sequence `name`, directly or indirectly.
    pub fn uses(&self, name: &str) -> bool {
        let mut scripts = self.tables.values().map(String::as_str);
        scripts.any(|script| contains_word(script, name))
            || self.select_definitions(&BTreeSet::new()).iter().any(|it| contains_word(it, name))
    }

    /// The statements about the objects that the tables use, except for those that are `present`.
    fn select_definitions(&self, present: &BTreeSet<String>) -> Vec<&str> {
        let statements = list_subjects(&self.definitions);
        let mut needed = BTreeSet::new();
        let mut unread: Vec<&str> = self.tables.values().map(String::as_str).collect();
        while let Some(text) = unread.pop() {
            let words: BTreeSet<String> = split_words(text).collect();
            for (subject, _) in &statements {
                if words.contains(subject) && !present.contains(subject) && needed.insert(subject) {
                    let about = statements.iter().filter(|(other, _)| other == subject);
                    unread.extend(about.map(|(_, statement)| *statement));
                }
            }
        }
        let selected = statements.iter().filter(|(subject, _)| needed.contains(subject));
        selected.map(|(_, statement)| *statement).collect()
    }

    fn plan(&self, catalog: &StoredCatalog) -> Result<DefinitionPlan, Problem> {
        let mut scripts = stored::render_scripts(catalog);
        let mut missing = self.clone();
        missing.tables.retain(|name, _| !scripts.contains_key(name));
        let definitions = scripts.entry(DEFINITIONS_FILE.to_owned()).or_default();
        let present = list_subjects(definitions).into_iter().map(|(name, _)| name).collect();
        for statement in missing.select_definitions(&present) {
            definitions.push_str(&format!("\n{statement};\n"));
        }
        scripts.extend(missing.tables);
        let files: Vec<_> =
            scripts.iter().map(|(name, content)| SqlFile { name, content }).collect();
        plan_files(catalog, &files).map_err(|failure| {
            let file = failure.file.map(|file| format!("{file}: ")).unwrap_or_default();
            convert_error(&failure.error).prefixed(&file)
        })
    }
}

/// The statements of `script` that are about a function, type, sequence or schema, with its name.
fn list_subjects(script: &str) -> Vec<(String, &str)> {
    let find_subject = |statement: &str| {
        let lower = statement.to_lowercase().replace('"', "");
        let is_separator = |c: char| c.is_whitespace() || c == '(';
        let words: Vec<&str> = lower.split(is_separator).filter(|word| !word.is_empty()).collect();
        if matches!(words[..], [_, "trigger" | "policy" | "default", ..] | [_, _, _, "trigger", ..])
        {
            return None;
        }
        let rest = words.iter().skip_while(|word| !OBJECT_TYPES.contains(word)).skip(1);
        let name = rest.copied().find(|word| !["if", "not", "exists"].contains(word))?;
        // The privileges on `public` concern the whole cluster.
        name.rsplit('.').next().filter(|name| *name != "public").map(str::to_owned)
    };
    let statements = split_script(script).unwrap_or_default().into_iter();
    statements.filter_map(|statement| Some((find_subject(statement)?, statement))).collect()
}

fn split_words(text: &str) -> impl Iterator<Item = String> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').map(str::to_lowercase)
}

/// Restores the SQL definitions of tables from a backup.
///
/// Creates the tables and triggers, together with the functions, types and sequences that they use,
/// in one atomic change. Definitions that the cluster already has are not changed. `aerodb backup
/// restore --into` calls this route.
#[utoipa::path(
    post, path = "/admin/sql/restore", tag = "backups", operation_id = "restoreSqlDefinitions",
    request_body = SqlBackupScripts,
    responses((status = 200, body = RestoredSqlDefinitions), ProblemResponses)
)]
pub(in crate::routes::admin) async fn restore(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
    JsonBody(scripts): JsonBody<SqlBackupScripts, BODY_BYTES_MAX>,
) -> Result<Response, Problem> {
    stored::check_feature_level(&state.read(&caller, ReadConsistency::Linearizable).await?.0)?;
    let entry = ("sql_restored", json!({ "tables": scripts.tables.keys().collect::<Vec<_>>() }));
    let plan = move |catalog: &StoredCatalog| scripts.plan(catalog);
    let revision = changes::apply(&state, &caller, plan, entry).await?.revision;
    let response = serialized(StatusCode::OK, &RestoredSqlDefinitions { revision })?;
    Ok(ReadRevision::revision(revision).add_to(response))
}
