//! Stored queries as files of a project.

use aerodb_engine::StateView;
use aerodb_engine::prepare::{SystemWrite, check_collection_name};
use aerodb_engine::view::ListQuery;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::admin::{NewStoredQuery, QUERIES_MAX, TRANSACTION, check_parameters};
use super::{QUERIES, StoredQuery};
use crate::rows::check_columns;
use aerodb_api_core::access::TypedCollection;
use aerodb_api_core::postgrest_query::TableSchema;
use aerodb_api_core::project::{
    FileSchema, PlannedFile, ProjectFiles, ProjectPart, ProjectSecrets, PushContext, read_file,
};
use aerodb_api_core::sql::check_rpc_name;
use aerodb_api_http::error::Problem;

/// The files of this service.
pub struct QueriesProject;

const KIND: &str = "queries";

/// A stored query with its name.
#[derive(Deserialize)]
struct NamedQuery {
    id: String,
    #[serde(flatten)]
    stored: StoredQuery,
}

impl ProjectPart for QueriesProject {
    fn has_file(&self, kind: &str, _: &str) -> bool {
        kind == KIND
    }

    fn describe_files(&self) -> Vec<FileSchema> {
        vec![FileSchema::of::<NewStoredQuery>(KIND)]
    }

    fn files(&self, view: &StateView) -> Result<ProjectFiles, Problem> {
        let queries: Vec<NamedQuery> = QUERIES.list(view, &ListQuery::of(QUERIES_MAX))?;
        let named = |query: &NamedQuery| (format!("{KIND}/{}", query.id), file(&query.stored));
        Ok(queries.iter().map(named).collect())
    }

    fn plan(
        &self,
        context: &PushContext,
        (_, name): (&str, &str),
        wanted: Value,
        _: &mut ProjectSecrets,
    ) -> Result<PlannedFile, Problem> {
        check_collection_name(name)?;
        check_rpc_name(context.view.sql_schema(), name)?;
        let NewStoredQuery { query, defaults } = read_file(wanted)?;
        let stored = StoredQuery { query, defaults: defaults.into_iter().collect() };
        if name == TRANSACTION || context.collections.contains_key(name) {
            return Err(Problem::parameter(
                "",
                "the name is reserved or already used by a collection",
            ));
        }
        let (collection, query) = check_parameters(&stored, &context.caller)?;
        context.check_collection(&collection)?;
        // The push may add the columns of a collection that it changes.
        if let Some(Some(collection)) = context.collections.get(&collection) {
            check_columns(&query.items, &TableSchema::of(collection))
                .map_err(|failure| failure.of_parameter("/query"))?;
        }
        let name = name.to_owned();
        Ok(PlannedFile {
            file: file(&stored),
            has_new_secret: false,
            write: Box::new(move |write: SystemWrite| Ok(write.put(&QUERIES, &name, &stored)?)),
        })
    }

    fn remove(
        &self,
        _: &PushContext,
        (_, name): (&str, &str),
        write: SystemWrite,
    ) -> Result<SystemWrite, Problem> {
        Ok(write.delete(&QUERIES, name)?)
    }
}

fn file(stored: &StoredQuery) -> Value {
    let defaults: Map<String, Value> =
        stored.defaults.iter().map(|(name, value)| (name.clone(), value.clone())).collect();
    json!({ "query": stored.query, "defaults": defaults })
}
