//! The run-time checks of views: privileges, and the security barrier around a definer view, which
//! reads with its owner's rights.

use crate::base::{FullName, SqlResult, sqlstate};
use crate::catalog::names::quote_key;
use crate::catalog::{BACKEND_ROLE, SqlTable, SqlView, TriggerAction};
use crate::plan::{BarrierPlan, ViewUse};
use crate::run::{QueryFrame, RowSink, SqlSession};
use crate::syntax::keywords::RowOperation;

impl<'a> SqlSession<'a> {
    /// Whether `pg_read_all_data` lets the current role read `view`, which is among the `views` of
    /// a statement. With its owner's rights, a view could reveal `auth.users` or the vault, so
    /// neither it nor a view that is read with those rights may name such a relation.
    fn is_view_open_to_reader(&self, view: &SqlView, views: &[ViewUse]) -> bool {
        let catalog = self.catalog;
        self.reads_all_data()
            && catalog.reads_only_app_data(view)
            && views.iter().all(|it| !it.as_owner || catalog.reads_only_app_data(&it.view))
    }

    /// Checks that the current role has the privileges that the statement needs on each view.
    pub(in crate::run) fn authorize_views(&self, views: &[ViewUse]) -> SqlResult<()> {
        for ViewUse { view, is_nested, as_owner, write, writes_as_owner } in views {
            let definition = &view.definition;
            if view.table.is_temporary {
                self.authorize_temporary_view(view)?;
                continue;
            }
            if !is_nested && !self.is_in_stored_expression {
                self.authorize_schema(&definition.schema)?;
            }
            let grantees =
                write.map_or(&definition.grantees, |it| &definition.writers[it as usize]);
            let is_granted = if self.host.is_service_request() {
                ["public", BACKEND_ROLE, "service_role"].iter().any(|it| grantees.contains(*it))
            } else {
                self.is_granted(grantees)
                    || (write.is_none() && self.is_view_open_to_reader(view, views))
            };
            if !as_owner && !is_granted {
                let error = error!(
                    sqlstate::INSUFFICIENT_PRIVILEGE,
                    "permission denied for view {}", definition.name
                );
                let privilege = match write {
                    None => "select",
                    Some(RowOperation::Insert) => "insert",
                    Some(RowOperation::Update) => "update",
                    Some(RowOperation::Delete) => "delete",
                };
                let object = quote_key(&FullName::new(&definition.schema, &definition.name));
                return Err(self.add_grant_hint(error, privilege, &object));
            }
            // A write with the view owner's rights would bypass the table's policies. Refuse it
            // unless the SQL already runs with those rights, or the caller acts as the database
            // owner.
            if *writes_as_owner && !self.owns_table(&view.table) {
                refuse!(
                    format!("writing with the owner's rights through view {}", definition.name),
                    "Set security_invoker, or give the view an INSTEAD OF trigger."
                );
            }
            if !definition.is_invoker && !self.is_in_definer() {
                self.host.authorize_definer().map_err(|mut error| {
                    error.message = format!("permission denied for view {}", definition.name);
                    error.detail = Some("The view reads with its owner's rights.".to_owned());
                    error.hint = Some("Read it as a user, or set security_invoker.".to_owned());
                    error
                })?;
            }
        }
        Ok(())
    }

    /// No table is checked before an `INSTEAD OF` trigger runs, so a caller with limited rights
    /// needs the permission to call its function if that is `SECURITY DEFINER`.
    pub(in crate::run) fn authorize_instead_triggers(
        &self,
        view: &SqlTable,
        operation: RowOperation,
    ) -> SqlResult<()> {
        for trigger in self.catalog.triggers(view).iter().filter(|it| it.fires_on(operation)) {
            if let TriggerAction::Function(key) = &trigger.action
                && self
                    .catalog
                    .find_trigger_function(key)
                    .is_some_and(|it| it.syntax.options.is_definer)
                && !self.is_in_definer()
            {
                self.host.authorize_definer()?;
            }
        }
        Ok(())
    }

    /// Runs the query of a definer view, and redacts errors that could reveal hidden rows. Returns
    /// whether `sink` wants more rows.
    pub(in crate::run) fn run_barrier(
        &mut self,
        frame: &mut QueryFrame<'_>,
        barrier: &BarrierPlan,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        // Preserve the limit hint for the view's query: a subquery in an operand can overwrite it.
        let rows_wanted = frame.rows_wanted;
        self.fill_slots(frame, &barrier.operands, barrier.slots.end)?;
        frame.rows_wanted = rows_wanted;
        let mut is_from_sink = false;
        let result = self.run_plan(frame, &barrier.input, &mut |session, frame| {
            sink(session, frame).inspect_err(|_| is_from_sink = true)
        });
        match result {
            // A data exception quotes its value, which can belong to a row that the view hides.
            Err(error)
                if error.code.class() == sqlstate::DATA_EXCEPTION
                    && !is_from_sink
                    && !self.host.caller().is_owner =>
            {
                let mut concealed =
                    error!(error.code, "view \"{}\" failed on an invalid value", barrier.name);
                concealed.hint = Some("Query it as a developer to see the value.".to_owned());
                Err(concealed.with_kind(error.kind))
            }
            other => other,
        }
    }
}
