//! Prints the definitions of triggers.

use aerodb_sql::print::RowContext;

use super::CatalogPrinter;
use super::schema::is_on_path;
use crate::rendering::quote_string;
use crate::system_catalog::objects::{TriggerEntry, print_name};
use crate::system_catalog::quoting::{list_names, quote_name};

impl CatalogPrinter<'_> {
    pub(super) fn print_trigger_condition(&mut self, trigger: &TriggerEntry) -> Option<String> {
        let context = RowContext::Trigger(&trigger.table);
        Some(self.sql.print_expression(trigger.condition.as_ref()?, "boolean", context))
    }

    pub(super) fn print_trigger_action(&self, trigger: &TriggerEntry) -> String {
        let arguments: Vec<_> = trigger.arguments.iter().map(|it| quote_string(it)).collect();
        // The statement can omit the schema of a built-in function, such as `moddatetime`.
        let catalog = self.catalog;
        let routine = catalog.routines().get(catalog.find_trigger_function(&trigger.function));
        let key = catalog.locate(routine.map_or(&trigger.function, |it| &it.key), None);
        let function = print_name(&key, is_on_path(&key.schema, self.path));
        format!("EXECUTE FUNCTION {function}({})", arguments.join(", "))
    }

    /// PostgreSQL's `pg_get_triggerdef`.
    pub(crate) fn print_trigger(&mut self, trigger: &TriggerEntry) -> String {
        let mut events = trigger.list_events().join(" OR ");
        if !trigger.columns.is_empty() {
            events =
                events.replace("UPDATE", &format!("UPDATE OF {}", list_names(&trigger.columns)));
        }
        let table = self.print_target(&trigger.table);
        let kind = if trigger.is_constraint { "CONSTRAINT TRIGGER" } else { "TRIGGER" };
        let name = quote_name(&trigger.name);
        let mut text = format!("CREATE {kind} {name} {} {events} ON {table}", trigger.timing);
        if trigger.is_constraint {
            text += if trigger.is_deferrable { " DEFERRABLE" } else { " NOT DEFERRABLE" };
            text +=
                if trigger.is_deferred { " INITIALLY DEFERRED" } else { " INITIALLY IMMEDIATE" };
        }
        if trigger.old_table.is_some() || trigger.new_table.is_some() {
            text += " REFERENCING";
        }
        for (rows, name) in [("OLD", &trigger.old_table), ("NEW", &trigger.new_table)] {
            text.extend(name.as_ref().map(|name| format!(" {rows} TABLE AS {}", quote_name(name))));
        }
        text += &format!(" FOR EACH {}", trigger.level());
        if let Some(condition) = self.print_trigger_condition(trigger) {
            text += &format!(" WHEN ({condition})");
        }
        format!("{text} {}", self.print_trigger_action(trigger))
    }
}
