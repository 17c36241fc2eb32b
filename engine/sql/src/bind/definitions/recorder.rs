//! Records what each name resolves to while a definition is bound. Statements that run have no
//! recorder, and the `note_` methods then do nothing.
//!
//! An *item* is a relation in a `FROM` clause. Items are numbered in the order of binding, and a
//! column is traced back to its item by its slot (its position in the executor's row).

use std::sync::{Arc, OnceLock};

use crate::base::{FullName, SourcePosition, SqlError, SqlResult};
use crate::bind::{BoundRelation, QueryBinder};
use crate::catalog::SqlTable;
use crate::catalog::names::{BoundNames, CatalogObject, NameForm, NameTarget, NameUse};
use crate::catalog::system::LISTED_TEMPORARY_SCHEMA;
use crate::plan::{BoundExpr, ExprKind};
use crate::syntax::tree::{ModifyAction, ModifySyntax, QualifiedName, SyntaxExpr, TypeSyntax};
use crate::value::{RowType, SqlType, SqlValue};

/// The kind of definition that is being bound.
#[derive(Clone, Copy, PartialEq)]
pub(in crate::bind) enum RecordedSource {
    /// The query of `CREATE VIEW`, in which everything must resolve.
    NewView,
    /// A stored query or expression.
    Expression,
    /// A stored function or trigger.
    Routine,
}

/// An item of a `FROM` clause, or the table of a policy.
struct RecordedItem {
    /// The slot of the first column.
    base: usize,
    /// The slot that is null if an outer join found no row of this item.
    marker: usize,
    /// Its columns before an alias renames them.
    row_type: Arc<RowType>,
    /// The table, view or composite type that declares those columns.
    key: Option<FullName>,
    /// Whether this is the table to which the policy or expression belongs.
    is_own_table: bool,
}

/// A string literal that may turn out to name a relation or an enum label.
struct RecordedLiteral {
    text: String,
    position: SourcePosition,
    inferred_type: Arc<OnceLock<SqlType>>,
}

/// Collects the [`BoundNames`] of one definition.
pub(in crate::bind) struct NameRecorder {
    pub(in crate::bind) source: RecordedSource,
    pub(in crate::bind) names: BoundNames,
    items: Vec<RecordedItem>,
    literals: Vec<RecordedLiteral>,
}

impl NameRecorder {
    pub(in crate::bind) fn new(source: RecordedSource) -> Box<Self> {
        let names = BoundNames::default();
        Box::new(Self { source, names, items: Vec::new(), literals: Vec::new() })
    }

    /// The number of the item whose row or column `bound` reads.
    fn find_item(&self, bound: &BoundExpr) -> Option<usize> {
        let mut innermost = bound;
        while let Some(operand) = innermost.operands.first() {
            innermost = operand;
        }
        let slot = innermost.as_slot()?;
        self.items.iter().position(|item| {
            item.marker == slot
                || (item.base..item.base + item.row_type.fields.len()).contains(&slot)
        })
    }

    /// Records the read of a column, an undeclared field or a whole row.
    fn add_item_read(&mut self, bound: &BoundExpr, form: NameForm, position: SourcePosition) {
        let Some(number) = self.find_item(bound) else { return };
        let item = &self.items[number];
        let mut used = NameUse { object: None, target: NameTarget::Item(number), form, position };
        match (&bound.kind, &item.key) {
            (ExprKind::Slot(slot), _) if *slot == item.marker => {}
            (ExprKind::Slot(slot), Some(key)) => {
                let (name, _) = &item.row_type.fields[slot - item.base];
                used.object = Some(CatalogObject::column(key, name));
            }
            (ExprKind::Slot(slot), None) => {
                used.target = NameTarget::DerivedColumn { item: number, column: slot - item.base };
            }
            (ExprKind::Member(name), Some(key)) => {
                used.object = Some(CatalogObject::column(key, name));
            }
            // The whole row of a subquery. It is bound as a `CASE` that tests the marker.
            (ExprKind::Case, None) => {
                let columns = item.row_type.fields.iter().map(|(name, _)| name.clone()).collect();
                used.target = NameTarget::DerivedRow { item: number, columns };
            }
            _ => {}
        }
        self.names.uses.push(used);
    }
}

impl QueryBinder<'_> {
    pub(in crate::bind) fn is_recording(&self, source: RecordedSource) -> bool {
        self.recorder.as_ref().is_some_and(|recorder| recorder.source == source)
    }

    /// Records that the name at `position` refers to a catalog object.
    pub(in crate::bind) fn note_object(
        &mut self,
        object: CatalogObject,
        form: NameForm,
        position: SourcePosition,
    ) {
        let Some(recorder) = &mut self.recorder else { return };
        let target = NameTarget::Catalog;
        recorder.names.uses.push(NameUse { object: Some(object), target, form, position });
    }

    /// Records a name that refers to no catalog object, such as a variable.
    pub(in crate::bind) fn note_target(&mut self, target: NameTarget) {
        let Some(recorder) = &mut self.recorder else { return };
        let position = SourcePosition::default();
        recorder.names.uses.push(NameUse {
            object: None,
            target,
            form: NameForm::Implied,
            position,
        });
    }

    /// Handles an unresolved name. A stored definition can name a missing object, so the name is
    /// recorded and bound as null, and binding continues. Any other statement fails with `error`.
    pub(in crate::bind) fn skip_unresolved(
        &mut self,
        name: &str,
        error: SqlError,
    ) -> SqlResult<BoundExpr> {
        if self.recorder.is_none() || self.is_recording(RecordedSource::NewView) {
            return Err(error);
        }
        self.note_target(NameTarget::Unresolved(name.to_owned()));
        Ok(BoundExpr::constant(SqlValue::Null, SqlType::Dynamic))
    }

    /// Records a call of a built-in or unknown function.
    pub(in crate::bind) fn note_other_call(&mut self, name: &QualifiedName) {
        let Some(recorder) = &mut self.recorder else { return };
        let schema = name.schema.clone().unwrap_or_default();
        recorder.names.other_calls.insert(FullName::new(schema, name.name.clone()));
    }

    /// Numbers a new item. `row_type` has its columns as they were declared.
    pub(in crate::bind) fn note_item(&mut self, relation: &BoundRelation, row_type: &Arc<RowType>) {
        let Some(recorder) = &mut self.recorder else { return };
        recorder.items.push(RecordedItem {
            base: relation.base,
            marker: relation.marker,
            row_type: row_type.clone(),
            key: None,
            is_own_table: false,
        });
        self.note_item_type(&SqlType::Row(row_type.clone()));
    }

    /// Records that the columns of the latest item are those of `row_type`.
    pub(in crate::bind) fn note_item_type(&mut self, row_type: &SqlType) {
        if let Some(item) = self.recorder.as_mut().and_then(|recorder| recorder.items.last_mut()) {
            let temporary = self.temporary_tables.iter().find(
                |table| matches!(row_type, SqlType::Row(it) if Arc::ptr_eq(it, &table.row_type)),
            );
            item.key = match temporary {
                Some(table) => Some(FullName::new(LISTED_TEMPORARY_SCHEMA, &table.definition.name)),
                None => self.catalog.find_type_key(row_type).cloned(),
            };
        }
    }

    pub(in crate::bind) fn note_grouping_by_key(&mut self, table: &SqlTable) {
        if let Some(recorder) = &mut self.recorder {
            let key = table.full_name();
            recorder.names.grouped_by_key.insert(key);
        }
    }

    pub(in crate::bind) fn note_system_catalog(&mut self) {
        if let Some(recorder) = &mut self.recorder {
            recorder.names.needs_system_catalog = true;
        }
    }

    /// Marks the latest item as the table `key`, to which the expression belongs.
    pub(in crate::bind) fn note_own_table(&mut self, key: &FullName) {
        if let Some(item) = self.recorder.as_mut().and_then(|recorder| recorder.items.last_mut()) {
            item.key = Some(key.clone());
            item.is_own_table = true;
        }
    }

    /// Records the table or view that the latest item reads. `aliased_columns` is the number of
    /// columns that its alias renames: 2 for `t AS x (a, b)`, and `None` without an alias.
    pub(in crate::bind) fn note_relation(
        &mut self,
        aliased_columns: Option<usize>,
        at: SourcePosition,
    ) {
        let Some(item) = self.recorder.as_ref().and_then(|it| it.items.last()) else { return };
        let Some(key) = item.key.clone() else { return };
        // An alias names columns by position, so none of them can be dropped.
        let row_type = item.row_type.clone();
        for (name, _) in row_type.fields.iter().take(aliased_columns.unwrap_or(0)) {
            self.note_object(CatalogObject::column(&key, name), NameForm::Implied, at);
        }
        let form =
            if aliased_columns.is_some() { NameForm::Qualified } else { NameForm::Unaliased };
        self.note_object(CatalogObject::Relation(key), form, at);
    }

    /// Records the target of a write, and the columns that it lists.
    pub(in crate::bind) fn note_write(&mut self, modify: &ModifySyntax) {
        if self.recorder.is_none() {
            return;
        }
        let Some(relation) = self.catalog.identify_type(&modify.table, self.path) else { return };
        let mut columns = Vec::new();
        for action in modify.action.list_actions() {
            let change = match action {
                ModifyAction::Change { change, .. } => Some(change),
                ModifyAction::Insert { columns: listed, conflict, .. } => {
                    columns.extend(listed);
                    columns.extend(conflict.iter().flat_map(|conflict| &conflict.columns));
                    conflict.as_ref().and_then(|conflict| conflict.update.as_ref())
                }
                ModifyAction::Copy(copy) => {
                    columns.extend(&copy.columns);
                    None
                }
                ModifyAction::Merge(_) => None,
            };
            columns.extend(change.iter().flat_map(|it| &it.assignments).map(|(name, _)| name));
        }
        for name in columns {
            let column = CatalogObject::column(relation.key(), name);
            self.note_object(column, NameForm::Implied, modify.position);
        }
        let form = if modify.alias.is_some() { NameForm::Qualified } else { NameForm::Unaliased };
        self.note_object(relation, form, modify.position);
    }

    /// Records the columns that an `INSERT` without a column list assigns.
    pub(in crate::bind) fn note_leading_columns(&mut self, count: usize, table: &SqlTable) {
        if self.recorder.is_none() {
            return;
        }
        let key = table.full_name();
        for column in table.definition.columns.iter().take(count) {
            let column = CatalogObject::column(&key, &column.name);
            self.note_object(column, NameForm::Implied, SourcePosition::default());
        }
    }

    /// Records the dotted name `path`, which resolved to `bound`.
    pub(in crate::bind) fn note_name(
        &mut self,
        path: &[String],
        bound: &BoundExpr,
        at: SourcePosition,
    ) {
        let Some(recorder) = &self.recorder else { return };
        // One part follows the relation in `t.id`, and none in the whole row `t`, which is bound as
        // a `CASE`.
        let parts_after = usize::from(bound.kind != ExprKind::Case);
        if let Some(item) = recorder.find_item(bound).map(|number| &recorder.items[number])
            && let Some(key) = &item.key
            && path.len() > parts_after
        {
            let form = NameForm::Qualifier { parts_after, is_own_table: item.is_own_table };
            self.note_object(CatalogObject::Relation(key.clone()), form, at);
        }
        self.note_read(bound, 0, at);
        // Also record a more explicit spelling of the name, for rewriting the definition.
        self.pin_name(path, bound, at);
    }

    /// Records a column that is read without being named, as by `*`.
    pub(in crate::bind) fn note_implied(&mut self, column: &BoundExpr) {
        self.note_read(column, 0, SourcePosition::default());
    }

    /// Records the variable, field or column that `bound` reads. `parts_after` counts the parts of
    /// the dotted name that follow it: 1 for `address` in `address.city`.
    fn note_read(&mut self, bound: &BoundExpr, parts_after: usize, position: SourcePosition) {
        let Some(recorder) = &mut self.recorder else { return };
        let form = NameForm::PathPart { parts_after };
        match bound.kind {
            ExprKind::Variable(index) => self.note_target(NameTarget::Variable(index)),
            ExprKind::Field(_) => {
                self.note_read(&bound.operands[0], parts_after + 1, position);
                self.note_field(bound, form, position);
            }
            // A column that `USING` merges.
            ExprKind::Cast(..) | ExprKind::Coalesce => {
                bound.operands.iter().for_each(|side| self.note_implied(side));
            }
            _ => recorder.add_item_read(bound, form, position),
        }
    }

    /// Records the field that `bound` reads from a row value.
    pub(in crate::bind) fn note_field(
        &mut self,
        bound: &BoundExpr,
        form: NameForm,
        at: SourcePosition,
    ) {
        if self.recorder.is_some()
            && let ExprKind::Field(index) = bound.kind
            && let SqlType::Row(row_type) = &bound.operands[0].result
        {
            match self.catalog.find_type_key(&bound.operands[0].result) {
                Some(key) => {
                    let column = CatalogObject::column(key, &row_type.fields[index].0);
                    self.note_object(column, form, at);
                }
                None => self.note_target(NameTarget::Output(index)),
            }
        }
    }

    pub(in crate::bind) fn note_type(&mut self, syntax: &TypeSyntax) {
        if self.recorder.is_none() {
            return;
        }
        match syntax {
            TypeSyntax::Array(element) => self.note_type(element),
            TypeSyntax::Named(name, position) => {
                if let Some(object) = self.catalog.identify_type(name, self.path) {
                    self.note_object(object, NameForm::TypeName, *position);
                }
            }
            TypeSyntax::TypeOf(parts, position) => {
                if let Some((column, table)) = parts.split_last()
                    && let Ok(table) = QualifiedName::from_parts(table.to_vec())
                    && let Some(relation) = self.catalog.identify_type(&table, self.path)
                {
                    let column = CatalogObject::column(relation.key(), column);
                    self.note_object(column, NameForm::Untracked, *position);
                }
            }
            TypeSyntax::BuiltIn(it) if it.is_object_name() && *it != SqlType::RELATION => {
                self.note_system_catalog();
            }
            TypeSyntax::BuiltIn(_) | TypeSyntax::String(_) => {}
        }
    }

    /// Records the name that labels an output column without an alias, as in `SELECT price::text`.
    pub(in crate::bind) fn note_implicit_alias(&mut self, item: &SyntaxExpr) {
        let Some(recorder) = &mut self.recorder else { return };
        let position = match item {
            SyntaxExpr::Name(_, position) | SyntaxExpr::Field(_, _, position) => *position,
            SyntaxExpr::Call(call) => call.position,
            SyntaxExpr::Cast(operand, _) => return self.note_implicit_alias(operand),
            SyntaxExpr::Operator(symbol, operands, _) if symbol.starts_with('[') => {
                return self.note_implicit_alias(&operands[0]);
            }
            _ => return,
        };
        recorder.names.implicit_aliases.insert(position);
    }

    /// Watches a string literal, whose type is inferred later from its context.
    pub(in crate::bind) fn note_literal(
        &mut self,
        literal: &mut BoundExpr,
        position: SourcePosition,
    ) {
        if let Some(recorder) = &mut self.recorder
            && let ExprKind::Constant(SqlValue::Text(text)) = &literal.kind
        {
            let text = text.to_string();
            let inferred_type = literal.inferred_type.insert(Arc::default()).clone();
            recorder.literals.push(RecordedLiteral { text, position, inferred_type });
        }
    }

    /// Records the relation or the enum labels that a literal names. Returns `None` if it has
    /// another type or cannot be resolved.
    fn resolve_literal(&mut self, literal: &RecordedLiteral) -> Option<()> {
        let inferred_type = literal.inferred_type.get()?;
        let element = inferred_type.element().unwrap_or(inferred_type);
        if inferred_type.has_time_zone() || inferred_type.has_styled_input() {
            let typed = (literal.text.clone(), inferred_type.base());
            self.recorder.as_mut()?.names.instant_literals.push(typed);
        }
        if *inferred_type == SqlType::RELATION {
            let name = QualifiedName::parse(&literal.text).ok()?;
            let relation = self.catalog.identify_type(&name, self.path)?;
            self.note_object(relation, NameForm::RelationLiteral, literal.position);
            return Some(());
        }
        if !matches!(element, SqlType::Enum(_)) {
            return None;
        }
        let key = self.catalog.find_type_key(element)?;
        let value = SqlValue::parse(&literal.text, inferred_type).ok()?;
        let mut pending = vec![&value];
        while let Some(part) = pending.pop() {
            if matches!(part, SqlValue::Array(_)) {
                pending.extend(part.items());
            }
            if matches!(part, SqlValue::Enum(..)) {
                let label =
                    CatalogObject::Label { enum_type: key.clone(), label: part.to_string() };
                self.note_object(label, NameForm::ValueLiteral(value.clone()), literal.position);
            }
        }
        Some(())
    }

    /// Resolves the recorded literals, removes the recorder and returns its names.
    pub(in crate::bind) fn finish_recording(&mut self) -> BoundNames {
        let literals = self.recorder.as_mut().map(|it| std::mem::take(&mut it.literals));
        for literal in literals.iter().flatten() {
            self.resolve_literal(literal);
        }
        let Some(recorder) = self.recorder.take() else { return BoundNames::default() };
        let NameRecorder { names, items, .. } = *recorder;
        BoundNames { row_sources: items.into_iter().filter_map(|item| item.key).collect(), ..names }
    }
}
