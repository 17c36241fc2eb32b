//! PL/pgSQL assignments to variables, their fields and their array elements. Values are immutable,
//! so assigning to a part builds a new value for the whole variable.

use std::sync::Arc;

use super::ProgramRun;
use crate::base::{SqlResult, sqlstate};
use crate::run::SqlSession;
use crate::syntax::program::*;
use crate::value::{RowType, SqlType, SqlValue, UNDECLARED_FIELDS};

impl SqlSession<'_> {
    pub(super) fn assign_query(
        &mut self,
        run: &mut ProgramRun<'_>,
        target: &AssignTarget,
        id: QueryId,
    ) -> SqlResult<()> {
        let (value, source) = self.evaluate(&run.context(), id)?;
        self.assign(run, target, value, &source)
    }

    /// Assigns the columns of a row to `targets`. Missing values are null.
    pub(super) fn assign_row(
        &mut self,
        run: &mut ProgramRun<'_>,
        targets: &[AssignTarget],
        row_type: &Arc<RowType>,
        mut row: Vec<SqlValue>,
    ) -> SqlResult<()> {
        row.resize(row_type.fields.len(), SqlValue::Null);
        let sources = row.iter().cloned().zip(row_type.fields.iter().map(|field| &field.1));
        let sources = sources.chain(std::iter::repeat((SqlValue::Null, &SqlType::Unknown)));
        // A single record or row variable receives the whole row. Otherwise each target receives
        // one column.
        match (targets, &run.cache.variable_types[targets[0].variable]) {
            ([whole @ AssignTarget { field: None, .. }], SqlType::Record) => self.assign(
                run,
                whole,
                SqlValue::row(row_type, row),
                &SqlType::Row(row_type.clone()),
            ),
            ([whole @ AssignTarget { field: None, .. }], declared @ SqlType::Row(target_type)) => {
                let fields = sources
                    .zip(&target_type.fields)
                    .map(|((value, source), field)| value.cast(source, &field.1, &mut self.meter));
                let fields = target_type.truncate_fields(fields.collect::<SqlResult<_>>()?);
                let value = SqlValue::row(target_type, fields);
                self.assign(run, whole, value, declared)
            }
            _ => targets
                .iter()
                .zip(sources)
                .try_for_each(|(target, (value, source))| self.assign(run, target, value, source)),
        }
    }

    /// Casts `value` from the type `source`, and stores it in a variable, a field or an array
    /// element.
    pub(super) fn assign(
        &mut self,
        run: &mut ProgramRun<'_>,
        target: &AssignTarget,
        value: SqlValue,
        source: &SqlType,
    ) -> SqlResult<()> {
        let slot = target.variable;
        let (variable, current) = (&run.program.variables[slot], &run.values[slot]);
        // Match on the assigned field, the variable's current type and its declared type.
        let mut value = match (&target.field, &run.types[slot], &run.cache.variable_types[slot]) {
            (None, _, SqlType::Unknown) => {
                run.types[slot] = source.clone();
                value
            }
            (None, _, SqlType::Record) => {
                match &value {
                    SqlValue::Row(row_type, _) => run.types[slot] = SqlType::Row(row_type.clone()),
                    SqlValue::Null => {}
                    _ => bail!(
                        sqlstate::DATATYPE_MISMATCH,
                        "cannot assign non-composite value to a record variable"
                    ),
                }
                value
            }
            (None, declared, _) => {
                self.merge_part(run, target, current, declared, value, source)?
            }
            (Some(name), SqlType::Row(row_type), _) => {
                let mut fields = current.items().to_vec();
                fields.resize(row_type.fields.len(), SqlValue::Null);
                match (row_type.find_identifier(name), row_type.find(UNDECLARED_FIELDS)) {
                    (Some(at), _) => {
                        fields[at] = self.merge_part(
                            run,
                            target,
                            &fields[at],
                            &row_type.fields[at].1,
                            value,
                            source,
                        )?;
                        row_type.declared[at].truncate(&mut fields[at]);
                    }
                    // A schemaless row keeps its undeclared fields in one JSON object.
                    (None, Some(rest)) if target.steps.is_empty() => {
                        let member =
                            value.cast(source, &SqlType::Dynamic, &mut self.meter)?.to_json()?;
                        fields[rest] =
                            SqlValue::Json(fields[rest].to_json()?.with_member(name, member));
                    }
                    _ => bail!(
                        sqlstate::UNDEFINED_COLUMN,
                        "record \"{}\" has no field \"{name}\"",
                        variable.name
                    ),
                }
                self.meter.spend(fields.len())?;
                SqlValue::row(row_type, fields)
            }
            (Some(_), _, _) => bail!(
                sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "record \"{}\" is not assigned yet",
                variable.name
            ),
        };
        if let Some(declared) = variable.declared.as_ref().or(run.program.parameter_types.get(slot))
        {
            self.truncate_variable(declared, run.path, &mut value);
        }
        if let Some(declared) = &variable.declared {
            self.check_domain_on(declared, run.context().path, &value)?;
        }
        if variable.is_not_null && value.is_null() {
            bail!(
                sqlstate::NULL_VALUE_NOT_ALLOWED,
                "null value cannot be assigned to variable \"{}\" declared NOT NULL",
                variable.name
            );
        }
        let (bytes, depth) = value.measure();
        crate::base::limits::check_value_depth(depth)?;
        self.meter.function_bytes =
            self.meter.function_bytes + bytes - run.values[slot].measure().0;
        run.values[slot] = value;
        // Reserving nothing checks the new total against the memory limit.
        self.meter.reserve(0)
    }

    /// Returns `current` with `value` assigned to the part that `target` names, or to the whole.
    fn merge_part(
        &mut self,
        run: &ProgramRun<'_>,
        target: &AssignTarget,
        current: &SqlValue,
        target_type: &SqlType,
        value: SqlValue,
        source: &SqlType,
    ) -> SqlResult<SqlValue> {
        let value =
            self.cast_value(value, source, target_type.find_part(&target.steps)?, run.path)?;
        let steps = target
            .steps
            .iter()
            .map(|step| step.map_subscripts(|id| Ok(self.evaluate(&run.context(), *id)?.0)));
        let steps = steps.collect::<SqlResult<Vec<_>>>()?;
        current.with_part(target_type, &steps, value, &mut self.meter)
    }
}
