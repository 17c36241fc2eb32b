//! Sequences, including those of `serial` and identity columns.

use aerodb_proto::SqlSequenceBounds;
use aerodb_sql::{SqlError, SqlResult};

use super::reader::DefinitionReader;
use super::tables::USE_COLLECTION_API;
use crate::model::{
    DefinitionModel, ElementType, ModelSequence, ValueSource, report_duplicate_relation,
    report_missing_relation,
};
use crate::syntax::cursor::{StatementCursor, exceed, refuse};
use crate::syntax::names::ObjectKey;

/// The sequences of a cluster.
const SEQUENCES_MAX: usize = 2_000;
const DEFAULT_SEQUENCE: ModelSequence =
    ModelSequence { start: 1, increment: 1, bounds: None, owner: None, grants: None };

/// Whether `maximum` is that of `smallint` or `integer`.
fn is_type_maximum(maximum: i64) -> bool {
    maximum == i64::from(i16::MAX) || maximum == i64::from(i32::MAX)
}

/// Removes the bounds that nodes below feature level 10 discard when they read a definition.
/// Returns whether there were any.
pub(crate) fn remove_type_bounds(model: &mut DefinitionModel) -> bool {
    let mut has_removed = false;
    for sequence in model.sequences.values_mut() {
        let removed = sequence.bounds.take_if(|it| !it.cycles && is_type_maximum(it.maximum));
        has_removed |= removed.is_some();
    }
    has_removed
}

impl DefinitionReader {
    pub(super) fn create_sequence(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let (is_optional, key) = (cursor.eat("if not exists"), cursor.read_key()?);
        let mut sequence = DEFAULT_SEQUENCE;
        self.read_sequence_options(cursor, &mut sequence)?;
        if self.model.has_relation(&key) {
            return self.fail_unless(is_optional, report_duplicate_relation(&key));
        }
        self.add_sequence(key, sequence).map(drop)
    }

    pub(super) fn alter_sequence(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let (is_optional, key) = (cursor.eat("if exists"), cursor.read_key()?);
        let Some(mut sequence) = self.model.sequences.get(&key).cloned() else {
            cursor.take_until(&[]);
            return self.fail_unless(is_optional, report_missing_relation(&key));
        };
        if cursor.is_at("owner to") || cursor.is_at("rename to") {
            return self.change_sequence_name(cursor, &key);
        }
        if self.is_identity_sequence(&key) && cursor.tokens.contains("owned by") {
            return Err(refuse("a new owner of an identity sequence", "Use DROP IDENTITY."));
        }
        // The declared bounds of other sequences are not stored.
        let has_bounds = sequence.bounds.is_some()
            || ["minvalue", "maxvalue"].iter().all(|it| cursor.tokens.contains(it));
        self.read_sequence_options(cursor, &mut sequence)?;
        if !has_bounds && sequence.bounds.is_some_and(|it| it.cycles) {
            return Err(refuse("adding CYCLE without bounds", "State MINVALUE and MAXVALUE too."));
        }
        if let Some((table, _)) = &sequence.owner {
            self.edit_table(table, USE_COLLECTION_API)?;
        }
        self.remove_implied_bounds(&mut sequence);
        self.model.sequences.insert(key, sequence);
        Ok(())
    }

    /// Creates the sequence of a `serial` column.
    pub(super) fn add_owned_sequence(
        &mut self,
        table: &ObjectKey,
        column: &str,
    ) -> SqlResult<ObjectKey> {
        let owner = Some((table.clone(), column.to_owned()));
        let key = self.name_sequence(table, column);
        self.add_sequence(key, ModelSequence { owner, ..DEFAULT_SEQUENCE })
    }

    /// Reads the options that can follow `AS IDENTITY`, and creates the sequence.
    pub(super) fn read_identity_sequence(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        table: &ObjectKey,
        column: &str,
    ) -> SqlResult<ObjectKey> {
        let (mut key, mut sequence) = (self.name_sequence(table, column), DEFAULT_SEQUENCE);
        if cursor.eat("(") {
            if cursor.eat("sequence name") {
                key = (table.0.clone(), cursor.read_key()?.1);
            }
            self.read_sequence_options(cursor, &mut sequence)?;
            cursor.expect(")")?;
        }
        sequence.owner = Some((table.clone(), column.to_owned()));
        self.add_sequence(key, sequence)
    }

    fn name_sequence(&self, table: &ObjectKey, column: &str) -> ObjectKey {
        (table.0.clone(), self.choose_relation_name(table, column, "seq"))
    }

    fn add_sequence(
        &mut self,
        key: ObjectKey,
        mut sequence: ModelSequence,
    ) -> SqlResult<ObjectKey> {
        self.require_table_schema(&key.0)?;
        if self.model.has_relation(&key) {
            return Err(report_duplicate_relation(&key));
        }
        if self.model.sequences.len() >= SEQUENCES_MAX {
            return Err(exceed("sequences_max", SEQUENCES_MAX));
        }
        if !self.is_loading() {
            let defaults = self.model.list_sequence_defaults(&key.0);
            sequence.change_grants(|grants| *grants = defaults);
        }
        self.remove_implied_bounds(&mut sequence);
        self.model.sequences.insert(key.clone(), sequence);
        self.is_stale = true;
        Ok(key)
    }

    /// Dumps state the maximum of every `serial` and identity column. The column's type enforces
    /// it, and only a sequence without bounds can use the collection's counter of IDs.
    fn remove_implied_bounds(&self, sequence: &mut ModelSequence) {
        if self.is_loading() {
            return;
        }
        let Some((table, name)) = &sequence.owner else { return };
        let column = self.model.tables.get(table).and_then(|table| table.find_column(name));
        let Some(column) = column else { return };
        let column_maximum = match &self.model.resolve_type(&column.column_type).element {
            ElementType::BuiltIn(name) if name == "smallint" => i64::from(i16::MAX),
            ElementType::BuiltIn(name) if name == "integer" => i64::from(i32::MAX),
            _ => return,
        };
        sequence.bounds.take_if(|it| {
            !it.cycles && is_type_maximum(it.maximum) && it.maximum >= column_maximum
        });
    }

    fn read_sequence_options(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        sequence: &mut ModelSequence,
    ) -> SqlResult<()> {
        let (mut start, mut minimum) = (None, None);
        let mut bounds = sequence.bounds.unwrap_or(SqlSequenceBounds {
            minimum: sequence.start.min(1),
            maximum: i64::MAX,
            cycles: false,
        });
        let mut type_maximum = i64::MAX;
        let mut maximum = None;
        while !cursor.is_done() && !cursor.is_at(")") {
            let option = *cursor;
            if cursor.eat_any(&["start with", "start"]).is_some() {
                start = Some(cursor.read_integer()?);
            } else if cursor.eat_any(&["increment by", "increment"]).is_some() {
                sequence.increment = cursor.read_integer()?;
                if sequence.increment < 1 {
                    return Err(option.refuse_next("Use a positive increment."));
                }
            } else if cursor.eat("minvalue") {
                minimum = Some(cursor.read_integer()?);
            } else if cursor.eat("maxvalue") {
                maximum = Some(cursor.read_integer()?);
            } else if cursor.eat("no maxvalue") {
                bounds.maximum = type_maximum;
            } else if let Some(option) = cursor.eat_any(&["cycle", "no cycle"]) {
                bounds.cycles = option == "cycle";
            } else if cursor.eat("cache") {
                cursor.read_integer()?;
            } else if cursor.eat("as") {
                // The maximum of the former type gives way to that of the new one.
                if is_type_maximum(bounds.maximum) {
                    bounds.maximum = i64::MAX;
                }
                type_maximum = match cursor.read_name()?.as_str() {
                    "smallint" | "int2" => i16::MAX.into(),
                    "integer" | "int" | "int4" => i32::MAX.into(),
                    _ => i64::MAX,
                };
            } else if cursor.eat("owned by") {
                sequence.owner = self.read_owning_column(cursor)?;
            } else if cursor.eat("no minvalue") {
                bounds.minimum = 1;
            } else {
                return Err(cursor.refuse_next("Remove it. To restart a sequence, call setval."));
            }
        }
        sequence.start = start.unwrap_or(minimum.map_or(sequence.start, |minimum| {
            if sequence.start == 1 { minimum } else { sequence.start }
        }));
        bounds.minimum = minimum.unwrap_or(bounds.minimum);
        bounds.maximum = maximum.unwrap_or(bounds.maximum).min(type_maximum);
        // `aerodb move` states the start and the maximum of a sequence, but not its minimum.
        if minimum.is_none() && !bounds.cycles && is_type_maximum(bounds.maximum) {
            bounds.minimum = bounds.minimum.min(sequence.start);
        }
        sequence.bounds = (bounds.cycles || bounds.maximum < i64::MAX).then_some(bounds);
        if sequence.bounds.is_some() && !(bounds.minimum..=bounds.maximum).contains(&sequence.start)
        {
            return Err(SqlError::new("22023", "START must be between MINVALUE and MAXVALUE"));
        }
        Ok(())
    }

    fn read_owning_column(
        &mut self,
        cursor: &mut StatementCursor<'_>,
    ) -> SqlResult<Option<(ObjectKey, String)>> {
        if cursor.eat("none") {
            return Ok(None);
        }
        let first = cursor.read_name()?;
        cursor.expect(".")?;
        let second = cursor.read_name()?;
        let (table, column) = if cursor.eat(".") {
            ((first, second), cursor.read_name()?)
        } else {
            (("public".to_owned(), first), second)
        };
        self.edit_table(&table, USE_COLLECTION_API)?.require_column(&column)?;
        Ok(Some((table, column)))
    }

    fn is_identity_sequence(&self, key: &ObjectKey) -> bool {
        let owner = self.model.sequences.get(key).and_then(|sequence| sequence.owner.as_ref());
        let column =
            owner.and_then(|(table, name)| self.model.tables.get(table)?.find_column(name));
        column.is_some_and(|column| {
            matches!(&column.source, ValueSource::Identity { sequence, .. }
                if sequence == key)
        })
    }

    /// Drops the sequences of a table, or of one of its columns.
    pub(crate) fn drop_owned_sequences(&mut self, table: &ObjectKey, column: Option<&str>) {
        let dropped = self.model.sequences.extract_if(.., |_, sequence| {
            let owner = sequence.owner.as_ref();
            owner.is_some_and(|it| it.0 == *table && column.is_none_or(|name| name == it.1))
        });
        for (key, _) in dropped {
            self.dropped_sequences.push(key);
            self.revalidates_all = true;
        }
    }

    pub(super) fn drop_sequence(
        &mut self,
        key: &ObjectKey,
        is_optional: bool,
        cascades: bool,
    ) -> SqlResult<()> {
        if self.is_identity_sequence(key) {
            let message = format!("cannot drop sequence {} because a column requires it", key.1);
            return Err(SqlError::new("2BP01", message));
        }
        if self.model.sequences.remove(key).is_none() {
            return self.fail_unless(is_optional, report_missing_relation(key));
        }
        self.spend(self.measure_model())?;
        self.dropped_sequences.push(key.clone());
        let mut dependents = Vec::new();
        for (name, table) in &mut self.model.tables {
            for column in table.columns.iter_mut().filter(|it| it.source.sequence() == Some(key)) {
                column.source = ValueSource::Plain;
                dependents.push(format!("the default of {}.{}", name.1, column.name));
            }
        }
        self.report_dependents(&format!("sequence {}", key.1), dependents, cascades)
    }
}
