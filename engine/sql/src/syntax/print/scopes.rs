//! The relations and columns that are in scope, and how references to them are printed.
//!
//! PostgreSQL gives each relation a name that no enclosing query uses. In a policy on `teams`, a
//! subquery's `FROM teams` is printed as `FROM teams teams_1`.

use super::layout::TextLayout;
use super::printed::{ExprForm, PrintedExpr};
use super::printer::{DefinitionPrinter, NAME_BYTES_MAX, report_unprintable};
use super::query::ColumnLabels;
use super::schema::RelationShape;
use super::types::{ResolvedType, TypeKind, TypedField};
use crate::base::limits::{VIEW_DEPTH_MAX, too_complex};
use crate::base::quoting::quote_printed;
use crate::base::{FullName, SqlResult};

#[derive(Clone)]
pub(super) struct ScopeColumn {
    pub(super) field: TypedField,
    /// The printed name of its relation. A column that a full join merges has none.
    pub(super) qualifier: Option<String>,
}

#[derive(Clone)]
pub(super) struct ScopeRelation {
    /// The name or alias in the source.
    pub(super) name: String,
    /// The unique name in the output, such as `teams_1`.
    pub(super) printed_name: String,
    pub(super) columns: Vec<ScopeColumn>,
    /// `None` for a function that returns a scalar, whose name stands for its only column.
    pub(super) row_type: Option<ResolvedType>,
}

/// The names that items of `FROM` provide.
#[derive(Clone, Default)]
pub(super) struct FromScope {
    pub(super) relations: Vec<ScopeRelation>,
    /// What unqualified names and `*` refer to.
    pub(super) columns: Vec<ScopeColumn>,
}

/// One query, or the table of a policy or constraint.
#[derive(Default)]
pub(super) struct QueryLevel {
    pub(super) scope: FromScope,
    /// The printed name of each item of `FROM`, which no enclosing query has.
    pub(super) item_names: Vec<String>,
    /// How many of those items have been printed.
    pub(super) printed_items: usize,
    /// The columns in the `USING` clauses of its joins.
    pub(super) using_names: Vec<String>,
    /// Whether one of those columns is printed without a relation.
    pub(super) has_unqualified_using: bool,
    /// The names of all its CTEs, including those that are not in scope yet.
    pub(super) cte_names: Vec<String>,
    pub(super) is_recursive: bool,
    /// The CTEs that are in scope, with their columns.
    pub(super) ctes: Vec<(String, Vec<TypedField>)>,
    /// The windows of the `WINDOW` clause, with their printed definitions.
    pub(super) windows: Vec<(String, TextLayout)>,
    /// Whether columns are printed with their relations.
    pub(super) is_qualified: bool,
    /// The output names that would hide an input column in `ORDER BY`, such as `a` in `SELECT b AS
    /// a`. Such an input column is printed with its relation.
    pub(super) shadowing_names: Vec<String>,
    /// Counts the references to this level's columns. Callers compare it before and after printing
    /// an expression, to learn whether the expression reads any.
    pub(super) column_reads: usize,
}

impl ScopeColumn {
    pub(super) fn print_qualified(&self) -> TextLayout {
        let name = quote_printed(&self.field.name);
        match &self.qualifier {
            Some(relation) => layout![quote_printed(relation), ".", name],
            None => layout![name],
        }
    }
}

impl ScopeRelation {
    pub(super) fn new(
        name: &str,
        printed_name: &str,
        fields: Vec<TypedField>,
        row_type: Option<ResolvedType>,
    ) -> Self {
        let qualify = |field| ScopeColumn { field, qualifier: Some(printed_name.to_owned()) };
        Self {
            name: name.to_owned(),
            printed_name: printed_name.to_owned(),
            columns: fields.into_iter().map(qualify).collect(),
            row_type,
        }
    }
}

impl FromScope {
    pub(super) fn from_relation(relation: ScopeRelation) -> Self {
        Self { columns: relation.columns.clone(), relations: vec![relation] }
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.relations.extend_from_slice(&other.relations);
        self.columns.extend_from_slice(&other.columns);
    }

    pub(super) fn find_column(&self, name: &str) -> Option<&ScopeColumn> {
        self.columns.iter().find(|column| column.field.name == name)
    }

    /// `path` is a name, or a schema and a name.
    fn find_relation(&self, path: &[String]) -> Option<&ScopeRelation> {
        let (name, schemas) = path.split_last()?;
        self.relations.iter().find(|relation| {
            let own_schema = relation.row_type.as_ref().map(|row| &row.key.schema);
            relation.name == *name && (schemas.is_empty() || schemas.last() == own_schema)
        })
    }
}

/// `name`, or the first of `name_1`, `name_2` and so on that is free.
pub(super) fn choose_free_name(name: &str, is_taken: impl Fn(&str) -> bool) -> String {
    let mut chosen = name[..name.floor_char_boundary(NAME_BYTES_MAX)].to_owned();
    let mut number = 0_usize;
    while is_taken(&chosen) {
        number += 1;
        let suffix = format!("_{number}");
        chosen =
            name[..name.floor_char_boundary(NAME_BYTES_MAX - suffix.len())].to_owned() + &suffix;
    }
    chosen
}

impl DefinitionPrinter<'_> {
    /// The enclosing queries, innermost first.
    pub(super) fn list_levels(&self) -> impl Iterator<Item = &QueryLevel> {
        [&self.level].into_iter().chain(self.outer_levels.iter().rev())
    }

    /// Finds something in the innermost scope that has it, and counts that as a read.
    fn search_scopes<T>(&mut self, find: impl Fn(&FromScope) -> Option<T>) -> Option<T> {
        for level in [&mut self.level].into_iter().chain(self.outer_levels.iter_mut().rev()) {
            if let Some(found) = find(&level.scope) {
                level.column_reads += 1;
                return Some(found);
            }
        }
        None
    }

    pub(super) fn require_relation(&mut self, path: &[String]) -> SqlResult<ScopeRelation> {
        let relation = self.search_scopes(|scope| scope.find_relation(path).cloned());
        let relation =
            relation.ok_or_else(|| report_unprintable(&format!("the name {}", path.join("."))))?;
        self.spend(relation.columns.len())?;
        Ok(relation)
    }

    pub(super) fn print_column(&self, column: ScopeColumn) -> PrintedExpr {
        let text = if self.level.is_qualified {
            column.print_qualified()
        } else {
            layout![quote_printed(&column.field.name)]
        };
        let result = column.field.field_type.clone();
        PrintedExpr::new(text, ExprForm::Column(column), result)
    }

    pub(super) fn print_whole_row(&mut self, path: &[String]) -> SqlResult<PrintedExpr> {
        let mut relation = self.require_relation(path)?;
        let Some(row_type) = relation.row_type else {
            return Ok(self.print_column(relation.columns.remove(0)));
        };
        let text = layout![quote_printed(&relation.printed_name), ".*"];
        Ok(PrintedExpr::new(text, ExprForm::WholeRow, row_type))
    }

    /// Prints a function's parameter. Inside a query with `FROM`, it is qualified by the function's
    /// name, because a column could hide it.
    pub(super) fn print_parameter(&self, position: usize) -> Option<PrintedExpr> {
        let (name, mut printed) = self.parameters.get(position)?.clone();
        if let Some(function) = &self.function_name
            && !name.is_empty()
            && self.list_levels().any(|level| !level.item_names.is_empty())
        {
            printed.text = layout![quote_printed(function), ".", printed.text];
        }
        Some(printed)
    }

    /// Prints a dotted name, which is a column, a whole row, or a parameter with optional fields.
    pub(super) fn print_reference(&mut self, path: &[String]) -> SqlResult<PrintedExpr> {
        let column = self.search_scopes(|scope| match path {
            [name] => scope.find_column(name).cloned(),
            [relation @ .., name] => scope
                .find_relation(relation)?
                .columns
                .iter()
                .find(|it| it.field.name == *name)
                .cloned(),
            [] => None,
        });
        if let Some(column) = column {
            return Ok(self.print_column(column));
        }

        // No column matches. Try a parameter, which can be written as `function.parameter`. A
        // relation of the same name takes precedence, and stands for its whole row.
        let local = match path {
            [function, rest @ ..]
                if !rest.is_empty() && self.function_name.as_ref() == Some(function) =>
            {
                rest
            }
            _ => path,
        };
        let position = self.parameters.iter().position(|(name, _)| Some(name) == local.first());
        let is_relation = self.list_levels().any(|it| it.scope.find_relation(path).is_some());
        match position.and_then(|it| self.print_parameter(it)) {
            Some(parameter) if !is_relation => {
                local[1..].iter().try_fold(parameter, |row, field| self.select_field(&row, field))
            }
            _ => self.print_whole_row(path),
        }
    }

    pub(super) fn list_fields(&mut self, row: &ResolvedType) -> SqlResult<Vec<TypedField>> {
        match &row.kind {
            TypeKind::Record(fields) => Ok(fields.to_vec()),
            _ => self.list_columns(&row.key),
        }
    }

    pub(super) fn list_columns(&mut self, key: &FullName) -> SqlResult<Vec<TypedField>> {
        if let Some(known) = self.known_columns.get(key).cloned() {
            self.spend(known.len())?;
            return Ok(known);
        }
        let schema = self.schema;
        let columns = match schema.describe_relation(key) {
            Some(RelationShape::Table(columns)) => self.parse_fields(&columns)?,
            Some(RelationShape::View { query, columns }) => self.type_view(query, &columns)?,
            None => return Err(report_unprintable(&format!("the fields of {}", key.name))),
        };
        self.known_columns.insert(key.clone(), columns.clone());
        Ok(columns)
    }

    /// Finds the types of a view's columns, which can differ from the interpreter's.
    fn type_view(&mut self, source: &str, names: &[String]) -> SqlResult<Vec<TypedField>> {
        if self.view_depth > VIEW_DEPTH_MAX {
            return Err(too_complex("view_depth_max", VIEW_DEPTH_MAX));
        }
        let level = std::mem::take(&mut self.level);
        let outer_levels = std::mem::take(&mut self.outer_levels);
        self.view_depth += 1;
        let labels = ColumnLabels { names, are_visible: true };
        let query = self.with_query(source, |this, query| this.print_query(query, labels));
        self.view_depth -= 1;
        self.level = level;
        self.outer_levels = outer_levels;
        Ok(query?.columns)
    }
}
