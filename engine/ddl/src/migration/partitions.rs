//! Plans the steps of a statement that changes the partitions of a table with rows: the definition,
//! and then the verification of the rows that it affects.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{FullName, SqlResult};

use super::rewrite::{TableState, can_rewrite, define};
use super::{MigrationPlanner, StepAction, read_table_head};
use crate::commands::shared_partitions::{BEGIN_CONVERSION, CONVERT, END_CONVERSION};
use crate::derivation::partitions::{PartitionCheck, list_partition_checks};
use crate::model::DefinitionModel;
use crate::model::partitions::PartitionBound;
use crate::planning::DefinitionPlan;
use crate::rendering::{quote_always, quote_key};
use crate::syntax::cursor::{StatementCursor, refuse};
use crate::syntax::tokens::tokenize;

/// The table that `text` converts, if it is such a statement.
fn read_conversion(text: &str) -> Option<FullName> {
    let tokens = tokenize(text);
    let mut cursor = StatementCursor::new(text, &tokens);
    read_table_head(&mut cursor).filter(|_| cursor.is_at(CONVERT))
}

/// Whether `text` is a `CREATE TABLE ... PARTITION OF`.
pub(super) fn creates_partition(text: &str) -> bool {
    let tokens = tokenize(text);
    let mut cursor = StatementCursor::new(text, &tokens);
    cursor.eat_any(&["create table", "create unlogged table"]).is_some() && {
        cursor.eat("if not exists");
        cursor.read_key().is_ok() && cursor.is_at("partition of")
    }
}

/// Verifies that no row of the table `state` references one of the `leaving` partitions.
fn verify_unreferenced(
    model: &DefinitionModel,
    state: &TableState,
    leaving: &[FullName],
) -> Vec<StepAction> {
    let mut actions = Vec::new();
    for partition in leaving {
        let Some(link) = model.tables().get(partition).and_then(|it| it.partition_of.as_ref())
        else {
            continue;
        };
        let parent = model.name_collection(&link.parent);
        for key in state.record.foreign_keys.iter().filter(|key| key.collection == parent) {
            let alias = quote_always(&state.key.name);
            let pairs = key.columns.iter().zip(&key.referenced);
            let equal: Vec<_> = pairs
                .map(|(own, other)| {
                    format!("aerodb_target.{} = {alias}.{}", quote_always(other), quote_always(own))
                })
                .collect();
            let filter = format!(
                "exists (select from {} aerodb_target where {})",
                quote_key(partition),
                equal.join(" and ")
            );
            let message = format!(
                "removing partition \"{}\" violates foreign key constraint \"{}\"",
                partition.name, key.name
            );
            actions.push(state.verify(filter, sqlstate::FOREIGN_KEY_VIOLATION, message));
        }
    }
    actions
}

fn verify_bounds(
    model: &DefinitionModel,
    state: &TableState,
    check: &PartitionCheck,
) -> Option<StepAction> {
    let link = state.table.partition_of.as_ref()?;
    let partitioning = model.find_parent(&state.table)?.1.partitioning.as_ref()?;
    let (filter, message) = match check {
        PartitionCheck::Attached => {
            let siblings = model.list_partitions(&link.parent).into_iter();
            let bounds = siblings.filter_map(|(_, it)| Some(&it.partition_of.as_ref()?.bound));
            let accepted = partitioning.render_membership(&link.bound, bounds);
            (format!("({accepted}) is not true"), "partition constraint is violated by some row")
        }
        PartitionCheck::Default(added) => {
            let accepted = partitioning.render_membership(&PartitionBound::Default, added.iter());
            (
                format!("not ({accepted})"),
                "updated partition constraint for default partition would be violated by some row",
            )
        }
        PartitionCheck::Referrer(_) => return None,
    };
    Some(state.verify(filter, sqlstate::CHECK_VIOLATION, message.to_owned()))
}

impl MigrationPlanner<'_, '_> {
    /// The steps for the statement `text`, which turns `before` into `after`. Returns `None` if it
    /// changes no partitions, or if one of the `rewritten` collections needs more than
    /// verification.
    pub(super) fn list_partition_actions(
        &self,
        text: &str,
        [before, after]: [&DefinitionModel; 2],
        rewritten: &[&str],
    ) -> SqlResult<Option<Vec<StepAction>>> {
        if let Some(key) = read_conversion(text) {
            if !self.inputs.is_transaction {
                return Err(refuse(
                    "converting a table in several transactions",
                    "The leader converts it.",
                ));
            }
            let alter =
                |action| define(Some(format!("alter table {} {action}", quote_key(&key))), None);
            let table = TableState::find(after, &after.name_collection(&key));
            return Ok(table.map(|it| {
                vec![alter(BEGIN_CONVERSION), it.recompute_rows(), alter(END_CONVERSION)]
            }));
        }
        let checks = list_partition_checks(before, after);
        if checks.is_empty() {
            return Ok(None);
        }
        let mut earlier = Vec::new();
        let mut later = Vec::new();
        for collection in rewritten {
            let states =
                TableState::find(before, collection).zip(TableState::find(after, collection));
            let Some((old, new)) = states.filter(|(old, new)| {
                can_rewrite(old, new, None) && !after.may_share_ids(&old.table, &new.table)
            }) else {
                return Ok(None);
            };
            match checks.get(&new.key) {
                Some(PartitionCheck::Referrer(leaving)) => {
                    earlier.extend(verify_unreferenced(before, &old, leaving));
                    later.extend(new.verify_keys_to_partitioned(after));
                }
                check => {
                    let bounds = check.and_then(|it| verify_bounds(after, &new, it));
                    // Outside a transaction, the definition is visible at once.
                    earlier.extend(bounds.clone().filter(|_| !self.inputs.is_transaction));
                    later.extend(bounds);
                }
            }
            later.extend(new.verify_constraints(Some(&old)));
        }
        earlier.push(define(Some(text.to_owned()), None));
        earlier.append(&mut later);
        Ok(Some(earlier))
    }

    /// Notes that a partitioned table has rows if one of its partitions in `plan` has.
    pub(super) fn track_attached_rows(&mut self, plan: &DefinitionPlan) {
        for change in &plan.collections {
            if let Some(link) = change.table.as_ref().and_then(|it| it.partition_of.as_ref()) {
                let inputs = &mut *self.inputs;
                if inputs.populated.contains(&change.name) {
                    inputs.populated.insert(link.collection.clone());
                    inputs.uncertain.insert(link.collection.clone());
                }
            }
        }
    }
}
