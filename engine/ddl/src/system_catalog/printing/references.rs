//! Defers the printing of SQL definitions in catalog rows until a query needs their text.
//!
//! A column such as `pg_policy.polqual`, where PostgreSQL stores a syntax tree, holds a
//! [`TextReference`] instead: three numbers in the form `{kind object part}`. `pg_get_expr` expands
//! the reference into SQL. Cached rows are therefore independent of the reader's search path.

use std::fmt;

use super::{CatalogPrinter, EMPTY_PATH};
use crate::model::{ObjectName, PartKind};
use crate::rendering::render_type;
use crate::system_catalog::declarations::Oid;
use crate::system_catalog::objects::{ConstraintKind, RelationEntry, find_publication_oid};
use crate::system_catalog::quoting::quote_name;

/// The suffix that a scan appends to a reference if the reader must not see string literals.
pub(crate) const REDACTED_MARK: &str = " redacted";

/// Which part of a definition a reference stands for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TextKind {
    CheckCondition,
    ColumnExpression,
    ColumnNotNull,
    DomainDefault,
    IndexCondition,
    IndexDefinition,
    IndexExpressions,
    ParameterDefault,
    PartitionBound,
    PolicyCheck,
    PolicyUsing,
    RowFilter,
    TriggerAction,
    TriggerCondition,
    ViewQuery,
    ParameterDefaults,
    RuleDefinition,
    StandardBody,
}

/// Identifies one piece of SQL, such as the default of a column or the query of a view.
#[derive(Clone, Copy)]
pub(crate) struct TextReference {
    kind: TextKind,
    pub(crate) object: Oid,
    /// The number of a column, the position of a parameter, or the OID of a policy or publication.
    part: u32,
}

impl TextKind {
    const ALL: [Self; 18] = [
        Self::CheckCondition,
        Self::ColumnExpression,
        Self::ColumnNotNull,
        Self::DomainDefault,
        Self::IndexCondition,
        Self::IndexDefinition,
        Self::IndexExpressions,
        Self::ParameterDefault,
        Self::PartitionBound,
        Self::PolicyCheck,
        Self::PolicyUsing,
        Self::RowFilter,
        Self::TriggerAction,
        Self::TriggerCondition,
        Self::ViewQuery,
        Self::ParameterDefaults,
        Self::RuleDefinition,
        Self::StandardBody,
    ];

    /// Returns a reference to this kind of text in `object`.
    pub(crate) fn of(self, object: Oid) -> TextReference {
        self.of_part(object, 0)
    }

    /// Returns a reference to this kind of text in a column, parameter or policy of `object`.
    pub(crate) fn of_part(self, object: Oid, part: u32) -> TextReference {
        TextReference { kind: self, object, part }
    }
}

impl fmt::Display for TextReference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{{} {} {}}}", self.kind as usize, self.object, self.part)
    }
}

impl TextReference {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let words = text.strip_prefix('{')?.strip_suffix('}')?.split(' ');
        let mut numbers = words.map_while(|word| word.parse::<u32>().ok());
        let number = numbers.next()?;
        let kind = TextKind::ALL.into_iter().find(|kind| *kind as u32 == number)?;
        Some(kind.of_part(numbers.next()?, numbers.next()?))
    }
}

impl CatalogPrinter<'_> {
    /// Returns the SQL that `reference` identifies, or `None` if the object or text does not exist.
    pub(crate) fn print_reference(&mut self, reference: TextReference) -> Option<String> {
        let catalog = self.catalog;
        let TextReference { kind, object, part } = reference;
        let relation = catalog.relations().get(object);
        let column =
            || catalog.list_columns(relation?).iter().find(|it| it.number == part.cast_signed());
        Some(match kind {
            TextKind::CheckCondition => {
                let constraint = catalog.constraints().get(&object)?;
                let ConstraintKind::Check(check) = &constraint.kind else { return None };
                self.print_check(&constraint.parent, &check.expression)
            }
            TextKind::ColumnExpression => self.print_column_expression(relation?, column()?)?,
            TextKind::ColumnNotNull => format!("{} IS NOT NULL", quote_name(&column()?.name)),
            TextKind::DomainDefault => {
                let domain = catalog.model.domains().get(&catalog.types().get(object)?.key)?;
                self.sql.print_inline_default(domain.default.as_ref()?, &render_type(&domain.base))
            }
            TextKind::IndexCondition => {
                let source = relation?.index.as_ref()?.condition.as_ref()?;
                self.print_condition(&catalog.find_root(relation?).key, source)
            }
            TextKind::IndexDefinition => self.print_index(relation?, relation?.index.as_ref()?),
            TextKind::IndexExpressions => self
                .print_index_expressions(catalog.find_root(relation?), relation?.index.as_ref()?),
            TextKind::ParameterDefault => {
                let header = catalog.read_header(catalog.routines().get(object)?);
                let parameter = header.parameters.get(part as usize)?;
                let type_name = catalog.print_type(parameter.type_oid, EMPTY_PATH);
                self.sql.print_inline_default(parameter.default.as_ref()?, &type_name)
            }
            TextKind::ParameterDefaults => {
                let count = catalog.read_header(catalog.routines().get(object)?).parameters.len();
                let each =
                    (0..count as u32).map(|at| TextKind::ParameterDefault.of_part(object, at));
                each.filter_map(|it| self.print_reference(it)).collect::<Vec<_>>().join(", ")
            }
            TextKind::PartitionBound => self.print_partition_bound(relation?)?,
            TextKind::PolicyCheck | TextKind::PolicyUsing => {
                self.print_policy(relation?, reference)?
            }
            TextKind::RowFilter => {
                let table = &relation?.key;
                let all = catalog.identities.list_memberships(&ObjectName::Relation(table.clone()));
                let found = all.iter().find(|it| find_publication_oid(&it.publication) == part)?;
                self.print_condition(table, &found.filter)
            }
            TextKind::RuleDefinition => self.print_rule(object)?,
            TextKind::StandardBody => {
                let routine = catalog.routines().get(object)?;
                let body = catalog.read_header(routine).standard_body.as_ref()?;
                self.print_standard_body(routine, body)
            }
            TextKind::TriggerAction => self.print_trigger_action(catalog.triggers().get(&object)?),
            TextKind::TriggerCondition => {
                self.print_trigger_condition(catalog.triggers().get(&object)?)?
            }
            TextKind::ViewQuery => self.print_view(relation?)?,
        })
    }

    fn print_policy(&mut self, table: &RelationEntry, reference: TextReference) -> Option<String> {
        let catalog = self.catalog;
        let policies = catalog.model.list_policies_on(&table.key);
        let policy = policies.iter().find(|it| {
            catalog.find_part_oid(&table.key, PartKind::Policy, &it.name) == reference.part
        })?;
        let is_check = matches!(reference.kind, TextKind::PolicyCheck);
        let source = if is_check { &policy.check } else { &policy.using };
        Some(self.print_condition(&table.key, source.as_ref()?))
    }
}
