//! The plan of a whole database.

use std::borrow::Borrow;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use super::collection::collection;
use super::others::others;
use super::policies::{
    DatabaseFacts, absent_grants, list_table_guards, policies, policy_columns, restricted_access,
    user_roles,
};
use super::references::{ReferencePlan, references};
use crate::model::names::collections;
use crate::model::plan::{CollectionPlan, NoteCause, NoteKind, NoteSubject, PlanNote, ProjectPlan};
use crate::model::source_schema::{AccessRestriction, DatabaseSchema, TableSchema};

/// Collections of a cluster at most.
pub(crate) const COLLECTIONS_MAX: usize = 1_000;
/// The expressions that the server evaluates to translate the policies of one table.
const POLICY_STEPS_MAX: usize = 1_000_000;

/// What the translation of each table needs to know about the whole database.
fn collect_facts<'s>(
    schema: &'s DatabaseSchema,
    references: Vec<ReferencePlan<'s>>,
    user_roles: BTreeSet<String>,
) -> DatabaseFacts<'s> {
    DatabaseFacts {
        schema,
        collections: collections(schema),
        references,
        policy_columns: if schema.runs_in_server {
            Default::default()
        } else {
            policy_columns(schema)
        },
        user_roles,
        cache: Default::default(),
        steps_left: Cell::new(if schema.runs_in_server { POLICY_STEPS_MAX } else { usize::MAX }),
    }
}

/// The tables of `schema` that have guards, with the operations that each guard restricts.
pub(crate) fn list_guards(schema: &DatabaseSchema) -> Vec<(&TableSchema, Vec<AccessRestriction>)> {
    let facts = collect_facts(schema, references(schema).0, user_roles(schema).0);
    let tables = schema.tables.iter().map(|table| (table, list_table_guards(&facts, table)));
    tables.filter(|(_, guards)| !guards.is_empty()).collect()
}

/// What a database becomes. `origin` says what it was read from.
pub fn plan_project(schema: &DatabaseSchema, origin: String) -> ProjectPlan {
    ProjectPlan { origin, ..plan_tables(schema, &|_| true) }
}

/// What the tables become that pass `is_wanted`.
pub(crate) fn plan_tables(
    schema: &DatabaseSchema,
    is_wanted: &dyn Fn(&TableSchema) -> bool,
) -> ProjectPlan {
    let (references, lost) = references(schema);
    let (user_roles, role_notes) = user_roles(schema);
    let facts = collect_facts(schema, references, user_roles);
    let mut plan = ProjectPlan { notes: schema.notes.clone(), ..ProjectPlan::default() };
    let steps_max = facts.steps_left.get();
    for (table, name) in facts.collections.iter().filter(|(table, _)| is_wanted(table)) {
        let mut collection = collection(&facts, table, name, &mut plan.closed_access);
        let own = lost.iter().filter(|(of, _)| std::ptr::eq(*of, *table));
        collection.notes.extend(own.map(|(_, note)| note.clone()));
        plan.collections.push(collection);
        // Each table has its own limit, so that its result does not depend on the others.
        if facts.steps_left.get() > 0 {
            facts.steps_left.set(steps_max);
        }
    }
    if facts.collections.len() > COLLECTIONS_MAX {
        plan.notes.push(PlanNote {
            kind: NoteKind::Missing,
            cause: NoteCause::Other,
            subject: "collections".into(),
            place: String::new(),
            text: format!(
                "{} tables exceed the limit of {COLLECTIONS_MAX} collections per cluster",
                facts.collections.len()
            ),
            advice: "exclude tables that the app does not use".to_owned(),
        });
    }
    plan.collections = order_collections(plan.collections);
    for table in schema.tables.iter().filter(|it| !it.policies.is_empty() || !it.notes.is_empty()) {
        match (table.schema.as_str(), table.name.as_str()) {
            ("storage", "objects") if !is_wanted(table) => {}
            ("storage", "objects") => {
                let (access, restrictions) = restricted_access(&facts, table);
                let (bodies, notes) = policies(&facts, table, &access);
                if schema.runs_in_server {
                    let target = (table, "_objects");
                    let closed = super::policies::list_closed_access(&facts, target, &access, &[]);
                    plan.closed_access.extend(closed);
                }
                plan.file_policies.extend(bodies);
                plan.file_notes.extend(restrictions.into_iter().chain(notes));
            }
            (of @ ("storage" | "realtime" | "auth"), name) if !table.policies.is_empty() => {
                plan.notes.push(PlanNote {
                    kind: NoteKind::Missing,
                    cause: NoteCause::Other,
                    subject: NoteSubject::Policies(format!("{of}.{name}")),
                    place: table.place.clone(),
                    text: "these policies are not migrated, because AeroDB has its own access \
                         rules for this service"
                        .to_owned(),
                    advice: match of {
                        "realtime" => "set policies on the collection `_messages`",
                        _ => {
                            "only admins and the service key can create and update buckets and \
                             users"
                        }
                    }
                    .to_owned(),
                })
            }
            _ => {}
        }
    }
    if schema.fails_closed {
        plan.lost_sign_up_guards = super::policies::list_sign_up_guards(&facts);
        plan.lost_account_guards = super::policies::list_account_guards(&facts);
    }
    plan.notes.extend(role_notes);
    plan.notes.extend(schema.lacks_grants.then(|| absent_grants(&facts)));
    if !schema.runs_in_server {
        let (notes, queries) = others(&facts);
        plan.notes.extend(notes);
        plan.queries = queries;
    } else if facts.steps_left.get() == 0 {
        let text = format!("translating them exceeds policy_steps_max ({POLICY_STEPS_MAX})");
        let note = PlanNote::new(NoteKind::Missing, "policies", text);
        plan.notes.push(note.advise("simplify the policies and the functions that they call"));
    }
    plan
}

/// Puts referenced collections first, and otherwise keeps the order. A cycle is broken at the first
/// collection that is left.
pub(crate) fn order_collections<P: Borrow<CollectionPlan>>(collections: Vec<P>) -> Vec<P> {
    let plans: Vec<&CollectionPlan> = collections.iter().map(P::borrow).collect();
    let positions: BTreeMap<&str, usize> =
        plans.iter().map(|plan| plan.name.as_str()).zip(0..).collect();
    let mut referrers = vec![Vec::new(); plans.len()];
    let mut missing_targets = vec![0_usize; plans.len()];
    for (position, plan) in plans.iter().enumerate() {
        let names = plan.references.iter().filter_map(|reference| reference["collection"].as_str());
        for &target in names.filter_map(|name| positions.get(name)) {
            if target != position {
                referrers[target].push(position);
                missing_targets[position] += 1;
            }
        }
    }
    let mut ready: BTreeSet<usize> =
        (0..plans.len()).filter(|position| missing_targets[*position] == 0).collect();
    let mut waiting: BTreeMap<usize, P> = collections.into_iter().enumerate().collect();
    let mut ordered = Vec::with_capacity(waiting.len());
    while let Some(next) = ready.pop_first().or_else(|| waiting.keys().next().copied()) {
        let Some(plan) = waiting.remove(&next) else { continue };
        ordered.push(plan);
        for &referrer in &referrers[next] {
            missing_targets[referrer] -= 1;
            if missing_targets[referrer] == 0 {
                ready.insert(referrer);
            }
        }
    }
    ordered
}
