//! `CREATE TABLE` and `ALTER TABLE`.

use aerodb_sql::{SqlError, SqlResult};

use super::cursor::{StatementCursor, advise, exceed, refuse};
use super::model::{
    ColumnType, ElementType, ModelColumn, ModelTable, ObjectKey, ValueSource, describe_key, is_key,
    name_collection,
};
use super::reader::{
    DefinitionReader, read_owner, report_duplicate_relation, report_missing_relation,
};
use crate::definitions::COLLECTIONS_MAX;
use crate::definitions::names::free_name;
use crate::definitions::tokens::tokenize;

/// The columns of one table, as in PostgreSQL.
const COLUMNS_MAX: usize = 1_600;
/// What ends a column's type or default.
pub(super) const COLUMN_OPTIONS: [&str; 14] = [
    ",",
    "not null",
    "null",
    "default",
    "primary",
    "unique",
    "check",
    "references",
    "constraint",
    "generated",
    "collate",
    "using",
    "storage",
    "compression",
];
const TABLE_CONSTRAINTS: [&str; 6] =
    ["constraint", "primary key", "unique", "check", "foreign key", "exclude using"];
pub(super) const USE_COLLECTION_API: &str =
    "Change the collection with `aerodb collection` or /admin/collections.";

impl DefinitionReader {
    pub(super) fn create_table(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let (is_optional, key) = (cursor.eat("if not exists"), cursor.read_key()?);
        self.require_own_schema(&key.0)?;
        if self.model.has_relation(&key) {
            cursor.take_until(&[]);
            return self.fail_unless(is_optional, report_duplicate_relation(&key));
        }
        self.check_table_name(&key)?;
        if !cursor.eat("(") {
            return Err(cursor.refuse_next("List the columns, and copy rows with INSERT."));
        }
        let defaults = self.model.list_defaults(&key.0).into_iter();
        let grants = defaults.filter(|(_, privilege)| *privilege != "execute").collect();
        let table = ModelTable { grants, origin: self.origin, is_new: true, ..Default::default() };
        self.model.tables.insert(key.clone(), table);
        // A constraint can precede the columns that it names.
        let mut constraints = Vec::new();
        cursor.read_list(|cursor| {
            if cursor.is_at("like") {
                return Err(cursor.refuse_next("List the columns."));
            }
            if !TABLE_CONSTRAINTS.iter().any(|word| cursor.is_at(word)) {
                return self.add_column(cursor, &key);
            }
            constraints.push(*cursor);
            cursor.take_until(&[","]);
            Ok(())
        })?;
        cursor.expect(")")?;
        for mut constraint in constraints {
            self.add_constraint(&mut constraint, &key, None)?;
            if !constraint.is_at(",") && !constraint.is_at(")") {
                return Err(constraint.refuse_next("Remove this clause."));
            }
        }
        // Storage parameters only tune PostgreSQL.
        if cursor.eat("with") {
            cursor.take_group()?;
        }
        cursor.eat("tablespace pg_default");
        Ok(())
    }

    pub(super) fn check_table_name(&self, key: &ObjectKey) -> SqlResult<()> {
        let (model, collection) = (&self.model, name_collection(key));
        if model.tables.len() + model.native_collections.len() >= COLLECTIONS_MAX {
            return Err(exceed("collections_max", COLLECTIONS_MAX));
        }
        if model.has_type(key) {
            return Err(SqlError::new("42710", format!("type \"{}\" already exists", key.1)));
        }
        if free_name(&collection, |_| false) != collection {
            let alternative =
                "Use up to 64 ASCII letters, digits, _ and -, starting with a letter.";
            return Err(refuse(&format!("the table name \"{collection}\""), alternative));
        }
        if model.native_collections.contains_key(&collection)
            || model.tables.keys().any(|other| name_collection(other) == collection)
        {
            let error = SqlError::new("42P07", format!("collection {collection} already exists"));
            return Err(advise(error, "A table outside public is stored as schema_table."));
        }
        Ok(())
    }

    fn add_column(&mut self, cursor: &mut StatementCursor<'_>, key: &ObjectKey) -> SqlResult<()> {
        let (start, name) = (*cursor, cursor.read_name()?);
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        if table.find_column(&name).is_some() {
            return Err(start.locate(report_duplicate_column(&name, key)));
        }
        if table.columns.len() >= COLUMNS_MAX {
            return Err(exceed("columns_max", COLUMNS_MAX));
        }
        let (column_type, source) = match read_serial_type(cursor) {
            Some(integer) => (integer, ValueSource::Sequence(self.add_owned_sequence(key, &name)?)),
            None => (self.read_type(cursor)?, ValueSource::Plain),
        };
        let is_not_null = source != ValueSource::Plain;
        let column = ModelColumn { name: name.clone(), column_type, is_not_null, source };
        self.edit_table(key, USE_COLLECTION_API)?.columns.push(column);
        self.is_stale = true;
        while !cursor.is_done() && !cursor.is_at(",") && !cursor.is_at(")") {
            if read_collation(cursor)? {
                continue;
            }
            let mut unnamed = *cursor;
            if unnamed.eat("constraint") {
                unnamed.read_name()?;
            }
            let Some(option) = unnamed.eat_any(&["not null", "null", "default", "generated"])
            else {
                self.add_constraint(cursor, key, Some(&name))?;
                continue;
            };
            let start = std::mem::replace(cursor, unnamed);
            let source = match option {
                "default" => read_default(cursor)?,
                "generated" => self.read_generated(cursor, key, &name)?,
                _ => {
                    self.edit_column(key, &name)?.is_not_null |= option == "not null";
                    continue;
                }
            };
            let column = self.edit_column(key, &name)?;
            if std::mem::replace(&mut column.source, source) != ValueSource::Plain {
                let message = format!("multiple default values specified for column \"{name}\"");
                return Err(start.locate(SqlError::new("42601", message)));
            }
        }
        Ok(())
    }

    fn edit_column(&mut self, key: &ObjectKey, name: &str) -> SqlResult<&mut ModelColumn> {
        self.edit_table(key, USE_COLLECTION_API)?.require_column(name)
    }

    /// Reads what follows `GENERATED`.
    fn read_generated(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &ObjectKey,
        name: &str,
    ) -> SqlResult<ValueSource> {
        let Some(kind) = cursor.eat_any(&["always as identity", "by default as identity"]) else {
            cursor.expect("always as")?;
            let expression = read_row_expression(cursor)?;
            cursor.expect("stored")?;
            return Ok(ValueSource::Generated(expression));
        };
        let column = self.edit_column(key, name)?;
        if !column.column_type.is_integer() {
            let message = "identity column type must be smallint, integer, or bigint";
            return Err(SqlError::new("22023", message));
        }
        column.is_not_null = true;
        let sequence = self.read_identity_sequence(cursor, key, name)?;
        Ok(ValueSource::Identity { sequence, is_always: kind.starts_with("always") })
    }

    pub(super) fn alter_table(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let is_optional = cursor.eat("if exists");
        cursor.eat("only");
        let key = cursor.read_key()?;
        if self.model.views.contains_key(&key) {
            return self.change_view(cursor, &key);
        }
        if self.model.sequences.contains_key(&key) {
            return read_owner(cursor);
        }
        if !self.has_table(&key) {
            cursor.take_until(&[]);
            return self.fail_unless(is_optional, report_missing_relation(&key));
        }
        cursor.read_list(|cursor| self.apply_table_action(cursor, &key)).map(drop)
    }

    fn apply_table_action(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &ObjectKey,
    ) -> SqlResult<()> {
        self.spend_search()?;
        // The owner bypasses row-level security even if it is forced, as in Supabase.
        let inert = [
            "force row level security",
            "no force row level security",
            "replica identity full",
            "replica identity default",
            "replica identity nothing",
        ];
        let is_always_secured = self.model.is_native(key) || is_key(key, "storage", "objects");
        if cursor.eat_any(&inert).is_some()
            || (is_always_secured && cursor.eat("enable row level security"))
        {
            return Ok(());
        }
        if cursor.eat("replica identity using index") {
            return cursor.read_name().map(drop);
        }
        if cursor.is_at("owner to") {
            return read_owner(cursor);
        }
        let table = self.edit_table(key, USE_COLLECTION_API)?;
        if let Some(switch) =
            cursor.eat_any(&["enable row level security", "disable row level security"])
        {
            table.has_row_security = switch.starts_with("enable");
            return Ok(());
        }
        if cursor.is_at("set (") || cursor.is_at("reset (") {
            cursor.read_name()?;
            return cursor.take_group().map(drop);
        }
        match cursor.eat_any(&["add", "drop constraint", "drop", "alter", "validate constraint"]) {
            Some("add") if TABLE_CONSTRAINTS.iter().any(|word| cursor.is_at(word)) => {
                self.add_constraint(cursor, key, None)
            }
            Some("add") => {
                cursor.eat("column");
                let is_optional = cursor.eat("if not exists");
                let mut ahead = *cursor;
                let name = ahead.read_name()?;
                if table.find_column(&name).is_none() {
                    return self.add_column(cursor, key);
                }
                cursor.take_until(&[","]);
                self.fail_unless(is_optional, report_duplicate_column(&name, key))
            }
            Some("drop constraint") => self.drop_constraint(cursor, key),
            Some("drop") => self.drop_column(cursor, key),
            Some("alter") => self.alter_column(cursor, key),
            Some(_) => self.validate_constraint(cursor, key),
            None if cursor.is_at("rename to") => {
                cursor.expect("rename to")?;
                self.rename_table(key, (key.0.clone(), cursor.read_name()?))
            }
            None if cursor.is_at("set schema") => {
                cursor.expect("set schema")?;
                self.rename_table(key, (cursor.read_name()?, key.1.clone()))
            }
            None if cursor.is_at("rename constraint") => {
                cursor.expect("rename constraint")?;
                self.rename_constraint(cursor, key)
            }
            None if cursor.is_at("rename") => {
                cursor.expect("rename")?;
                self.rename_column(cursor, key)
            }
            None if cursor.is_at("enable") || cursor.is_at("disable") => {
                Err(cursor.refuse_next("Drop the trigger, and create it again later."))
            }
            None => Err(cursor.refuse_next("Remove this action.")),
        }
    }

    fn alter_column(&mut self, cursor: &mut StatementCursor<'_>, key: &ObjectKey) -> SqlResult<()> {
        cursor.eat("column");
        let name = cursor.read_name()?;
        let is_in_key = self.edit_table(key, USE_COLLECTION_API)?.primary_key.contains(&name);
        let column = self.edit_column(key, &name)?;
        let is_identity = matches!(column.source, ValueSource::Identity { .. });
        let is_computed = is_identity || matches!(column.source, ValueSource::Generated(_));
        let actions = [
            "set not null",
            "drop not null",
            "set default",
            "drop default",
            "add generated",
            "drop identity",
            "set data type",
            "type",
        ];
        let fail = |code, problem| Err(SqlError::new(code, format!("column \"{name}\" {problem}")));
        match cursor.eat_any(&actions) {
            Some("drop not null") if is_in_key => return fail("42P16", "is in a primary key"),
            Some("drop not null") if is_identity => return fail("42601", "is an identity column"),
            Some("set not null") => column.is_not_null = true,
            Some("drop not null") => column.is_not_null = false,
            Some("set default" | "drop default") if is_computed => {
                return fail("42601", "is an identity or generated column");
            }
            Some("set default") => column.source = read_default(cursor)?,
            Some("drop default") => column.source = ValueSource::Plain,
            Some("add generated") if column.source != ValueSource::Plain => {
                return fail("55000", "already has a default value");
            }
            Some("add generated") => {
                let source = self.read_generated(cursor, key, &name)?;
                self.edit_column(key, &name)?.source = source;
            }
            Some("drop identity") => {
                if !cursor.eat("if exists") && !is_identity {
                    return fail("55000", "is not an identity column");
                }
                if is_identity {
                    column.source = ValueSource::Plain;
                    self.drop_owned_sequences(key, Some(&name));
                }
            }
            Some(_) => {
                let column_type = self.read_type(cursor)?;
                self.edit_column(key, &name)?.column_type = column_type;
                (self.is_stale, self.revalidates_all) = (true, true);
                read_collation(cursor)?;
                if cursor.eat("using") {
                    cursor.read_expression(&[","])?;
                    self.edit_table(key, USE_COLLECTION_API)?.rewritten_columns.insert(name);
                }
            }
            None => return Err(cursor.refuse_next("Drop the column and add it again.")),
        }
        Ok(())
    }
}

fn report_duplicate_column(name: &str, table: &ObjectKey) -> SqlError {
    let table = describe_key(table);
    SqlError::new("42701", format!("column \"{name}\" of relation \"{table}\" already exists"))
}

/// Reads a `COLLATE` clause, if there is one. It must name the order that all text has.
fn read_collation(cursor: &mut StatementCursor<'_>) -> SqlResult<bool> {
    let start = *cursor;
    if !cursor.eat("collate") {
        return Ok(false);
    }
    let name = cursor.read_key()?.1;
    if matches!(name.split(['-', '_', '.']).next(), Some("default" | "en" | "und" | "unicode")) {
        return Ok(true);
    }
    let alternative = "Remove it: text sorts by the Unicode root collation, as English does.";
    Err(start.locate(refuse(&format!("the collation \"{name}\""), alternative)))
}

fn read_serial_type(cursor: &mut StatementCursor<'_>) -> Option<ColumnType> {
    let mut ahead = *cursor;
    let integer = match ahead.tokens.name()? {
        "smallserial" | "serial2" => "smallint",
        "serial" | "serial4" => "integer",
        "bigserial" | "serial8" => "bigint",
        _ => return None,
    };
    *cursor = ahead;
    Some(ColumnType { element: ElementType::BuiltIn(integer.to_owned()), is_array: false })
}

fn read_default(cursor: &mut StatementCursor<'_>) -> SqlResult<ValueSource> {
    let mut ahead = *cursor;
    if let Some(sequence) = find_sequence(ahead.take_until(&COLUMN_OPTIONS)) {
        *cursor = ahead;
        return Ok(ValueSource::Sequence(sequence));
    }
    let expression = cursor.read_expression(&COLUMN_OPTIONS)?;
    reject_subquery(&expression)?;
    if expression.eq_ignore_ascii_case("null") {
        return Ok(ValueSource::Plain);
    }
    Ok(ValueSource::Default(expression))
}

/// The sequence of an expression that is just a call of `nextval`.
fn find_sequence(expression: &str) -> Option<ObjectKey> {
    let tokens = tokenize(expression);
    let mut call = StatementCursor::new(expression, &tokens);
    (call.read_name().ok()? == "nextval" && call.eat("(")).then_some(())?;
    let name = call.read_string().ok()?;
    if call.eat(": :") {
        call.read_name().ok()?;
    }
    (call.eat(")") && call.is_done()).then_some(())?;
    let tokens = tokenize(&name);
    let mut name = StatementCursor::new(&name, &tokens);
    name.read_key().ok().filter(|_| name.is_done())
}

/// Reads the expression of a check or a generated column.
pub(super) fn read_row_expression(cursor: &mut StatementCursor<'_>) -> SqlResult<String> {
    let (start, expression) = (*cursor, cursor.read_enclosed()?);
    reject_subquery(&expression).map_err(|error| start.locate(error))?;
    Ok(expression)
}

fn reject_subquery(expression: &str) -> SqlResult<()> {
    if tokenize(expression).iter().any(|token| token.is("select")) {
        return Err(refuse("a subquery in a default, check or generated column", "Use a trigger."));
    }
    Ok(())
}
