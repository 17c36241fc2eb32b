//! The rows that describe triggers, event triggers and rules.

use std::collections::BTreeMap;

use aerodb_sql::{FullName, SqlValue, TriggerState};

use crate::syntax::triggers::RULE_PREFIX;
use crate::system_catalog::objects::{RelationEntry, find_event_trigger_oid};
use crate::system_catalog::printing::TextKind;
use crate::system_catalog::row_set::{RowSet, build_vector};
use crate::system_catalog::snapshot::CatalogSnapshot;

fn encode_state(state: TriggerState) -> &'static str {
    match state {
        TriggerState::Origin => "O",
        TriggerState::Replica => "R",
        TriggerState::Always => "A",
        TriggerState::Disabled => "D",
    }
}

/// Fills `pg_trigger`.
pub(super) fn add_triggers(catalog: &CatalogSnapshot, relation: &RelationEntry, rows: &mut RowSet) {
    for trigger in catalog.list_triggers(relation) {
        let arguments = trigger.arguments.iter().flat_map(|it| it.bytes().chain([0]));
        add_row!(rows, {
            oid: trigger.oid,
            tgrelid: relation.oid,
            tgparentid: trigger.parent,
            tgname: &trigger.name,
            tgfoid: catalog.find_trigger_function(&trigger.function),
            tgtype: trigger.type_bits(),
            tgenabled: encode_state(trigger.state),
            tgconstraint: if trigger.is_constraint { trigger.oid } else { 0 },
            tgdeferrable: trigger.is_deferrable,
            tginitdeferred: trigger.is_deferred,
            tgnargs: trigger.arguments.len(),
            tgattr: build_vector(catalog.list_numbers(relation, &trigger.columns)),
            tgargs: SqlValue::Bytes(arguments.collect()),
            tgqual: trigger.condition.is_some().then(|| TextKind::TriggerCondition.of(trigger.oid)),
            tgoldtable: trigger.old_table.as_ref(),
            tgnewtable: trigger.new_table.as_ref(),
        });
    }
}

/// Fills `information_schema.triggers`.
pub(super) fn add_standard_triggers(
    catalog: &CatalogSnapshot,
    relation: &RelationEntry,
    rows: &mut RowSet,
) {
    let mut triggers = catalog.list_triggers(relation);
    triggers.sort_by(|a, b| a.name.cmp(&b.name));
    // `action_order` numbers the triggers with the same event, level and timing, by name.
    let mut counts = BTreeMap::new();
    for trigger in &triggers {
        for event in trigger.list_events().into_iter().filter(|event| *event != "TRUNCATE") {
            let order = counts.entry((event, trigger.level(), &trigger.timing)).or_insert(0_usize);
            *order += 1;
            add_row!(rows, {
                trigger_schema: relation.schema(),
                trigger_name: &trigger.name,
                event_manipulation: event,
                event_object_schema: relation.schema(),
                event_object_table: relation.name(),
                action_order: *order,
                action_condition: TextKind::TriggerCondition.of(trigger.oid),
                action_statement: TextKind::TriggerAction.of(trigger.oid),
                action_orientation: trigger.level(),
                action_timing: &trigger.timing,
                action_reference_old_table: trigger.old_table.as_ref(),
                action_reference_new_table: trigger.new_table.as_ref(),
            });
        }
    }
}

/// Fills `pg_event_trigger`.
pub(super) fn add_event_triggers(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    for trigger in &catalog.model.event_triggers {
        let function =
            FullName::new(trigger.function_schema.clone(), trigger.function_name.clone());
        let enabled_code = if trigger.fires_always { "A" } else { "O" };
        add_row!(rows, {
            oid: find_event_trigger_oid(&trigger.name),
            evtname: &trigger.name,
            evtfoid: catalog.find_trigger_function(&function),
            evtenabled: if trigger.is_disabled { "D" } else { enabled_code },
            evttags: trigger.tags.clone(),
        });
    }
}

/// Fills `pg_rewrite`. Each view has a rule named `_RETURN`. The codes of `ev_type` are 1 for
/// `SELECT`, 2 for `UPDATE`, 3 for `INSERT` and 4 for `DELETE`.
pub(super) fn add_rules(catalog: &CatalogSnapshot, relation: &RelationEntry, rows: &mut RowSet) {
    if catalog.find_view(relation).is_some() {
        add_row!(rows, {
            oid: relation.rule_oid(),
            rulename: "_RETURN",
            ev_class: relation.oid,
            ev_type: "1",
        });
    }
    for rule in catalog.list_rules(relation) {
        let event = match rule.list_events()[..] {
            ["UPDATE"] => "2",
            ["INSERT"] => "3",
            _ => "4",
        };
        add_row!(rows, {
            oid: rule.oid,
            rulename: rule.name.trim_start_matches(RULE_PREFIX),
            ev_class: relation.oid,
            ev_type: event,
            ev_enabled: encode_state(rule.state),
        });
    }
}

/// Fills `pg_rules`.
pub(super) fn add_named_rules(
    catalog: &CatalogSnapshot,
    relation: &RelationEntry,
    rows: &mut RowSet,
) {
    for rule in catalog.list_rules(relation) {
        add_row!(rows, {
            schemaname: relation.schema(),
            tablename: relation.name(),
            rulename: rule.name.trim_start_matches(RULE_PREFIX),
            definition: TextKind::RuleDefinition.of(rule.oid),
        });
    }
}
