//! Plans a dump: the statements before and after the rows, and where the rows go.
//!
//! As in `pg_dump`, constraints, triggers and policies follow the rows. So tables can be filled in
//! any order, and no trigger fires.

use std::collections::BTreeSet;

use aerodb_sql::catalog::names::CatalogObject;
use aerodb_sql::{CodeFacts, FullName, SqlCatalog, SqlResult};

use super::comments::dump_comments;
use super::login_code::LoadConfinement;
use super::needs::bind_definitions;
use super::objects::{ObjectKind, SchemaObject, describe_policy, list_objects, list_policies};
use super::platform::render_attempt;
use super::{compile_schema, join_statements, load_model};
use crate::commands::dependencies::DefinitionKind;
use crate::derivation::records::is_id_counter;
use crate::model::publications::PUBLICATION;
use crate::model::table_parts::PolicyStatement;
use crate::model::{DefinitionModel, ValueSource, describe_key};
use crate::planning::StoredCatalog;
use crate::rendering::{quote_key, quote_name, quote_string};

/// The definitions of a dump.
#[derive(Debug, Default)]
pub struct DumpPlan {
    /// The statements that precede the rows.
    pub before_rows: String,
    /// The statements that follow them.
    pub after_rows: String,
    /// The table of each user collection.
    pub tables: Vec<DumpedTable>,
    /// The sequences, whose values follow the rows.
    pub sequences: Vec<DumpedSequence>,
    /// The definitions that have no equivalent.
    pub omissions: Vec<String>,
}

/// The table that gets the rows of a collection.
#[derive(Clone, Debug)]
pub struct DumpedTable {
    /// The collection.
    pub collection: String,
    /// The table's quoted name, with its schema.
    pub name: String,
    /// SQL did not create it. Its columns are `id`, `data`, `created_at` and `updated_at`.
    pub is_schemaless: bool,
}

/// A sequence, and what holds its value.
#[derive(Clone, Debug)]
pub struct DumpedSequence {
    /// The expression that names it in `setval`.
    pub expression: String,
    /// `schema.name`, without quotes.
    pub stored_name: String,
    /// The collection whose counter of IDs stands for it.
    pub counter: Option<String>,
    /// The difference between two values.
    pub increment: i64,
    /// The values that `setval` accepts after a restore.
    pub range: std::ops::RangeInclusive<i64>,
}

/// A restrictive policy or a field policy that SQL did not define.
#[derive(Clone, Debug)]
pub struct NativeRestriction {
    /// A user collection, or `_objects`.
    pub collection: String,
    /// The policy's name.
    pub name: String,
    /// `all`, `select`, `insert`, `update` or `delete`.
    pub operation: &'static str,
}

/// Plans the dump of `stored`. The operations that `restrictions` limit are closed to clients.
pub fn plan_dump(
    stored: &StoredCatalog,
    restrictions: &[NativeRestriction],
) -> SqlResult<DumpPlan> {
    let mut model = load_model(stored)?;
    super::privileges::name_backend_roles(&mut model);
    let mut plan = DumpPlan::default();
    add_data_sources(&model, &mut plan);
    let compiled = compile_schema(stored)?;
    let extensions = super::extensions::render_extensions(&model);
    let mut before = Vec::new();
    let mut after = detach_calling_defaults(&mut model, compiled.catalog())?;
    for (name, has_integer_ids) in &model.native_collections {
        before.extend(super::platform::render_document_table(name, *has_integer_ids));
        after.push(format!("alter table public.{} enable row level security", quote_name(name)));
    }
    let mut has_publication = false;
    let mut has_guards = false;
    let mut used_schemas = BTreeSet::new();
    let mut refreshes = Vec::new();
    let objects = select_objects(&model, compiled.catalog(), &mut plan.omissions)?;
    let confinement = LoadConfinement::plan(&model, compiled.catalog(), &objects)?;
    for mut object in objects {
        used_schemas.extend(object.needs.relations.iter().map(|key| key.schema.clone()));
        has_guards |= object.needs.failure.is_some()
            || object
                .needs
                .other_calls
                .iter()
                .any(|FullName { schema, .. }| schema == "aerodb_guards");
        super::queues::add_row_locks(&mut object);
        if object.detail == PUBLICATION && !std::mem::replace(&mut has_publication, true) {
            after.push(format!(
                "do $$ begin\n  if not exists (select from pg_publication where pubname = \
                 '{PUBLICATION}') then\n    create publication {PUBLICATION};\n  end if;\nend $$"
            ));
        }
        if object.kind == ObjectKind::View && model.tables().contains_key(&object.key) {
            object.create[0].push_str("\nwith no data");
            refreshes.push(format!("refresh materialized view {}", quote_key(&object.key)));
        }
        let statements = if object.kind <= ObjectKind::View { &mut before } else { &mut after };
        if is_optional(&model, &object) {
            let attempt = render_attempt(&object.describe(), &join_statements(&object.create));
            statements.push(attempt);
        } else if object.key.schema == "realtime"
            || (object.kind == ObjectKind::Policy
                && model.service_policies.contains_key(&object.key))
        {
            statements.push(super::platform::render_for_service_table(&object));
        } else if object.kind == ObjectKind::ForeignKey
            && !model.tables().get(&object.key).is_some_and(|it| it.is_partitioned())
        {
            // Writes that skip triggers can leave a row without its parent.
            let (table, name) = (quote_key(&object.key), quote_name(&object.detail));
            statements.push(format!("{} not valid", object.create[0]));
            statements.push(render_attempt(
                &format!("the validation of {}", object.describe()),
                &format!("alter table {table} validate constraint {name}"),
            ));
        } else if object.kind != ObjectKind::Role {
            statements.extend(object.create);
        }
    }
    before.extend(confinement.start);
    after.extend(confinement.end);
    after.extend(close_restricted(&model, restrictions));
    // A view is refreshed as its owner, who needs its privileges and is subject to its policies.
    after.extend(refreshes);
    after.extend(super::privileges::render_default_privileges(&model));
    after.extend(super::platform::render_settings(&model));
    let (before, after) = (join_statements(&before), join_statements(&after));
    let mut setup = super::platform::render_roles(&model, &model.list_named_roles());
    setup.extend(extensions);
    setup.extend(super::stand_ins::render_stand_ins(&used_schemas));
    let guard = if has_guards { super::platform::GUARD_FUNCTIONS } else { "" };
    plan.before_rows =
        format!("{}\n{}{guard}\n{before}", super::platform::PLATFORM, join_statements(&setup));
    plan.after_rows = after + &join_statements(&dump_comments(&model, compiled.catalog())?);
    plan.omissions.extend(list_lost_settings(&model));
    plan.omissions.extend(list_partition_keys(&model));
    Ok(plan)
}

fn add_data_sources(model: &DefinitionModel, plan: &mut DumpPlan) {
    // Partitions have the rows of their parent.
    let tables = model.tables().iter().filter(|(_, table)| !table.is_partitioned());
    let tables = tables.map(|(key, _)| key).filter(|key| !model.views().contains_key(key));
    plan.tables.extend(tables.map(|key| DumpedTable {
        collection: model.name_collection(key),
        name: quote_key(key),
        is_schemaless: false,
    }));
    for (key, sequence) in model.sequences() {
        let owner = sequence.owner.as_ref().filter(|_| is_id_counter(model, key));
        plan.sequences.push(DumpedSequence {
            expression: quote_string(&quote_key(key)),
            stored_name: format!("{}.{}", key.schema, key.name),
            counter: owner.map(|(table, _)| model.name_collection(table)),
            increment: sequence.increment,
            range: model.find_sequence_range(key),
        });
    }
    for (collection, has_integer_ids) in &model.native_collections {
        let name = format!("public.{}", quote_name(collection));
        plan.sequences.extend(has_integer_ids.then(|| DumpedSequence {
            expression: format!("pg_get_serial_sequence({}, 'id')", quote_string(&name)),
            stored_name: String::new(),
            counter: Some(collection.clone()),
            increment: 1,
            range: 1..=i64::MAX,
        }));
        plan.tables.push(DumpedTable { collection: collection.clone(), name, is_schemaless: true });
    }
}

/// Removes the defaults that call functions, which can in turn need the table. Returns the
/// statements that set them.
fn detach_calling_defaults(
    model: &mut DefinitionModel,
    catalog: &SqlCatalog,
) -> SqlResult<Vec<String>> {
    let mut statements = Vec::new();
    let defaults = bind_definitions(model, catalog, |kind| kind == DefinitionKind::Default)?;
    for (default, names) in defaults {
        let can_stay = names.is_ok_and(|names| {
            !names.dependencies().any(|it| matches!(it, CatalogObject::Function { .. }))
        });
        if !can_stay && let Some(table) = model.objects.tables_mut().get_mut(&default.parent) {
            table.require_column(&default.name)?.source = ValueSource::Plain;
            statements.push(format!(
                "alter table {} alter {} set default {}",
                quote_key(&default.parent),
                quote_name(&default.name),
                default.source
            ));
        }
    }
    Ok(statements)
}

/// The objects without those that use a schemaless collection, whose fields are not columns in the
/// dump. A restrictive policy among these is replaced by one that admits nothing.
fn select_objects(
    model: &DefinitionModel,
    catalog: &SqlCatalog,
    omissions: &mut Vec<String>,
) -> SqlResult<Vec<SchemaObject>> {
    let (mut selected, mut lost) = (Vec::new(), Vec::<SchemaObject>::new());
    for object in list_objects(model, catalog)? {
        let what = object.describe();
        // A foreign key uses only the ID, which is a column.
        let is_native = object.kind != ObjectKind::ForeignKey
            && object
                .needs
                .relations
                .iter()
                .any(|key| model.is_native(key) && !model.has_type(key));
        if object.kind == ObjectKind::Privileges {
            let is_target = |it: &SchemaObject| {
                it.kind <= ObjectKind::View
                    && it.key == object.key
                    && object.detail.ends_with(&it.detail)
            };
            selected.extend((!lost.iter().any(is_target)).then_some(object));
        } else if object.kind >= ObjectKind::Function
            && (is_native || lost.iter().any(|other| object.needs.contains(other)))
        {
            let closed = close_policy(model, &object);
            let effect = if closed.is_some() { ", and now admits no row" } else { "" };
            omissions.push(format!("{what}: it uses a schemaless collection{effect}"));
            selected.extend(closed);
            lost.push(object);
        } else {
            if object.kind <= ObjectKind::View
                && let Some(cause) = &object.needs.failure
            {
                omissions.push(format!("the dependencies of {what}, which may not load: {cause}"));
            }
            if object.kind == ObjectKind::Function {
                let problem = find_body_problem(model, &object.create[0]);
                omissions.extend(problem.map(|problem| format!("{what} needs changes: {problem}")));
            }
            selected.push(object);
        }
    }
    Ok(selected)
}

/// A body in a string is bound only when it runs, so this is a guess. It only adds a remark.
fn find_body_problem(model: &DefinitionModel, source: &str) -> Option<&'static str> {
    let facts = CodeFacts::of_script(source);
    let is_read = |name: &String| facts.reads.iter().any(|it| it.can_mean("public", name));
    if model.native_collections.keys().any(is_read) {
        return Some("it reads a schemaless collection");
    }
    let uses_jobs = facts.calls.iter().any(|it| it.schema.as_deref() == Some("jobs"));
    uses_jobs.then_some("it uses delayed jobs")
}

fn close_policy(model: &DefinitionModel, object: &SchemaObject) -> Option<SchemaObject> {
    let mut policies = list_policies(model).filter(|_| object.kind == ObjectKind::Policy);
    let (key, policy) =
        policies.find(|(key, it)| *key == object.key && it.name == object.detail)?;
    policy.restrictive.then(|| describe_policy(&key, &admit_nothing(policy.clone())))
}

fn admit_nothing(policy: PolicyStatement) -> PolicyStatement {
    let (condition, is_insert) = (Some("false".to_owned()), policy.operation == "insert");
    let (using, check) = if is_insert { (None, condition) } else { (condition, None) };
    PolicyStatement { using, check, restrictive: true, ..policy }
}

/// Without these statements, clients would have more access in PostgreSQL than they have here.
fn close_restricted(model: &DefinitionModel, restrictions: &[NativeRestriction]) -> Vec<String> {
    let files: FullName = FullName::new("storage", "objects");
    let mut statements = Vec::new();
    for (NativeRestriction { collection, name, operation }, number) in restrictions.iter().zip(1..)
    {
        let table = model.tables().keys().find(|key| model.name_collection(key) == *collection);
        let Some(key) = table.or((collection == "_objects").then_some(&files)) else { continue };
        let (name, operation) = (format!("closed {number}: {name}"), (*operation).to_owned());
        let policy = admit_nothing(PolicyStatement { name, operation, ..Default::default() });
        statements.extend(describe_policy(key, &policy).create);
        statements.extend(
            table.map(|key| format!("alter table {} enable row level security", quote_key(key))),
        );
    }
    statements
}

/// Whether the object needs something that not every PostgreSQL server has.
fn is_optional(model: &DefinitionModel, object: &SchemaObject) -> bool {
    let table = model.tables().get(&object.key);
    match object.kind {
        // Other methods need extensions, and operator classes that are not stored.
        ObjectKind::Index => table.into_iter().flat_map(|table| &table.indexes).any(|index| {
            index.name == object.detail && index.method != "btree" && !index.restricts_rows()
        }),
        // The IDs of a schemaless collection are `text`, whatever the column's type is.
        ObjectKind::ForeignKey => (table.into_iter().flat_map(|table| &table.foreign_keys))
            .any(|key| key.name == object.detail && model.is_native(&key.table)),
        ObjectKind::Trigger => {
            object.needs.other_calls.iter().any(|it| it.schema == "supabase_functions")
        }
        ObjectKind::Replication => object.detail == PUBLICATION,
        _ => false,
    }
}

fn list_lost_settings(model: &DefinitionModel) -> Vec<String> {
    let settings = model.list_custom_settings();
    let mut omissions: Vec<_> =
        settings.map(|name| format!("setting {name}: its value is not stored")).collect();
    for (name, _) in model.objects.list_inert_publications() {
        omissions.push(format!("publication {name}: create it again if you need it"));
    }
    let tables = model.tables().iter().filter(|(_, table)| table.has_client_history);
    omissions.extend(tables.map(|(key, _)| format!("the history of {}", describe_key(key))));
    omissions
}

/// A table with shared partitions becomes an ordinary one, whose foreign keys would apply to all of
/// its rows.
fn list_partition_keys(model: &DefinitionModel) -> Vec<String> {
    let mut omissions = Vec::new();
    for key in model.tables().values().flat_map(|table| &table.foreign_keys) {
        let Some(partition) = &key.partition else { continue };
        omissions.push(format!(
            "foreign key {} on partition {}: use pg_dump to keep partitions",
            key.name,
            describe_key(partition)
        ));
    }
    omissions
}
