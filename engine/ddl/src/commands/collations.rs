//! `CREATE COLLATION` and `DROP COLLATION`, and the names in `COLLATE` clauses.

use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::CatalogObject;
use aerodb_sql::{FullName, SqlError, SqlResult, TextOrder};

use super::dependencies::DefinitionKind;
use super::reader::{DefinitionReader, read_owner};
use super::tables::USE_COLLECTION_API;
use crate::model::collations::{ColumnCollation, NamedCollation};
use crate::model::{ModelIndex, describe_key};
use crate::syntax::cursor::{StatementCursor, refuse};
use crate::syntax::tokens::{TokenKind, tokenize};

pub(super) fn report_missing_collation(key: &FullName) -> SqlError {
    let message = format!("collation \"{}\" does not exist", describe_key(key));
    SqlError::new(sqlstate::UNDEFINED_OBJECT, message)
}

fn read_option_value(cursor: &mut StatementCursor<'_>) -> SqlResult<String> {
    if !cursor.eat("=") {
        return Ok("true".to_owned());
    }
    if cursor.tokens.0.first().is_some_and(|token| token.kind == TokenKind::Literal) {
        cursor.read_string()
    } else {
        cursor.read_name()
    }
}

/// Reads the options of the new collation `key`.
fn read_definition(cursor: &mut StatementCursor<'_>, key: FullName) -> SqlResult<NamedCollation> {
    let mut provider = "libc".to_owned();
    let mut locale: Option<String> = None;
    let mut is_deterministic = true;
    let options =
        cursor.read_group(|cursor| Ok((cursor.read_name()?, read_option_value(cursor)?)))?;
    for (name, value) in options {
        let word = value.to_ascii_lowercase();
        match (name.as_str(), word.as_str()) {
            ("provider", "icu" | "libc" | "builtin") => provider.clone_from(&word),
            ("locale" | "lc_collate" | "lc_ctype", _) => {
                let earlier = locale.replace(value.clone());
                if earlier.is_some_and(|it| it != value) {
                    return Err(refuse("a collation with two locales", "Set only LOCALE."));
                }
            }
            ("deterministic", "true" | "on") => is_deterministic = true,
            ("deterministic", "false" | "off") => is_deterministic = false,
            // No sort key is stored, so the version of the library does not matter.
            ("version", _) => {}
            ("rules", _) => {
                return Err(refuse("a collation with RULES", "Use a locale's options."));
            }
            _ => {
                let message = format!("invalid collation option {name} = \"{value}\"");
                return Err(SqlError::new(sqlstate::SYNTAX_ERROR, message));
            }
        }
    }
    let Some(locale) = locale else {
        let message = "parameter \"locale\" must be specified";
        return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
    };
    let collation = NamedCollation::new(key, locale, is_deterministic)?;
    if (provider == "icu") == (collation.order == TextOrder::Bytes) {
        let what = format!("the locale \"{}\" of the provider {provider}", collation.locale);
        return Err(refuse(&what, "Use an ICU locale with PROVIDER = icu, or \"C\" without it."));
    }
    if provider != "icu" && !is_deterministic {
        return Err(refuse("a nondeterministic collation of this provider", "Use PROVIDER = icu."));
    }
    Ok(collation)
}

/// Whether the SQL in `source` has a `COLLATE` clause that names `key`.
fn names_collation(source: &str, key: &FullName) -> bool {
    let tokens = tokenize(source);
    let mut starts = (1..tokens.len()).filter(|at| tokens[at - 1].is("collate"));
    starts
        .any(|at| StatementCursor::new(source, &tokens[at..]).read_key().is_ok_and(|it| it == *key))
}

impl DefinitionReader {
    /// Reads what follows `CREATE COLLATION`.
    pub(super) fn create_collation(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let is_optional = cursor.eat("if not exists");
        let key = cursor.read_key()?;
        self.require_own_schema(&key.schema)?;
        let collation = if cursor.eat("from") {
            let source = cursor.read_key()?;
            self.copy_collation(&source, key.clone())?
        } else {
            read_definition(cursor, key.clone())?
        };
        if self.model.find_collation(&key).is_some() {
            let message = format!("collation \"{}\" already exists", describe_key(&key));
            return self
                .fail_unless(is_optional, SqlError::new(sqlstate::DUPLICATE_OBJECT, message));
        }
        self.model.objects.collations_mut().insert(key, collation);
        self.is_stale = true;
        Ok(())
    }

    fn copy_collation(&self, source: &FullName, key: FullName) -> SqlResult<NamedCollation> {
        match self.model.find_collation(source) {
            Some(ColumnCollation::Named(known)) => Ok(NamedCollation { key, ..known }),
            Some(ColumnCollation::Bytes) => NamedCollation::new(key, "C".to_owned(), true),
            Some(_) if source.name == "default" => {
                let message = "collation \"default\" cannot be copied";
                Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message))
            }
            Some(_) => {
                let locale = source.name.strip_suffix("-x-icu").unwrap_or("und");
                NamedCollation::new(key, locale.to_owned(), true)
            }
            None => Err(report_missing_collation(source)),
        }
    }

    /// Reads what follows `ALTER COLLATION`. It accepts only the `OWNER TO` of a dump.
    pub(super) fn alter_collation(&self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let key = cursor.read_key()?;
        if !self.model.collations().contains_key(&key) {
            return Err(report_missing_collation(&key));
        }
        read_owner(cursor)
    }

    /// Drops a collation and, if `cascades`, the columns and indexes that have it.
    pub(super) fn drop_collation(
        &mut self,
        key: &FullName,
        is_optional: bool,
        cascades: bool,
    ) -> SqlResult<()> {
        if !self.model.collations().contains_key(key) {
            return self.fail_unless(is_optional, report_missing_collation(key));
        }
        let subject = format!("collation {}", describe_key(key));
        let has_it = |index: &ModelIndex| {
            index.keys.iter().filter_map(|it| it.collation.as_ref()).any(|it| it.key == *key)
        };
        let mut dependents = Vec::new();
        let mut columns = Vec::new();
        let mut indexes = Vec::new();
        for (name, table) in self.model.tables() {
            for column in &table.columns {
                if column.collation.as_named().is_some_and(|it| it.key == *key) {
                    dependents.push(format!(
                        "column {} of table {}",
                        column.name,
                        describe_key(name)
                    ));
                    columns.push(CatalogObject::column(name, &column.name));
                }
            }
            for index in table.indexes.iter().filter(|it| has_it(it)) {
                dependents.push(format!("index {}", index.name));
                indexes.push((name.clone(), index.name.clone()));
            }
        }
        self.report_dependents(&subject, dependents, cascades)?;
        for (table, name) in indexes {
            self.edit_table(&table, USE_COLLECTION_API)?.indexes.retain(|it| it.name != name);
            self.drop_unique_users(&table, &format!("index {name}"), cascades)?;
        }
        if !columns.is_empty() {
            self.drop_with_dependents(columns, &subject, cascades)?;
        }
        // Expressions that name it prevent the drop, even with `CASCADE`. A function's body does
        // not, as in PostgreSQL.
        let users = self.model.list_definitions(|kind, source| {
            kind != DefinitionKind::Function && names_collation(source, key)
        });
        self.report_dependents(&subject, users.iter().map(|it| it.describe()).collect(), false)?;
        self.model.objects.collations_mut().remove(key);
        self.is_stale = true;
        Ok(())
    }
}
