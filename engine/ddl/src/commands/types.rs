//! Column types, enums and domains.

use std::collections::BTreeSet;

use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::absent::{explain_missing_type, is_absent_type};
use aerodb_sql::{FullName, SqlCatalog, SqlError, SqlResult, SqlStatement, SqlType};
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;

use super::reader::DefinitionReader;
use super::tables::{COLUMN_OPTIONS, read_default_expression};
use crate::model::{ColumnType, ElementType, ModelDomain, describe_key};
use crate::syntax::cursor::{StatementCursor, exceed, refuse};
use crate::translation::sql::{TIME_TYPES, type_text};

/// The maximum number of labels in an enum.
const LABELS_MAX: usize = 10_000;
/// Frequent types in their canonical spelling, which skip the parsers for speed.
const COMMON_TYPES: [&str; 9] = [
    "bigint",
    "boolean",
    "date",
    "integer",
    "jsonb",
    "numeric",
    "text",
    "timestamp with time zone",
    "uuid",
];

impl DefinitionReader {
    pub(super) fn read_type(&self, cursor: &mut StatementCursor<'_>) -> SqlResult<ColumnType> {
        self.read_any_type(cursor, false)
    }

    /// Reads a type and normalizes its name. `is_field` is true for an attribute of a composite
    /// type, which unlike a column can have the row type of a table.
    pub(super) fn read_any_type(
        &self,
        cursor: &mut StatementCursor<'_>,
        is_field: bool,
    ) -> SqlResult<ColumnType> {
        let mut element = *cursor;
        let start = *cursor;
        let ends = [&COLUMN_OPTIONS[..], &["cascade", "restrict"]].concat();
        let written = cursor.take_until(&ends);
        if COMMON_TYPES.contains(&written) {
            let element = ElementType::BuiltIn(written.to_owned());
            return Ok(ColumnType { element, is_array: false });
        }
        // This dummy statement is only parsed, so that the interpreter refuses unsupported types
        // and modifiers with its own hints.
        SqlStatement::parse(&format!("drop function f(in a {written})"))
            .map_err(|error| start.locate(error))?;
        let mut name = start;
        let key = name.read_key()?;
        let stops: Vec<_> = ends.into_iter().chain(["[", "array"]).collect();
        let element = element.take_until(&stops);
        let is_array = element.len() < written.len();
        let parser = Parser::new(&PostgreSqlDialect {}).try_with_sql(element);
        let printed = parser.and_then(|mut it| it.parse_data_type()).map(|it| type_text(&it));
        let is_replaceable = SqlType::from_replaceable_name(&key.name).is_some();
        let element = match printed {
            // The types of extensions are recognized in any schema.
            Ok(_) if key.name == "tsvector" => ElementType::BuiltIn(key.name),
            Ok(_) if key.name == "citext" => ElementType::BuiltIn(key.name),
            // Stored definitions name an app's own `hstore` or `ltree` with its schema.
            Ok(_)
                if is_replaceable
                    && !(self.model.has_type(&key)
                        || self.has_table(&key)
                        || (self.is_loading() && element.contains('.'))) =>
            {
                ElementType::BuiltIn(key.name)
            }
            Ok(_) if key.name == "vector" => {
                let dimensions = name.eat("(").then(|| name.read_integer()).transpose()?;
                let dimensions = dimensions.map(|count| format!("({count})")).unwrap_or_default();
                ElementType::BuiltIn(format!("vector{dimensions}"))
            }
            // The printed name lacks the precision, which matters unless it is the default of 6.
            Ok(printed)
                if name.is_at("(")
                    && let Some((long, short)) = find_time_type(&printed) =>
            {
                name.expect("(")?;
                let digits = name.read_integer()?;
                let rounded = format!("{short}({digits})");
                ElementType::BuiltIn(if digits == 6 { long.to_owned() } else { rounded })
            }
            Ok(printed) if !is_replaceable && !printed.contains('.') && is_built_in(&printed) => {
                ElementType::BuiltIn(printed)
            }
            _ if !is_field
                && self
                    .model
                    .list_contained_types(&key)
                    .iter()
                    .any(|it| **it != key && self.model.tables().contains_key(it)) =>
            {
                return Err(start.locate(refuse(
                    "a table's row type inside a column or a domain",
                    "Use jsonb.",
                )));
            }
            _ if is_array && self.model.domains().get(&key).is_some_and(|it| it.base.is_array) => {
                return Err(
                    start.locate(refuse("an array of a domain over an array", "Use jsonb."))
                );
            }
            _ if is_field && self.model.tables().contains_key(&key) => ElementType::Named(key),
            _ if self.model.has_type(&key) || self.is_loading() => ElementType::Named(key),
            _ if self.has_table(&key) => {
                return Err(
                    start.locate(refuse("a table's row type here", "Use a composite type."))
                );
            }
            _ if key.name == "char" => {
                let alternative = "Use char(1) without quotes, or text.";
                return Err(start.locate(refuse("storing the type \"char\"", alternative)));
            }
            _ if is_absent_type(&key.name) || key.name == "oidvector" => {
                return Err(
                    start.locate(refuse(&format!("the type {}", key.name), "Use text or jsonb."))
                );
            }
            _ => {
                let error = explain_missing_type(&key.name, report_missing_type(&key));
                return Err(start.locate(error));
            }
        };
        Ok(ColumnType { element, is_array })
    }

    fn read_new_type_name(&self, cursor: &mut StatementCursor<'_>) -> SqlResult<FullName> {
        let key = cursor.read_key()?;
        self.require_free_type_name(&key).map(|()| key)
    }

    pub(super) fn require_free_type_name(&self, key: &FullName) -> SqlResult<()> {
        self.require_own_schema(&key.schema)?;
        if self.model.has_type(key) || self.has_table(key) {
            return Err(SqlError::new(
                sqlstate::DUPLICATE_OBJECT,
                format!("type \"{}\" already exists", key.name),
            ));
        }
        Ok(())
    }

    pub(super) fn create_type(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let key = self.read_new_type_name(cursor)?;
        if cursor.is_done() || cursor.is_at("(") || cursor.is_at("as ( )") {
            return Err(refuse(
                "a base type, or a type without fields,",
                "Use an enum, a composite type or a domain.",
            ));
        }
        self.apply_type_defaults(&key);
        if cursor.is_at("as (") {
            return self.create_composite_type(cursor, key);
        }
        if !cursor.eat("as enum") {
            return Err(cursor.refuse_next("Use an enum, a composite type or a domain."));
        }
        let labels = if cursor.eat("( )") {
            Vec::new()
        } else {
            cursor.read_group(StatementCursor::read_string)?
        };
        if labels.len() > LABELS_MAX {
            return Err(exceed("labels_max", LABELS_MAX));
        }
        let mut seen = BTreeSet::new();
        if let Some(label) = labels.iter().find(|label| !seen.insert(*label)) {
            return Err(report_duplicate_label(label));
        }
        self.model.objects.enums_mut().insert(key, labels);
        self.is_stale = true;
        Ok(())
    }

    pub(super) fn alter_type(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let key = cursor.read_key()?;
        if !self.model.has_type(&key) {
            return Err(report_missing_type(&key));
        }
        if self.model.composite_types().contains_key(&key)
            && cursor.tokens.0.get(1).is_some_and(|it| it.is("attribute"))
        {
            return self.alter_composite_type(cursor, key);
        }
        let Some(labels) = self.model.enums().get(&key) else {
            return self.change_type(cursor, &key);
        };
        if !cursor.eat("add value") {
            return self.change_type(cursor, &key);
        }
        let is_optional = cursor.eat("if not exists");
        let label = cursor.read_string()?;
        let mut position = labels.len();
        if let Some(side) = cursor.eat_any(&["before", "after"]) {
            let neighbor = cursor.read_string()?;
            let Some(at) = labels.iter().position(|known| *known == neighbor) else {
                let message = format!("\"{neighbor}\" is not an existing enum label");
                return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message));
            };
            position = at + usize::from(side == "after");
        }
        if labels.contains(&label) {
            return self.fail_unless(is_optional, report_duplicate_label(&label));
        }
        if labels.len() >= LABELS_MAX {
            return Err(exceed("labels_max", LABELS_MAX));
        }
        self.order_new_label(&key, position);
        if let Some(labels) = self.model.objects.enums_mut().get_mut(&key) {
            labels.insert(position, label);
        }
        self.is_stale = true;
        Ok(())
    }

    pub(super) fn create_domain(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let key = self.read_new_type_name(cursor)?;
        cursor.eat("as");
        let base = self.read_type(cursor)?;
        if self.model.find_domain(&base).is_some() {
            return Err(refuse("a domain over a domain", "Repeat its base type and its checks."));
        }
        let base_array = ColumnType { is_array: true, ..base.clone() };
        let mut domain =
            ModelDomain { base, base_array, is_not_null: false, default: None, checks: Vec::new() };
        while !cursor.is_done() {
            let name = cursor.eat("constraint").then(|| cursor.read_name()).transpose()?;
            match cursor.eat_any(&["not null", "null", "default", "check"]) {
                Some("null") if domain.is_not_null && self.is_strict() => {
                    let message = "conflicting NULL/NOT NULL constraints";
                    return Err(SqlError::new(aerodb_sql::base::sqlstate::SYNTAX_ERROR, message));
                }
                Some("default") => domain.default = Some(read_default_expression(cursor)?),
                Some("check") => domain.add_check(cursor, &key, name)?,
                Some(option) => domain.is_not_null = option == "not null",
                None => return Err(cursor.refuse_next("Remove this clause.")),
            }
        }
        self.apply_type_defaults(&key);
        self.model.objects.domains_mut().insert(key, domain);
        self.is_stale = true;
        Ok(())
    }
}

/// The entry of [`TIME_TYPES`] for a printed type.
fn find_time_type(printed: &str) -> Option<(&'static str, &'static str)> {
    TIME_TYPES.into_iter().find(|(long, _)| printed.split('(').next() == Some(*long))
}

/// `sqlparser` also knows the types of other databases, whose names an app can use for its own.
fn is_built_in(printed: &str) -> bool {
    let parsed = SqlCatalog::default().parse_type(printed);
    parsed.is_ok_and(|it| !matches!(it, SqlType::Void | SqlType::Record | SqlType::Unknown))
}

pub(super) fn report_missing_type(key: &FullName) -> SqlError {
    SqlError::new(
        sqlstate::UNDEFINED_OBJECT,
        format!("type \"{}\" does not exist", describe_key(key)),
    )
}

pub(super) fn report_duplicate_label(label: &str) -> SqlError {
    SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("enum label \"{label}\" already exists"))
}
