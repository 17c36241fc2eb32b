//! Resolves the names of a definition by a connection's `search_path`. Definitions are stored as
//! SQL and read with the default path, so the schemas are written into the statement first.
//!
//! With `search_path = app`, `CREATE VIEW v AS SELECT id FROM t` becomes
//! `CREATE VIEW app.v AS SELECT id FROM app.t`.

mod blocks;
mod statements;

use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::{SourceEdit, apply_edits, quote_key, quote_name, quote_string};
use aerodb_sql::{ExpressionContext, FullName, SqlCatalog, SqlError, SqlResult, SqlType};

use super::stored_state::StoredState;
use super::{StoredCatalog, run_guarded};
use crate::model::DefinitionModel;
use crate::model::names::is_app_schema;
use crate::syntax::current_path::capture_current_path;
use crate::syntax::cursor::{StatementCursor, refuse};
use crate::syntax::tokens::{TokenKind, tokenize};

/// The schemas that can be on the path without changing what the names of a definition mean.
const NEUTRAL_SCHEMAS: [&str; 3] = ["pg_catalog", "pg_temp", "extensions"];

/// How a name without a schema is resolved.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NameClass {
    /// The object that the statement creates, in the first schema.
    Created,
    Relation,
    Type,
    Function,
    Collation,
}

/// Walks through one statement, and collects the edits that insert schemas.
struct NameQualifier<'q> {
    model: &'q DefinitionModel,
    catalog: &'q SqlCatalog,
    /// The schemas of the path that exist.
    path: Vec<String>,
    cursor: StatementCursor<'q>,
    /// The table whose row the expressions read. It need not exist yet.
    table: Option<FullName>,
    edits: Vec<SourceEdit>,
}

/// Whether the names of a definition mean the same under `path` as under the default path. That
/// includes the empty path of a dump, which qualifies every name.
pub(crate) fn is_default_path(path: &[String]) -> bool {
    path.iter().all(|schema| schema == "public" || NEUTRAL_SCHEMAS.contains(&schema.as_str()))
}

/// Rewrites one statement so that it means under the default path what it means under `path`.
/// Fails with `0A000` if a name depends on the path, but cannot be rewritten.
pub(crate) fn qualify_definition(
    stored: &StoredCatalog,
    text: &str,
    path: &[String],
) -> SqlResult<String> {
    let captured = capture_current_path(text, path);
    let text = captured.as_str();
    if is_default_path(path) {
        return Ok(captured);
    }
    let mut path = path.to_vec();
    path.retain(|schema| !NEUTRAL_SCHEMAS.contains(&schema.as_str()));
    let qualified = run_guarded(|| {
        let state = StoredState::load(stored)?;
        // As in PostgreSQL, ignore missing schemas. `public` and the built-in ones always exist.
        path.retain(|it| it == "public" || !is_app_schema(it) || state.model.schemas.contains(it));
        let tokens = tokenize(text);
        let mut qualifier = NameQualifier {
            model: &state.model,
            catalog: state.compiled.catalog(),
            path,
            cursor: StatementCursor::new(text, &tokens),
            table: None,
            edits: Vec::new(),
        };
        qualifier.read_statement()?;
        Ok(apply_edits(text, qualifier.edits))
    });
    qualified.map_err(|failure| failure.error)
}

impl NameQualifier<'_> {
    fn can_resolve_to(&self, class: NameClass, key: &FullName) -> bool {
        let model = self.model;
        match class {
            // Any schema can take a new object, so the first one on the path matches.
            NameClass::Created => true,
            NameClass::Relation => {
                self.table.as_ref() == Some(key)
                    || model.has_relation(key)
                    || model.is_service_relation(key)
            }
            NameClass::Type => {
                model.has_type(key)
                    || model.tables().contains_key(key)
                    || model.views().contains_key(key)
            }
            NameClass::Collation => model.collations().contains_key(key),
            NameClass::Function => self
                .catalog
                .functions()
                .any(|it| it.name() == (key.schema.as_str(), key.name.as_str())),
        }
    }

    fn find_object(&self, class: NameClass, name: &str) -> Option<FullName> {
        let mut keys = self.path.iter().map(|schema| FullName::new(schema.clone(), name));
        keys.find(|key| self.can_resolve_to(class, key))
    }

    /// A missing object is placed in the first schema, so that it is not found in `public`.
    fn resolve_name(&self, class: NameClass, name: &str) -> SqlResult<FullName> {
        let found = self.find_object(class, name);
        found.or_else(|| self.find_object(NameClass::Created, name)).ok_or_else(|| {
            SqlError::new(sqlstate::INVALID_SCHEMA_NAME, "no schema of search_path exists")
        })
    }

    fn insert_schema(&mut self, offset: usize, key: &FullName) {
        if key.schema != "public" {
            self.edits.push((offset..offset, format!(" {}.", quote_name(&key.schema))));
        }
    }

    /// Reads the name of an object that the statement creates or needs.
    fn read_object(&mut self, class: NameClass) -> SqlResult<FullName> {
        self.cursor.skip_database();
        let offset = self.cursor.offset();
        let name = self.cursor.read_name()?;
        if self.cursor.eat(".") {
            return Ok(FullName::new(name, self.cursor.read_name()?));
        }
        let key = self.resolve_name(class, &name)?;
        self.insert_schema(offset, &key);
        Ok(key)
    }

    /// Reads the name of a type, function or collation, which can be built in.
    fn read_reference(&mut self, class: NameClass) -> SqlResult<()> {
        self.cursor.skip_database();
        let offset = self.cursor.offset();
        let name = self.cursor.read_name()?;
        if self.cursor.eat(".") {
            return self.cursor.read_name().map(drop);
        }
        // An app's own `hstore` or `ltree` takes precedence over that of the extension.
        let is_built_in = class == NameClass::Type
            && SqlType::from_replaceable_name(&name).is_none()
            && SqlType::from_name(&name).is_some();
        if !is_built_in && let Some(key) = self.find_object(class, &name) {
            self.insert_schema(offset, &key);
        }
        Ok(())
    }

    /// Reads `table.column` or `schema.table.column`.
    fn read_column(&mut self) -> SqlResult<()> {
        let offset = self.cursor.offset();
        // Read two names. They are `table.column`, unless a third follows.
        let FullName { schema: table, .. } = self.cursor.read_leading_names()?;
        if !self.cursor.is_at(".") {
            let key = self.resolve_name(NameClass::Relation, &table)?;
            self.insert_schema(offset, &key);
        }
        Ok(())
    }

    /// Whether any unqualified word in `source` names an object outside `public` on the path. This
    /// errs toward true.
    fn can_depend_on_path(&self, source: &str) -> bool {
        let tokens = tokenize(source);
        tokens.iter().enumerate().any(|(index, token)| {
            let is_qualified = index > 0 && tokens[index - 1].is(".");
            let name = token.text.trim_matches('"');
            let mut schemas = self.path.iter().filter(|schema| *schema != "public");
            !is_qualified
                && token.kind != TokenKind::Symbol
                && schemas.any(|schema| {
                    let key = FullName::new(schema.clone(), name);
                    let classes = [NameClass::Relation, NameClass::Type, NameClass::Function];
                    classes.into_iter().any(|class| self.can_resolve_to(class, &key))
                })
        })
    }

    fn refuse_path(&self) -> SqlError {
        let hint = "Reset search_path, and qualify the names that are outside public.";
        self.cursor.locate(refuse("this statement under a search_path with other schemas", hint))
    }

    /// Skips a part that cannot be rewritten, which must not depend on the path.
    fn skip_independent(&mut self) -> SqlResult<()> {
        let source = self.cursor.take_until(&[]);
        if self.can_depend_on_path(source) { Err(self.refuse_path()) } else { Ok(()) }
    }

    /// Rewrites the source up to `stops` with the binder.
    fn rewrite_source(
        &mut self,
        stops: &[&str],
        qualify: impl FnOnce(&Self, &str) -> SqlResult<String>,
    ) -> SqlResult<()> {
        let start = self.cursor;
        let source = self.cursor.take_until(stops);
        if self.can_depend_on_path(source) {
            let qualified = qualify(self, &self.qualify_sequences(source));
            let qualified = qualified.map_err(|error| start.locate(error))?;
            self.edits.push((start.offset()..start.offset() + source.len(), qualified));
        }
        Ok(())
    }

    fn read_query(&mut self) -> SqlResult<()> {
        let stops = ["with data", "with no data", "with check", "with local", "with cascaded"];
        self.rewrite_source(&stops, |this, source| this.catalog.qualify_query(source, &this.path))
    }

    fn read_expression(&mut self, stops: &[&str]) -> SqlResult<()> {
        self.rewrite_source(stops, |this, source| {
            let context = ExpressionContext { table: this.table.clone(), ..Default::default() };
            this.catalog.qualify_expression(source, &context, &this.path)
        })
    }

    /// Qualifies the string in `nextval('s')`, `currval` and `setval`, which the binder does not
    /// resolve because it is a value.
    fn qualify_sequences(&self, source: &str) -> String {
        let tokens = tokenize(source);
        let edits = tokens.windows(3).filter_map(|window| {
            let [function, parenthesis, argument] = window else { return None };
            let is_call = ["nextval", "currval", "setval"].iter().any(|name| function.is(name));
            if !is_call || !parenthesis.is("(") || argument.kind != TokenKind::Literal {
                return None;
            }
            let parts = tokenize(&argument.text);
            let [name] = parts.as_slice() else { return None };
            let key = self.find_object(NameClass::Relation, &name.text)?;
            Some((argument.offset..argument.end, quote_string(&quote_key(&key))))
        });
        apply_edits(source, edits.collect())
    }
}
