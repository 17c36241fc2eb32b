//! Infers the types of untyped parameters, as PostgreSQL does: a parameter behaves like a string
//! literal until its first conversion, and has that type from then on.
//!
//! The binder creates a write-once cell for each untyped parameter that it meets. The bound
//! expression shares that cell as `inferred_type`, and its first conversion fills it.

use std::sync::Arc;

use super::QueryBinder;
use crate::base::SqlResult;
use crate::catalog::{SearchPath, SqlCatalog, SqlTable};
use crate::plan::{BoundExpr, ExprKind};
use crate::syntax::program::ProgramSyntax;
use crate::syntax::tree::SyntaxExpr;
use crate::value::{BaseType, DeclaredType, SqlType, StringType, TextOrder};

/// Binds the statement once, and replaces each [`SqlType::Unknown`] in `types` that it uses: in
/// `WHERE id = $1`, the parameter gets the type of `id`. The default is `text`. Returns the
/// [`DeclaredType`] of each parameter, which tells `varchar` from `text`.
pub(crate) fn infer_parameter_types(
    catalog: &SqlCatalog,
    path: SearchPath<'_>,
    program: &ProgramSyntax,
    types: &mut [SqlType],
    temporary_tables: &[Arc<SqlTable>],
) -> SqlResult<Vec<DeclaredType>> {
    if !types.contains(&SqlType::Unknown) {
        return Ok(Vec::new());
    }
    let declared_types = types.to_vec();
    let mut binder = QueryBinder::new(catalog, path, program, &declared_types);
    binder.temporary_tables = temporary_tables;
    binder.inferred_parameters = vec![None; types.len()];
    let outcome = binder.bind_statement(&program.queries[0].0, true);
    for (parameter_type, inferred) in types.iter_mut().zip(&binder.inferred_parameters) {
        match inferred.as_ref().map(|cell| cell.get()) {
            Some(Some(target)) => *parameter_type = target.base().or_text(),
            // The parameter is used but never converted, as in `SELECT $1`.
            Some(None) if outcome.is_ok() => *parameter_type = SqlType::Text,
            // The parameter is typed or unused, or binding failed before its conversion.
            _ => {}
        }
    }
    outcome?;
    let targets = binder.inferred_parameters.iter().map(|cell| cell.as_ref()?.get());
    let declared = targets.enumerate().map(|(index, target)| {
        if declared_types[index] != SqlType::Unknown {
            return program.column_types.get(index).cloned().unwrap_or_default();
        }
        let string_type = binder.inferred_strings.get(&index).copied();
        string_type
            .map(DeclaredType::from)
            .unwrap_or_default()
            .fit(target.unwrap_or(&SqlType::Text))
    });
    Ok(declared.collect())
}

/// Infers `varchar` for a parameter that is assigned to a `varchar` column without a length. The
/// [`SqlType`] of such a column is `text`, which drivers would otherwise be told.
pub(super) fn note_assignment(expr: &BoundExpr, target: &SqlType, declared: &DeclaredType) {
    if let Some(inferred_type) = &expr.inferred_type
        && *target == SqlType::Text
        && declared.string_type() == Some(StringType::Varchar)
    {
        // The largest length stands for `varchar` without a limit.
        inferred_type.get_or_init(|| SqlType::Varchar(u32::MAX));
    }
}

/// Infers `string_type` for an untyped parameter that meets `other`, if that is a document ID. Read
/// as JSON, the ID `42` would become a number.
pub(super) fn note_document_id(expr: &BoundExpr, other: &DeclaredType, string_type: SqlType) {
    if other.base == BaseType::DocumentId
        && matches!(expr.kind, ExprKind::Variable(_))
        && let Some(inferred_type) = &expr.inferred_type
    {
        inferred_type.get_or_init(|| string_type);
    }
}

/// Records that `expr`, or each field of a row constructor, is converted to `target`.
pub(super) fn note_conversion(expr: &mut BoundExpr, target: &SqlType) {
    if let Some(inferred_type) = expr.inferred_type.take() {
        let inferred = inferred_type.get_or_init(|| target.clone());
        // Bind the first use of a parameter like the later ones, which `GROUP BY` compares it with.
        if matches!(expr.kind, ExprKind::Variable(_)) {
            expr.result = inferred.base().or_text();
        }
    }
    if let (ExprKind::Row(_), SqlType::Row(row_type)) = (&expr.kind, target) {
        for (field, (_, field_type)) in expr.operands.iter_mut().zip(&row_type.fields) {
            note_conversion(field, field_type);
        }
    }
}

impl QueryBinder<'_> {
    /// Infers the string type `target` for `expr`, if it is a parameter that has no type yet.
    pub(super) fn infer_string_type(&mut self, expr: &BoundExpr, target: Option<StringType>) {
        let (Some(cell), Some(target)) = (&expr.inferred_type, target) else { return };
        // The output column of a query shares the cell of the parameter that it selects.
        let mut cells = self.inferred_parameters.iter();
        if cell.get().is_none()
            && let Some(index) =
                cells.position(|it| it.as_ref().is_some_and(|own| Arc::ptr_eq(own, cell)))
        {
            self.inferred_strings.insert(index, target);
        }
    }

    /// If `target` is `name`, infers it for the untyped parameters among `exprs`.
    pub(super) fn infer_names<'e>(
        &mut self,
        exprs: impl IntoIterator<Item = &'e BoundExpr>,
        target: Option<StringType>,
    ) {
        if target == Some(StringType::Name) {
            for expr in exprs {
                // The collation of a `name` parameter prevails over an inherited one.
                self.needs_declared_types |= expr.declared.collation == TextOrder::Inherited;
                self.infer_string_type(expr, target);
            }
        }
    }

    /// If `expr` casts parameters to `name` at their first use, infers that type for them.
    pub(super) fn infer_cast_names(&mut self, expr: &SyntaxExpr) {
        let SyntaxExpr::Cast(operand, target) = expr else { return };
        let items = match &**operand {
            SyntaxExpr::Array(items) => &items[..],
            single => std::slice::from_ref(single),
        };
        for item in items {
            if let SyntaxExpr::Parameter(number) = item
                && matches!(self.inferred_parameters.get(number - 1), Some(None))
                && self.variable_types[number - 1] == SqlType::Unknown
                && self.catalog.resolve_declared(target, self.path).string_type()
                    == Some(StringType::Name)
            {
                self.inferred_strings.insert(number - 1, StringType::Name);
            }
        }
    }

    /// Binds the parameter that is the variable at `index`.
    pub(super) fn bind_parameter(&mut self, index: usize) -> BoundExpr {
        let mut parameter = self.bind_variable(index);
        if self.program.is_prepared && parameter.result.is_dynamic() {
            return super::expr::untyped_parameters::add_check(parameter, index + 1);
        }
        if parameter.result == SqlType::Unknown
            && let Some(inferred) = self.inferred_parameters.get_mut(index)
        {
            let cell = inferred.get_or_insert_with(Arc::default);
            match cell.get() {
                Some(target) => parameter.result = target.base().or_text(),
                None => parameter.inferred_type = Some(cell.clone()),
            }
        }
        parameter
    }
}
