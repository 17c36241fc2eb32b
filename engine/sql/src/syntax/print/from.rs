//! Prints the items of `FROM`: tables, subqueries, functions and joins. Each item also yields the
//! names that it brings into scope. A natural join is printed with `USING`.

use std::collections::BTreeSet;

use sqlparser::ast::{self, JoinConstraint, JoinOperator, TableFactor};

use super::calls::{CallArguments, ResolvedCall};
use super::layout::{ITEM_INDENT, TextLayout, join_lines, join_list, start_clause, start_line};
use super::overloads::find_common_type;
use super::printer::{DefinitionPrinter, read_ident, read_name, read_path, report_unprintable};
use super::query::ColumnLabels;
use super::scopes::{FromScope, QueryLevel, ScopeColumn, ScopeRelation, choose_free_name};
use super::types::{ResolvedType, TypedField};
use crate::base::SqlResult;
use crate::base::limits::with_stack;
use crate::base::quoting::quote_printed;
use crate::syntax::rewrite::normalize::OMITTED_ALIAS;
use crate::syntax::tree::QualifiedName;
use crate::value::ObjectClass;

/// The text of an item, and the relations and columns that it provides.
struct PrintedItem {
    text: TextLayout,
    scope: FromScope,
    /// Whether it is a join without an alias.
    is_open_join: bool,
}

/// An item before its alias is applied.
struct ItemSource {
    text: TextLayout,
    fields: Vec<TypedField>,
    kind: SourceKind,
}

enum SourceKind {
    /// A table or a view, with its row type.
    Table(ResolvedType),
    Cte,
    /// A subquery or a join.
    Derived,
    /// A function, with its result type unless that is a scalar.
    Function(Option<ResolvedType>),
}

fn find_alias(item: &TableFactor) -> Option<&ast::TableAlias> {
    match item {
        TableFactor::Table { alias, .. }
        | TableFactor::Derived { alias, .. }
        | TableFactor::Function { alias, .. }
        | TableFactor::UNNEST { alias, .. }
        | TableFactor::NestedJoin { alias, .. } => alias.as_ref(),
        _ => None,
    }
}

/// The name by which the query refers to `item`. A join needs an alias to have one.
fn name_item(item: &TableFactor) -> Option<String> {
    if let Some(alias) = find_alias(item).filter(|it| it.name.value != OMITTED_ALIAS) {
        return Some(read_ident(&alias.name));
    }
    match item {
        TableFactor::Table { name, .. } | TableFactor::Function { name, .. } => {
            read_path(name).pop()
        }
        TableFactor::Derived { .. } => Some("unnamed_subquery".to_owned()),
        TableFactor::UNNEST { .. } => Some("unnest".to_owned()),
        _ => None,
    }
}

pub(super) fn list_names<'n>(names: impl IntoIterator<Item = &'n String>) -> TextLayout {
    layout!["(", join_list(names.into_iter().map(|name| quote_printed(name))), ")"]
}

impl DefinitionPrinter<'_> {
    /// Chooses the printed names of all items, before any subquery can take one.
    pub(super) fn reserve_item_names(&mut self, joins: &ast::TableWithJoins) {
        for item in [&joins.relation].into_iter().chain(joins.joins.iter().map(|it| &it.relation)) {
            if let TableFactor::NestedJoin { table_with_joins, .. } = item {
                self.reserve_item_names(table_with_joins);
            }
            if let Some(name) = name_item(item) {
                let chosen = choose_free_name(&name, |wanted| {
                    self.list_levels().flat_map(|it| &it.item_names).any(|it| it == wanted)
                });
                self.level.item_names.push(chosen);
            }
        }
    }

    /// Prints the clause, and brings its names into scope.
    pub(super) fn print_from(&mut self, from: &[ast::TableWithJoins]) -> SqlResult<TextLayout> {
        let mut items = Vec::new();
        for joins in from {
            let item = self.print_joins(joins)?;
            self.level.scope.add(&item.scope);
            items.push(self.enclose_join(&item));
        }
        if items.is_empty() {
            return Ok(TextLayout::default());
        }
        self.check_using_names()?;
        Ok(layout![start_clause("FROM"), join_lines(&items)])
    }

    /// If a merged column is printed without a relation, PostgreSQL renames all other columns that
    /// have a name from `USING`. That is not reproduced here, so there must be none.
    fn check_using_names(&mut self) -> SqlResult<()> {
        if !self.level.has_unqualified_using {
            return Ok(());
        }
        self.spend(self.level.using_names.len() * self.level.scope.columns.len())?;
        let scope = &self.level.scope;
        let is_repeated =
            |name: &String| scope.columns.iter().filter(|it| it.field.name == *name).count() > 1;
        // The alias of a join hides its relations, and can rename their columns.
        let has_hidden_items = scope.relations.len() < self.level.item_names.len();
        if has_hidden_items || self.level.using_names.iter().any(is_repeated) {
            return Err(report_unprintable("this join with USING"));
        }
        Ok(())
    }

    fn enclose_join(&self, item: &PrintedItem) -> TextLayout {
        item.text.parenthesize_if(item.is_open_join && !self.is_pretty)
    }

    fn print_joins(&mut self, joins: &ast::TableWithJoins) -> SqlResult<PrintedItem> {
        let mut left = with_stack(|| self.print_item(&joins.relation))?;
        for join in &joins.joins {
            self.spend(self.level.scope.columns.len() + left.scope.columns.len())?;
            let earlier = self.level.scope.clone();
            // A lateral item sees the left side.
            self.level.scope.add(&left.scope);
            let right = with_stack(|| self.print_item(&join.relation))?;
            left = self.print_join(&left, &join.join_operator, &right)?;
            self.level.scope = earlier;
        }
        Ok(left)
    }

    fn print_join(
        &mut self,
        left: &PrintedItem,
        operator: &JoinOperator,
        right: &PrintedItem,
    ) -> SqlResult<PrintedItem> {
        let (keywords, constraint) = match operator {
            JoinOperator::CrossJoin(it) => (" CROSS JOIN ", it),
            JoinOperator::Join(it) | JoinOperator::Inner(it) => (" JOIN ", it),
            JoinOperator::Left(it) | JoinOperator::LeftOuter(it) => (" LEFT JOIN ", it),
            JoinOperator::Right(it) | JoinOperator::RightOuter(it) => (" RIGHT JOIN ", it),
            JoinOperator::FullOuter(it) => (" FULL JOIN ", it),
            _ => return Err(report_unprintable("this kind of join")),
        };
        let right_text = right.text.parenthesize_if(right.is_open_join);
        let mut text =
            layout![self.enclose_join(left), start_line(ITEM_INDENT), keywords, right_text];
        let mut scope = left.scope.clone();
        scope.add(&right.scope);
        let shared: Vec<String> = match constraint {
            JoinConstraint::None => Vec::new(),
            JoinConstraint::On(condition) => {
                self.level.scope = scope.clone();
                let condition = self.print_implied(condition, "bool")?;
                text.push(&layout![" ON ", condition.parenthesize_if(!self.is_pretty)]);
                Vec::new()
            }
            JoinConstraint::Using(names) | JoinConstraint::UsingAlias(names, _) => {
                names.iter().flat_map(read_path).collect()
            }
            JoinConstraint::Natural => {
                let names = left.scope.columns.iter().map(|column| column.field.name.clone());
                names.filter(|name| right.scope.find_column(name).is_some()).collect()
            }
        };
        if !shared.is_empty() {
            text.push(&layout![" USING ", list_names(&shared)]);
        } else if matches!(constraint, JoinConstraint::Natural) {
            return Err(report_unprintable("a natural join without common columns"));
        }
        if let JoinConstraint::UsingAlias(_, alias) = constraint {
            text.push(&layout![" AS ", quote_printed(&read_ident(alias))]);
        }
        // Each `USING` column appears once, before the other columns of both sides.
        scope.columns.retain(|column| !shared.contains(&column.field.name));
        for (position, name) in shared.iter().enumerate() {
            let sides = left.scope.find_column(name).zip(right.scope.find_column(name));
            let merged = sides.and_then(|(left, right)| Self::merge_columns(left, operator, right));
            let merged = merged.ok_or_else(|| report_unprintable("this join with USING"))?;
            self.level.has_unqualified_using |= merged.qualifier.is_none();
            scope.columns.insert(position, merged);
        }
        self.level.using_names.extend(shared);
        Ok(PrintedItem { text, scope, is_open_join: true })
    }

    /// The column that `USING` merges from both sides. It is printed as the column of one side if
    /// it always has that side's value, and otherwise without a relation. Returns `None` if
    /// the sides have no common type.
    fn merge_columns(
        left: &ScopeColumn,
        operator: &JoinOperator,
        right: &ScopeColumn,
    ) -> Option<ScopeColumn> {
        let common =
            find_common_type(&[left.field.field_type.clone(), right.field.field_type.clone()])?;
        let sides = match operator {
            JoinOperator::Left(_) | JoinOperator::LeftOuter(_) => vec![left],
            JoinOperator::Right(_) | JoinOperator::RightOuter(_) => vec![right],
            JoinOperator::FullOuter(_) => Vec::new(),
            _ => vec![left, right],
        };
        for side in sides {
            let own = &side.field.field_type;
            if *own == common && own.modifiers == common.modifiers {
                return Some(side.clone());
            }
        }
        let field = TypedField { name: left.field.name.clone(), field_type: common };
        Some(ScopeColumn { field, qualifier: None })
    }

    fn print_item(&mut self, item: &TableFactor) -> SqlResult<PrintedItem> {
        let source = match item {
            TableFactor::Table { name, args: None, sample: None, inheritance, .. } => {
                let mut source = self.print_table(&read_name(name)?)?;
                if matches!(inheritance, Some(ast::TableInheritance::Only { .. })) {
                    source.text = layout!["ONLY ", source.text];
                }
                source
            }
            TableFactor::Derived { lateral, subquery, .. } => {
                // Without `LATERAL`, the subquery cannot see the earlier items.
                let hidden = (!lateral).then(|| std::mem::take(&mut self.level.scope));
                let query = self.print_query(subquery, ColumnLabels::VISIBLE)?;
                if let Some(scope) = hidden {
                    self.level.scope = scope;
                }
                let text = layout![if *lateral { "LATERAL (" } else { "(" }, query.text, ")"];
                ItemSource { text, fields: query.columns, kind: SourceKind::Derived }
            }
            TableFactor::NestedJoin { table_with_joins, alias } => {
                let join = self.print_joins(table_with_joins)?;
                if alias.is_none() {
                    return Ok(join);
                }
                let fields = join.scope.columns.into_iter().map(|column| column.field).collect();
                ItemSource { text: layout!["(", join.text, ")"], fields, kind: SourceKind::Derived }
            }
            other => self.print_table_function(other)?,
        };
        self.apply_alias(item, source)
    }

    fn print_table(&mut self, name: &QualifiedName) -> SqlResult<ItemSource> {
        let cte = self.list_levels().flat_map(|it| &it.ctes).find(|it| it.0 == name.name).cloned();
        if let (None, Some((name, fields))) = (&name.schema, cte) {
            return Ok(ItemSource {
                text: layout![quote_printed(&name)],
                fields,
                kind: SourceKind::Cte,
            });
        }
        // PostgreSQL reorders the items of `WITH RECURSIVE` if one reads a later one.
        let is_later =
            |level: &QueryLevel| level.is_recursive && level.cte_names.contains(&name.name);
        if name.schema.is_none() && self.list_levels().any(is_later) {
            return Err(report_unprintable("a reference to a later item of WITH"));
        }
        let key = self
            .schema
            .find_relation(name)
            .ok_or_else(|| report_unprintable(&format!("the relation {name}")))?;
        // A CTE of the same name would hide the table, so the table needs its schema.
        let text = if self.list_levels().any(|it| it.cte_names.contains(&key.name)) {
            layout![quote_printed(&key.schema), ".", quote_printed(&key.name)]
        } else {
            layout![self.print_name(ObjectClass::Relation, &key)]
        };
        let kind = SourceKind::Table(ResolvedType::composite(&key));
        Ok(ItemSource { text, fields: self.list_columns(&key)?, kind })
    }

    fn print_table_function(&mut self, item: &TableFactor) -> SqlResult<ItemSource> {
        let reads_before = self.level.column_reads;
        let (name, arguments, has_ordinality) = match item {
            TableFactor::Table {
                name,
                args: Some(ast::TableFunctionArgs { args, .. }),
                with_ordinality,
                ..
            }
            | TableFactor::Function { name, args, with_ordinality, .. } => {
                (read_name(name)?, self.print_arguments(args)?, *with_ordinality)
            }
            TableFactor::UNNEST { array_exprs, with_ordinality, .. } => {
                let name = QualifiedName { schema: None, name: "unnest".to_owned() };
                (name, CallArguments::positional(self.print_all(array_exprs)?), *with_ordinality)
            }
            _ => return Err(report_unprintable("this item in FROM")),
        };
        // A function whose arguments read an earlier item is implicitly lateral.
        let is_lateral = matches!(item, TableFactor::Function { lateral: true, .. })
            || self.level.column_reads > reads_before;
        let call = if name.schema.is_none() && name.name == "unnest" && arguments.values.len() > 1 {
            ResolvedCall::unnest_arrays(arguments)
        } else {
            self.resolve_call(&name, arguments)?
        };
        let mut text = layout![if is_lateral { "LATERAL " } else { "" }, call.print()];
        let mut fields = self.list_result_fields(item, &call)?;
        let mut row_type = call.result.base().is_row().then_some(call.result);
        if has_ordinality {
            text.push(" WITH ORDINALITY");
            fields.push(TypedField {
                name: "ordinality".to_owned(),
                field_type: ResolvedType::named("int8"),
            });
            row_type = Some(ResolvedType::record(fields.clone()));
        }
        Ok(ItemSource { text, fields, kind: SourceKind::Function(row_type) })
    }

    /// The columns of a function in `FROM`: those of its column definition list, the fields of its
    /// row type, or else a single column.
    fn list_result_fields(
        &mut self,
        item: &TableFactor,
        call: &ResolvedCall,
    ) -> SqlResult<Vec<TypedField>> {
        let mut fields = Vec::new();
        for column in find_alias(item).into_iter().flat_map(|alias| &alias.columns) {
            if let Some(data_type) = &column.data_type {
                let field_type = self.parse_type(&data_type.to_string())?;
                fields.push(TypedField { name: read_ident(&column.name), field_type });
            }
        }
        if !fields.is_empty() {
            return Ok(fields);
        }
        if call.result.base().is_row() {
            return self.list_fields(call.result.base());
        }
        let declared = call.outputs.first().map(|it| it.name.clone()).filter(|it| !it.is_empty());
        let name = declared.or_else(|| name_item(item)).unwrap_or_default();
        Ok(vec![TypedField { name, field_type: call.result.clone() }])
    }

    /// Makes the names of `fields` unique: a second `id` becomes `id_1`. A repeated name is
    /// ambiguous, so only `*` can refer to such a column.
    fn choose_column_names(&mut self, fields: &[TypedField]) -> SqlResult<Vec<String>> {
        let mut taken: BTreeSet<_> = fields.iter().map(|field| field.name.clone()).collect();
        let mut seen = BTreeSet::new();
        let mut names = Vec::new();
        for field in fields {
            if seen.insert(&field.name) {
                names.push(field.name.clone());
                continue;
            }
            self.spend(taken.len())?;
            let name = choose_free_name(&field.name, |wanted| taken.contains(wanted));
            taken.insert(name.clone());
            names.push(name);
        }
        Ok(names)
    }

    /// Appends the alias and, where PostgreSQL prints one, the column list, as in `jsonb_each(a)
    /// e(key, value)`. Items must be printed in the order of [`Self::reserve_item_names`].
    fn apply_alias(&mut self, item: &TableFactor, source: ItemSource) -> SqlResult<PrintedItem> {
        let ItemSource { mut text, mut fields, kind } = source;
        let name = name_item(item).unwrap_or_default();
        let printed_name = self.level.item_names[self.level.printed_items].clone();
        self.level.printed_items += 1;
        let alias = find_alias(item);
        let columns = alias.map(|it| it.columns.as_slice()).unwrap_or_default();
        let mut is_renamed = false;
        for (field, column) in fields.iter_mut().zip(columns) {
            is_renamed |= field.name != read_ident(&column.name);
            field.name = read_ident(&column.name);
        }
        if fields.iter().any(|field| field.name.is_empty()) {
            return Err(report_unprintable(&format!("an unnamed column in {name}")));
        }
        let names = self.choose_column_names(&fields)?;
        let has_repeats = names.iter().ne(fields.iter().map(|field| &field.name));
        let is_named = matches!(kind, SourceKind::Table(_) | SourceKind::Cte);
        if alias.is_some() || printed_name != name || !is_named || has_repeats {
            text.push(&layout![" ", quote_printed(&printed_name)]);
        }
        // PostgreSQL always lists the columns of a function, those of a table if one is renamed,
        // and those of other items if the source lists any.
        let (lists_columns, row_type) = match kind {
            SourceKind::Table(row_type) => (is_renamed, Some(row_type)),
            SourceKind::Function(row_type) => (true, row_type),
            _ => (!columns.is_empty(), Some(ResolvedType::record(fields.clone()))),
        };
        if columns.iter().any(|column| column.data_type.is_some()) {
            let definitions = fields
                .iter()
                .map(|it| layout![quote_printed(&it.name), " ", self.print_type(&it.field_type)]);
            text.push(&layout!["(", join_list(definitions), ")"]);
        } else if (lists_columns || has_repeats) && !fields.is_empty() {
            text.push(&list_names(&names));
        }
        let scope =
            FromScope::from_relation(ScopeRelation::new(&name, &printed_name, fields, row_type));
        Ok(PrintedItem { text, scope, is_open_join: false })
    }
}
