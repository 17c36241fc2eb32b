//! *Annotations*: clauses that have no effect in AeroDB, such as `UNLOGGED`, `CLUSTER ON` and
//! `WITH (fillfactor = 70)`. They are recorded on an object or on a part of it, such as a column,
//! so that the system catalog reports them as PostgreSQL does.
//!
//! They are kept in `model.objects`. An annotation is a list of strings, which is empty for a
//! flag such as `UNLOGGED`.

use aerodb_sql::catalog::names::find_quoted_body;
use aerodb_sql::{FullName, SqlResult};

use super::database_settings::read_setting_name;
use super::reader::DefinitionReader;
use crate::model::{AnnotationKind, ObjectName, ObjectPart, PartKind};
use crate::rendering::settings::TEMPORARY_MARK;
use crate::syntax::cursor::StatementCursor;

/// The actions of `ALTER TABLE` that restate what every table has.
const DEFAULT_ACTIONS: [&str; 2] = ["set access method heap", "set without oids"];

/// How a list of options changes those that an object has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OptionChange {
    Set,
    Reset,
}

impl OptionChange {
    /// Reads `SET` or `RESET`, if a list of options follows.
    pub(super) fn read(cursor: &mut StatementCursor<'_>) -> Option<Self> {
        if !cursor.is_at("set (") && !cursor.is_at("reset (") {
            return None;
        }
        cursor
            .eat_any(&["set", "reset"])
            .map(|verb| if verb == "set" { Self::Set } else { Self::Reset })
    }

    /// Reads a list of options, and returns the `known` ones with its changes.
    pub(super) fn apply(
        self,
        list: &mut StatementCursor<'_>,
        known: &[String],
    ) -> SqlResult<Vec<String>> {
        let mut options = known.to_vec();
        list.read_group(|cursor| {
            let name = read_setting_name(cursor)?;
            let written = if cursor.eat("=") { cursor.take_until(&[","]) } else { "true" };
            options.retain(|option| option.split('=').next() != Some(name.as_str()));
            // Options with a prefix belong to AeroDB, or to a TOAST table.
            if self == Self::Set && !name.contains('.') {
                options.push(format!(
                    "{name}={}",
                    written.trim_matches(['\'', '"']).to_ascii_lowercase()
                ));
            } else if self == Self::Set && name == TEMPORARY_MARK {
                options.push(name);
            }
            Ok(())
        })?;
        Ok(options)
    }
}

fn read_version(cursor: &mut StatementCursor<'_>) -> SqlResult<String> {
    cursor.read_string().or_else(|_| cursor.read_name())
}

impl DefinitionReader {
    /// Marks the table whose record holds the annotations of `object` as changed, so that it is
    /// stored again.
    pub(super) fn touch_record(&mut self, object: &ObjectName) {
        let ObjectName::Relation(key) = object else { return };
        // An owned sequence is stored with its table, and a shared partition with its parent.
        let owner = self.model.sequences().get(key).and_then(|sequence| sequence.owner.clone());
        let parent = owner
            .map(|(table, _)| table)
            .or_else(|| Some(self.model.find_shared_table(key)?.0.clone()));
        if let Some(table) = self.model.objects.tables_mut().get_mut(parent.as_ref().unwrap_or(key))
        {
            // `origin` is the index of the statement that changed the table, or `None` if none has.
            table.origin = self.origin;
        }
    }

    /// Sets the annotation `kind` to `values`, or removes it if they are `None`.
    pub(super) fn annotate_object(
        &mut self,
        object: &ObjectName,
        part: ObjectPart,
        kind: AnnotationKind,
        values: Option<Vec<String>>,
    ) {
        // Stored definitions and project files are SQL that AeroDB has rendered, and can spell a
        // value differently from the original statement. Keep the recorded value for them.
        // Project files can still set flags and remove annotations, which involves no spelling.
        // Nor do privileges, or the type and the minimum of a sequence.
        let has_spelling = !matches!(
            kind,
            AnnotationKind::SequenceType
                | AnnotationKind::SequenceMinimum
                | AnnotationKind::TypePrivileges
                | AnnotationKind::DatabasePrivileges
                | AnnotationKind::Owner
        );
        let keeps_recorded = self.is_loading()
            || (self.is_reading_files
                && has_spelling
                && values.as_ref().is_some_and(|it| !it.is_empty()));
        if keeps_recorded
            || self.model.objects.find_annotation(object, &part, kind) == values.as_deref()
        {
            return;
        }
        let annotations =
            &mut self.model.objects.edit(object).parts.entry(part).or_default().annotations;
        annotations.remove(&kind);
        annotations.extend(values.map(|values| (kind, values)));
        self.touch_record(object);
    }

    /// Records a clause of the relation `key`, or of one of its parts.
    pub(super) fn annotate(
        &mut self,
        key: &FullName,
        part: ObjectPart,
        kind: AnnotationKind,
        values: Vec<String>,
    ) {
        self.annotate_object(&ObjectName::Relation(key.clone()), part, kind, Some(values));
    }

    pub(super) fn remove_annotation(
        &mut self,
        key: &FullName,
        part: ObjectPart,
        kind: AnnotationKind,
    ) {
        self.annotate_object(&ObjectName::Relation(key.clone()), part, kind, None);
    }

    /// Removes the annotation `kind` from all parts of a table, and sets it on `to`.
    fn move_annotation(&mut self, key: &FullName, kind: AnnotationKind, to: Option<ObjectPart>) {
        for part in self.model.list_parts(&ObjectName::Relation(key.clone()), None) {
            self.remove_annotation(key, part, kind);
        }
        if let Some(part) = to {
            self.annotate(key, part, kind, Vec::new());
        }
    }

    /// Records the list of options at `list`.
    pub(super) fn annotate_options(
        &mut self,
        mut list: StatementCursor<'_>,
        key: &FullName,
        part: ObjectPart,
        change: OptionChange,
    ) -> SqlResult<()> {
        let object = ObjectName::Relation(key.clone());
        let known = self.model.objects.find_annotation(&object, &part, AnnotationKind::Options);
        let options = change.apply(&mut list, known.unwrap_or_default())?;
        let options = (!options.is_empty()).then_some(options);
        self.annotate_object(&object, part, AnnotationKind::Options, options);
        Ok(())
    }

    /// Applies the next action of `ALTER TABLE` if it is only an annotation. Returns whether it is.
    pub(super) fn apply_inert_action(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
    ) -> SqlResult<bool> {
        // The source of a table with a custom owner includes this clause.
        if cursor.is_at("force") || cursor.is_at("no force") {
            self.revalidated.insert(key.clone());
        }
        // `holder` is the part that gets the annotation, or `None` to remove it. `FORCE ROW LEVEL
        // SECURITY` affects only custom owners: `postgres` bypasses policies, as in Supabase.
        let (kind, holder) = if cursor.eat("force row level security") {
            (AnnotationKind::ForcedRowSecurity, Some(ObjectPart::WHOLE))
        } else if cursor.eat("no force row level security") {
            (AnnotationKind::ForcedRowSecurity, None)
        } else if cursor.eat("set unlogged") {
            (AnnotationKind::Unlogged, Some(ObjectPart::WHOLE))
        } else if cursor.eat("set logged") {
            (AnnotationKind::Unlogged, None)
        } else if cursor.eat("cluster on") {
            (
                AnnotationKind::Clustered,
                Some(ObjectPart::new(PartKind::Index, &cursor.read_name()?)),
            )
        } else if cursor.eat("set without cluster") {
            (AnnotationKind::Clustered, None)
        } else {
            return Ok(cursor.eat_default_tablespace("set tablespace")
                || cursor.eat_any(&DEFAULT_ACTIONS).is_some());
        };
        self.move_annotation(key, kind, holder);
        Ok(true)
    }

    /// Reads what follows `REPLICA IDENTITY`. Only `FULL` has an effect.
    pub(super) fn set_replica_identity(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
    ) -> SqlResult<()> {
        let kind = cursor.eat_any(&["full", "default", "nothing", "using index"]);
        // `NOTHING` is recorded on the table, `USING INDEX` on the index, and `FULL` as a flag.
        let holder = match kind {
            Some("nothing") => Some(ObjectPart::WHOLE),
            Some("using index") => Some(ObjectPart::new(PartKind::Index, &cursor.read_name()?)),
            Some(_) => None,
            None => return Err(cursor.reject("FULL, DEFAULT, NOTHING or USING INDEX")),
        };
        if let Some(table) = self.model.objects.tables_mut().get_mut(key) {
            table.has_full_identity = kind == Some("full");
        }
        self.move_annotation(key, AnnotationKind::ReplicaIdentity, holder);
        Ok(())
    }

    /// Reads the value of `STORAGE` or `STATISTICS` of a column.
    pub(super) fn annotate_column(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
        column: &str,
        kind: AnnotationKind,
    ) -> SqlResult<()> {
        let part = ObjectPart::new(PartKind::Column, column);
        if cursor.eat("default") {
            self.remove_annotation(key, part, kind);
        } else if kind == AnnotationKind::Storage {
            self.annotate(key, part, kind, vec![cursor.read_name()?]);
        } else {
            self.annotate(key, part, kind, vec![cursor.read_integer()?.to_string()]);
        }
        Ok(())
    }

    /// Records the options of `CREATE EXTENSION`, which do not affect built-in functions.
    pub(super) fn annotate_new_extension(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        name: String,
    ) -> SqlResult<()> {
        let object = ObjectName::Extension(name);
        // Rendered SQL omits the schema, and must keep the recorded one.
        if self.is_strict() {
            let mut path = self.search_path.iter().flatten().map(String::as_str);
            let current = path.find(|schema| self.require_known_schema(schema).is_ok());
            let schema = current.unwrap_or("public").to_owned();
            self.model.objects.annotate(&object, AnnotationKind::Schemas, vec![schema]);
        }
        while let Some(option) = cursor.eat_any(&["with", "cascade", "schema", "version"]) {
            let (kind, value) = match option {
                "schema" => (AnnotationKind::Schemas, cursor.read_name()?),
                "version" => (AnnotationKind::Version, read_version(cursor)?),
                _ => continue,
            };
            self.model.objects.annotate(&object, kind, vec![value]);
        }
        Ok(())
    }

    /// Reads what follows `ALTER EXTENSION`. Built-in functions have one version and do not move,
    /// so only `pg_extension` shows a change.
    pub(super) fn alter_extension(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let object = ObjectName::Extension(cursor.read_name()?);
        if cursor.eat("set schema") {
            let schema = cursor.read_name()?;
            if self.is_strict() {
                self.require_known_schema(&schema)?;
            }
            self.model.objects.annotate(&object, AnnotationKind::Schemas, vec![schema]);
        } else if cursor.eat("update") {
            let version = if cursor.eat("to") { vec![read_version(cursor)?] } else { Vec::new() };
            self.model.objects.annotate(&object, AnnotationKind::Version, version);
        }
        cursor.take_until(&[]);
        Ok(())
    }

    /// Keeps the body of a routine for `prosrc`, if the statement `written` was applied as
    /// `truncated` because that body has long identifiers.
    pub(super) fn annotate_written_body(
        &mut self,
        written: &str,
        truncated: &str,
    ) -> SqlResult<()> {
        let bodies: Vec<_> =
            [truncated, written].into_iter().filter_map(find_quoted_body).collect();
        if bodies.first() == bodies.last() {
            return Ok(());
        }
        let catalog = self.compile()?.catalog();
        let created = catalog.functions().find(|function| function.source() == truncated);
        let object = created.map(|function| ObjectName::from(catalog.identify_function(function)));
        if let Some(object) = object {
            self.model.objects.annotate(&object, AnnotationKind::WrittenBody, bodies);
        }
        Ok(())
    }

    /// Records the sort order of a label that is about to be inserted at `position`. As in
    /// PostgreSQL, the other labels keep theirs while a `real` fits between its neighbors.
    pub(super) fn order_new_label(&mut self, key: &FullName, position: usize) {
        let mut orders = self.model.list_label_orders(key);
        let order = match (orders[..position].last().copied(), orders.get(position).copied()) {
            (Some(before), Some(after)) => {
                let middle = before.midpoint(after);
                if before < middle && middle < after {
                    middle
                } else {
                    // No `real` lies between the neighbors, so renumber all labels from 1.
                    orders = (1..=orders.len()).map(|number| number as f32).collect();
                    position as f32 + 0.5
                }
            }
            (None, Some(first)) => first - 1.0,
            (last, None) => last.unwrap_or(0.0) + 1.0,
        };
        orders.insert(position, order);
        self.record_label_orders(key, &orders);
    }

    /// Forgets the sort order of the label at `position`, which is about to be removed.
    pub(super) fn remove_label_order(&mut self, key: &FullName, position: usize) {
        let mut orders = self.model.list_label_orders(key);
        orders.remove(position);
        self.record_label_orders(key, &orders);
    }

    fn record_label_orders(&mut self, key: &FullName, orders: &[f32]) {
        let orders = Some(orders.iter().map(ToString::to_string).collect());
        self.annotate_object(
            &ObjectName::Type(key.clone()),
            ObjectPart::WHOLE,
            AnnotationKind::LabelOrder,
            orders,
        );
    }
}
