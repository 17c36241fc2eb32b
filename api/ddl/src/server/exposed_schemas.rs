//! `ALTER ROLE authenticator SET pgrst.db_schemas`, PostgREST's list of the schemas that it serves.

use std::collections::BTreeSet;

use aerodb_sql::SqlResult;

use super::cursor::{StatementCursor, exceed, refuse};
use super::reader::DefinitionReader;
use super::render::quote_string;
use crate::definitions::names::is_app_schema;

/// The schemas besides `public` that can be exposed at once.
const EXPOSED_SCHEMAS_MAX: usize = 100;

/// The statement that exposes `schemas` in addition to `public`, unless there are none.
pub(crate) fn render_exposure<'s>(schemas: impl IntoIterator<Item = &'s String>) -> Option<String> {
    let names = schemas.into_iter().map(String::as_str).filter(|name| *name != "public");
    let names: Vec<&str> = names.collect();
    let list = quote_string(&format!("public, {}", names.join(", ")));
    (!names.is_empty()).then(|| format!("alter role authenticator set pgrst.db_schemas = {list}"))
}

impl DefinitionReader {
    /// Reads a `SET` or `RESET` of the role `authenticator`, and returns whether it concerns the
    /// exposed schemas. Otherwise the cursor does not move.
    pub(super) fn read_exposure(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<bool> {
        let start = *cursor;
        let is_reset = cursor.eat("reset");
        let is_named = (is_reset && cursor.eat("all"))
            || ((is_reset || cursor.eat("set")) && eat_setting_name(cursor));
        if !is_named {
            *cursor = start;
            return Ok(false);
        }
        if !is_reset {
            cursor.eat_any(&["to", "="]).ok_or_else(|| cursor.reject("TO or ="))?;
        }
        if is_reset || cursor.eat("default") {
            self.model.exposed_schemas.clear();
            return Ok(true);
        }
        let list = cursor.read_string().or_else(|_| cursor.read_name())?;
        let mut names = list.split(',').map(str::trim).filter(|name| !name.is_empty());
        // PostgREST uses the first schema for requests that name none.
        if names.next() != Some("public") {
            let what = "a list of exposed schemas that does not start with public";
            let alternative = "List public first. To close it, revoke USAGE on it.";
            return Err(start.locate(refuse(what, alternative)));
        }
        let mut exposed = BTreeSet::new();
        for name in names.filter(|name| *name != "public") {
            if name.contains(['.', '"', '\\']) {
                let what = format!("exposing the schema {name}");
                let alternative = "Use a name without dots, quotes or backslashes.";
                return Err(start.locate(refuse(&what, alternative)));
            }
            if is_app_schema(name) {
                exposed.insert(name.to_owned());
            } else {
                self.notify("warning", format!("{name} is a system schema, and is not exposed"));
            }
        }
        if exposed.len() > EXPOSED_SCHEMAS_MAX {
            return Err(exceed("exposed_schemas_max", EXPOSED_SCHEMAS_MAX));
        }
        self.model.exposed_schemas = exposed;
        Ok(true)
    }
}

/// Dumps write the setting's name as one quoted identifier.
fn eat_setting_name(cursor: &mut StatementCursor<'_>) -> bool {
    cursor.eat("pgrst . db_schemas")
        || cursor.read_name().is_ok_and(|name| name == "pgrst.db_schemas")
}
