//! Prints the definitions of constraints.

use aerodb_sql::FullName;
use aerodb_sql::print::RowContext;

use super::CatalogPrinter;
use crate::model::AnnotationKind;
use crate::model::table_parts::ForeignKey;
use crate::rendering::render_type;
use crate::system_catalog::objects::{ConstraintEntry, ConstraintKind};
use crate::system_catalog::quoting::list_names;

impl CatalogPrinter<'_> {
    /// The condition of a check of the table or domain `parent`.
    pub(super) fn print_check(&mut self, parent: &FullName, source: &str) -> String {
        let Some(domain) = self.catalog.model.domains().get(parent) else {
            return self.print_condition(parent, source);
        };
        self.sql.print_expression(source, "boolean", RowContext::Domain(&render_type(&domain.base)))
    }

    /// PostgreSQL's `pg_get_constraintdef`.
    pub(crate) fn print_constraint(&mut self, constraint: &ConstraintEntry) -> String {
        let (_, keywords) = constraint.name_kind();
        let mut text = format!("{keywords} {}", self.print_constraint_body(constraint));
        text += &constraint.timing().clause().to_uppercase();
        if self.catalog.has_clause(constraint, AnnotationKind::NotValid) {
            text += " NOT VALID";
        }
        text
    }

    fn print_constraint_body(&mut self, constraint: &ConstraintEntry) -> String {
        let catalog = self.catalog;
        let index = match &constraint.kind {
            ConstraintKind::Key { index, .. } => index,
            ConstraintKind::Foreign(key) => return self.print_foreign_key(constraint, key),
            ConstraintKind::Check(check) => {
                let mut text =
                    format!("({})", self.print_check(&constraint.parent, &check.expression));
                let is_local = catalog.has_clause(constraint, AnnotationKind::NoInherit);
                text.extend(is_local.then_some(" NO INHERIT"));
                text.extend(check.is_unvalidated.then_some(" NOT VALID"));
                return text;
            }
        };
        let table = catalog.find_relation(&constraint.parent).expect("the table of an index");
        if !constraint.is_exclusion() {
            let nulls = if index.has_equal_nulls { "NULLS NOT DISTINCT " } else { "" };
            let columns = list_names(&catalog.list_constrained(constraint));
            return format!("{nulls}({columns}){}", self.print_included(table, index));
        }
        let mut text = self.print_index_body(table, index, &index.operators);
        if let Some(source) = &index.condition {
            text += &format!(" WHERE ({})", self.print_condition(&table.key, source));
        }
        text
    }

    fn print_foreign_key(&self, constraint: &ConstraintEntry, key: &ForeignKey) -> String {
        let target = self.catalog.print_relation(&key.table, self.path);
        let mut text = format!(
            "({}) REFERENCES {target}({})",
            list_names(&key.columns),
            list_names(&key.referred)
        );
        if self.catalog.has_clause(constraint, AnnotationKind::MatchFull) {
            text += " MATCH FULL";
        }
        for (event, action) in [("UPDATE", &key.on_update), ("DELETE", &key.on_delete)] {
            if action != "no action" {
                text += &format!(" ON {event} {}", action.to_uppercase());
            }
        }
        if !key.assigned_on_delete.is_empty() {
            text += &format!(" ({})", list_names(&key.assigned_on_delete));
        }
        text
    }
}
