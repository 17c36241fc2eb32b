//! Exclusion constraints, and the unique indexes that have no native form.
//!
//! Each is enforced by a generated AFTER trigger that searches for a conflicting row. Writes are
//! serializable, so no conflict can escape it. The triggers and their functions exist only in the
//! stored records, never in the model or in project files.
//!
//! Examples are `EXCLUDE USING gist (room WITH =, during WITH &&)`, and `UNIQUE` on an array column
//! or under a nondeterministic collation.

use aerodb_proto::{Index, IndexField, NativeTable, SqlFunctionSource};
use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::{apply_edits, list_row_references};
use aerodb_sql::{
    CodeFacts, FullName, SqlCatalog, SqlError, SqlResult, SqlState, list_built_in_signatures,
};

use super::native_table::TableTranslation;
use crate::model::names::free_name;
use crate::model::plan::{NoteKind, NoteSubject, PlanNote};
use crate::model::table_parts::ConstraintTiming;
use crate::model::{DefinitionModel, ModelIndex, ModelTable};
use crate::rendering::{FUNCTION_SCHEMA, quote_always, quote_key, quote_string, render_type};
use crate::translation::indexes::{INDEXES_MAX, add_index};

/// The alias of the rows that are searched.
const OTHER_ROW: &str = "aerodb_other";

/// Whether an index restricts rows in a way that a native index would get wrong.
pub(crate) fn lacks_native_form(
    model: &DefinitionModel,
    table: &ModelTable,
    index: &ModelIndex,
) -> bool {
    if index.is_unique && table.has_nondeterministic_key(index) {
        return true;
    }
    let mut columns = index.list_columns().filter_map(|name| table.find_column(name));
    !index.operators.is_empty()
        || index.is_unique
            && columns.any(|it| {
                let base = model.resolve_type(&it.column_type);
                // A `bpchar` is stored with its trailing spaces, which comparisons ignore.
                base.is_array
                    || model.is_composite(&it.column_type)
                    || render_type(base) == "bpchar"
            })
}

/// Chooses the constraints that need a trigger, and replaces the notes that call them unsupported.
/// Also adapts native indexes to `NULLS NOT DISTINCT`.
pub(super) fn adapt_constraints(
    model: &DefinitionModel,
    table: &ModelTable,
    translation: &mut TableTranslation,
) {
    for index in &table.indexes {
        let subject = NoteSubject::UniqueIndex(index.name.clone());
        let lost = translation.notes.extract_if(.., |note| note.subject == subject).count();
        let mut needs_trigger = lost > 0 || lacks_native_form(model, table, index);
        if !needs_trigger && index.is_unique && index.has_equal_nulls {
            needs_trigger = !compare_nulls(&mut translation.native, index);
        } else if !needs_trigger {
            continue;
        }
        add_lookup_index(model, table, index, &mut translation.native);
        if needs_trigger {
            translation.row_constraints.push(index.name.clone());
            let text = "a trigger enforces it by searching the table";
            let subject = NoteSubject::RowConstraint(index.name.clone());
            translation.notes.push(PlanNote::new(NoteKind::Differs, subject, text));
        }
    }
}

/// Makes the native index for `index` treat nulls as equal. Returns false if there is none.
fn compare_nulls(collection: &mut NativeTable, index: &ModelIndex) -> bool {
    let name = free_name(&index.name, |_| false);
    let Some(built) =
        collection.indexes.iter_mut().find(|it| it.name == name && !it.fields.is_empty())
    else {
        return false;
    };
    for field in &mut built.fields {
        field.path.push_str(".$nulls");
    }
    true
}

/// Speeds up the search for conflicts by indexing the first suitable column of the constraint,
/// unless an index already starts with it.
fn add_lookup_index(
    model: &DefinitionModel,
    table: &ModelTable,
    index: &ModelIndex,
    collection: &mut NativeTable,
) {
    const TYPES: [&str; 7] =
        ["uuid", "bigint", "integer", "smallint", "text", "character varying", "date"];
    let columns = index.list_columns().filter_map(|name| table.find_column(name));
    let mut columns = columns.filter(|column| {
        let name = render_type(model.resolve_type(&column.column_type));
        column.name != "id"
            && column.collation.is_deterministic()
            && table.primary_key != [column.name.as_str()]
            && TYPES.contains(&name.split('(').next().unwrap_or_default())
            && !name.ends_with("[]")
    });
    let Some(path) = columns.next().map(|column| table.name_field(&column.name)) else { return };
    let starts = |built: &Index| {
        built.filter.is_empty() && built.fields.first().is_some_and(|it| it.path == path)
    };
    if collection.indexes.iter().any(starts)
        || collection.references.iter().any(|reference| reference.field == path)
        || collection.indexes.len() + collection.references.len() >= INDEXES_MAX
    {
        return;
    }
    let lookup = Index { fields: vec![IndexField { path, descending: false }], ..Index::default() };
    add_index(&mut collection.indexes, &format!("{}_rows", index.name), lookup);
}

/// A constraint that a trigger enforces.
pub(crate) struct RowConstraint<'m> {
    pub(crate) key: &'m FullName,
    pub(crate) table: &'m ModelTable,
    pub(crate) index: &'m ModelIndex,
}

/// The constraints of a table that [`adapt_constraints`] has left to triggers.
pub(crate) fn list_triggered<'m>(
    key: &'m FullName,
    table: &'m ModelTable,
    translation: &TableTranslation,
) -> Vec<RowConstraint<'m>> {
    let indexes = table.indexes.iter().filter(|it| translation.row_constraints.contains(&it.name));
    indexes.map(|index| RowConstraint { key, table, index }).collect()
}

impl RowConstraint<'_> {
    /// An expression with its columns taken from `row`.
    fn qualify(&self, expression: &str, row: &str) -> String {
        let mut edits = Vec::new();
        // The expression was parsed when it was defined.
        for reference in list_row_references(expression).into_iter().flatten() {
            if let Some(qualifier) = reference.qualifier {
                edits.push((qualifier, row.to_owned()));
            } else if self.table.find_column(&reference.name).is_some() {
                edits.push((reference.bytes, format!("{row}.{}", quote_always(&reference.name))));
            }
        }
        format!("({})", apply_edits(expression, edits))
    }

    fn list_keys(&self, row: &str) -> impl Iterator<Item = String> {
        self.index.keys.iter().map(move |key| {
            let value = if key.is_expression {
                self.qualify(&key.source, row)
            } else {
                format!("{row}.{}", quote_always(&key.source))
            };
            // A column's nondeterministic collation is named too, so that changing it makes this a
            // new constraint, whose rows are verified.
            match self.table.find_key_collation(key) {
                Some(it) if key.collation.is_some() || !it.is_deterministic() => {
                    format!("({value} collate {})", quote_key(&it.key))
                }
                _ => value,
            }
        })
    }

    fn render_predicate(&self, row: &str) -> String {
        self.index.condition.as_ref().map_or("true".to_owned(), |it| self.qualify(it, row))
    }

    /// The condition that `row` conflicts with another row. The search also finds `row` itself, so
    /// a conflict means more than one match.
    fn render_search(&self, row: &str, timing: ConstraintTiming) -> String {
        let equals = if self.index.has_equal_nulls { "is not distinct from" } else { "=" };
        let pairs = self.list_keys(OTHER_ROW).zip(self.list_keys(row)).enumerate();
        let conditions = pairs.map(|(at, (other, own))| {
            format!(
                "({other} {} {own})",
                self.index.operators.get(at).map_or(equals, String::as_str)
            )
        });
        // A key is not evaluated for a row that the predicate excludes.
        let conditions: Vec<_> =
            [self.render_predicate(OTHER_ROW)].into_iter().chain(conditions).collect();
        let table = quote_key(self.key);
        let source = format!("{table} {OTHER_ROW} where {}", conditions.join(" and "));
        if timing == ConstraintTiming::Immediate {
            return format!("(select count(*) from {source}) > 1");
        }
        // By the time of a deferred search, `row` may have been changed or deleted. Two rows that
        // overlap its former keys need not overlap each other, so one match must have those keys.
        let has_keys = self.render_equal_keys(OTHER_ROW, row);
        format!("(select count(*) > 1 and bool_or({has_keys}) from {source})")
    }

    /// The condition that two rows have the same keys.
    fn render_equal_keys(&self, first: &str, second: &str) -> String {
        let pairs = self.list_keys(first).zip(self.list_keys(second));
        let tests: Vec<_> = pairs.map(|(a, b)| format!("({a} is not distinct from {b})")).collect();
        tests.join(" and ")
    }

    /// The condition for the rows that violate the constraint, which names them by their table.
    pub(crate) fn render_violation(&self) -> String {
        let row = quote_always(&self.key.name);
        let search = self.render_search(&row, ConstraintTiming::Immediate);
        format!("{} and {search}", self.render_predicate(&row))
    }

    /// Whether `table`, which is an earlier state of its table, has the same constraint.
    pub(crate) fn is_declared_by(&self, table: &ModelTable) -> bool {
        table.indexes.iter().any(|index| {
            index.name == self.index.name
                && index.restricts_rows()
                && RowConstraint { key: self.key, table, index }.render_violation()
                    == self.render_violation()
        })
    }

    /// Whether its keys have the same collations in `table`, an earlier state of its table.
    pub(crate) fn keeps_collations_of(&self, table: &ModelTable) -> bool {
        table.indexes.iter().filter(|index| index.name == self.index.name).all(|index| {
            let mut pairs = index.keys.iter().zip(&self.index.keys);
            pairs.all(|(old, new)| {
                table.find_key_collation(old) == self.table.find_key_collation(new)
            })
        })
    }

    /// Refuses a key or condition that calls a volatile function, because no search can find the
    /// rows that it made equal when they were written.
    pub(crate) fn refuse_volatile_calls(&self, catalog: &SqlCatalog) -> SqlResult<()> {
        let keys = self.index.keys.iter().filter(|key| key.is_expression).map(|key| &key.source);
        let mut facts = CodeFacts::default();
        for source in keys.chain(&self.index.condition) {
            facts.merge(&CodeFacts::of_expression(source));
        }
        let built_in = list_built_in_signatures();
        let defined = catalog.list_called_functions(&facts);
        for call in &facts.calls {
            let built_in = built_in.iter().filter(|it| call.can_mean(it.schema, it.name));
            let defined = defined.iter().filter(|it| call.can_mean(it.name().0, it.name().1));
            let mut are_volatile =
                built_in.map(|it| it.is_volatile).chain(defined.map(|it| !it.is_stable()));
            // The overload is unknown, so all of them must be volatile.
            if are_volatile.next() == Some(true) && are_volatile.all(|is_volatile| is_volatile) {
                let message = format!(
                    "index \"{}\" cannot be enforced, because the function {} is volatile",
                    self.index.name, call.name
                );
                let mut error = SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message);
                let hint = "Mark the function IMMUTABLE, or store its result in a column.";
                error.hint = Some(hint.to_owned());
                return Err(error);
            }
        }
        Ok(())
    }

    /// The SQLSTATE and the message of a violation.
    pub(super) fn describe_violation(&self) -> (SqlState, String) {
        let (code, start) = if self.index.is_unique {
            (sqlstate::UNIQUE_VIOLATION, "duplicate key value violates unique")
        } else {
            (sqlstate::EXCLUSION_VIOLATION, "conflicting key value violates exclusion")
        };
        (code, format!("{start} constraint \"{}\"", self.index.name))
    }

    /// The function and the trigger that enforce the constraint.
    pub(crate) fn render_trigger(&self, timing: ConstraintTiming) -> (SqlFunctionSource, String) {
        let name = &self.index.name;
        let function =
            format!("{FUNCTION_SCHEMA}.{}", quote_always(&format!("{name}_{}", self.key.schema)));
        let (code, message) = self.describe_violation();
        let body = format!(
            "begin
  if {} is not true then return null; end if;
  if tg_op = 'UPDATE' then
    if {} then
      if {} then return null; end if;
    end if;
  end if;
  if {} then
    raise exception using errcode = '{code}', message = {}, constraint = {};
  end if;
  return null;
end",
            self.render_predicate("new"),
            self.render_predicate("old"),
            self.render_equal_keys("new", "old"),
            self.render_search("new", timing),
            quote_string(&message),
            quote_string(name),
        );
        let source = format!(
            "create function {function}() returns trigger language plpgsql security definer as {}",
            quote_string(&body)
        );
        // Triggers fire in the order of their names, so `!` puts this one before the user's.
        let trigger = format!(
            "create trigger {} after insert or update on {} for each row execute function \
             {function}()",
            quote_always(&format!("!{name}")),
            quote_key(self.key)
        );
        (SqlFunctionSource { source, grantees: Vec::new(), owner: None }, trigger)
    }
}

/// Lists the constraints that a migration must verify because they are new since `known`, the
/// table's earlier state. Each has a SQLSTATE, a message and a condition for the violating rows.
/// Plain unique keys are omitted, because building their native index verifies them.
pub(crate) fn list_conflicts(
    key: &FullName,
    table: &ModelTable,
    composites: &[String],
    known: Option<&ModelTable>,
) -> Vec<(SqlState, String, String)> {
    let describe = |table: &ModelTable, index: &ModelIndex| {
        RowConstraint { key, table, index }.render_violation()
    };
    let known = known.iter().flat_map(|it| {
        it.indexes
            .iter()
            .filter(|index| index.restricts_rows())
            .map(move |index| describe(it, index))
    });
    let known: Vec<_> = known.collect();
    let is_scalar = |name: &str| {
        table.find_column(name).is_some_and(|column| {
            !column.column_type.is_array
                && !composites.contains(&column.name)
                && render_type(&column.column_type) != "jsonb"
        })
    };
    let is_plain = |index: &ModelIndex| {
        index.is_unique
            && !index.has_equal_nulls
            && !table.has_nondeterministic_key(index)
            && index.condition.is_none()
            && index.list_columns().filter(|name| is_scalar(name)).count() == index.keys.len()
    };
    let indexes = table.indexes.iter().filter(|index| index.restricts_rows() && !is_plain(index));
    let conflicts = indexes.map(|index| {
        let (code, message) = RowConstraint { key, table, index }.describe_violation();
        (code, message, describe(table, index))
    });
    conflicts.filter(|(.., filter)| !known.contains(filter)).collect()
}
