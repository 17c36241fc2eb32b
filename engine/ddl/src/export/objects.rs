//! Divides a model into the objects that PostgreSQL creates and drops one by one.

use std::collections::BTreeSet;

use aerodb_sql::{FullName, SqlCatalog, SqlResult};

use super::needs::{ObjectNeeds, add_needs};
use crate::model::publications::PUBLICATION;
use crate::model::roles::AUTHENTICATOR;
use crate::model::table_parts::PolicyStatement;
use crate::model::{
    ColumnType, DefinitionModel, ModelIndex, ModelTable, ModelView, ValueSource, describe_key,
};
use crate::rendering::{
    list_names, quote_key, quote_name, quote_string, render_check, render_collation, render_column,
    render_constraints, render_index, render_policy, render_steps, render_table_head, render_type,
};

/// In the order of creation, unless dependencies require another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ObjectKind {
    Role,
    Membership,
    Schema,
    Collation,
    Type,
    Sequence,
    Table,
    Partition,
    Function,
    View,
    SequenceOwner,
    Constraint,
    Index,
    ForeignKey,
    Trigger,
    RowSecurity,
    Policy,
    Privileges,
    Replication,
    /// It follows all tables, whose statements already include its effects.
    EventTrigger,
}

#[derive(Clone, Debug)]
pub(super) struct SchemaObject {
    pub(super) kind: ObjectKind,
    /// Its name, or that of the object which it belongs to.
    pub(super) key: FullName,
    /// Tells apart the objects of one kind and key. It is a name, or a function's signature.
    pub(super) detail: String,
    pub(super) create: Vec<String>,
    pub(super) drop: Vec<String>,
    pub(super) needs: ObjectNeeds,
}

impl SchemaObject {
    pub(super) fn new(
        (kind, key, detail): (ObjectKind, &FullName, &str),
        create: String,
        drop: String,
    ) -> Self {
        let (key, detail) = (key.clone(), detail.to_owned());
        Self {
            kind,
            key,
            detail,
            create: vec![create],
            drop: vec![drop],
            needs: ObjectNeeds::default(),
        }
    }

    pub(super) fn identity(&self) -> (ObjectKind, &FullName, &str) {
        (self.kind, &self.key, &self.detail)
    }

    /// Such as `policy own on notes`.
    pub(super) fn describe(&self) -> String {
        let name = describe_key(&self.key);
        let kind = match self.kind {
            ObjectKind::Function => return format!("function {}", self.detail),
            ObjectKind::SequenceOwner => return format!("owner of sequence {name}"),
            ObjectKind::Privileges => return format!("privileges on {name}"),
            ObjectKind::RowSecurity => return format!("row-level security of {name}"),
            ObjectKind::EventTrigger => return format!("event trigger {}", self.detail),
            ObjectKind::ForeignKey => "foreign key".to_owned(),
            other => format!("{other:?}").to_lowercase(),
        };
        if self.detail.is_empty() {
            format!("{kind} {name}")
        } else {
            format!("{kind} {} on {name}", self.detail)
        }
    }
}

/// The key of a role or a schema, which [`describe_key`] shows as the bare name.
pub(super) fn name_global(name: &str) -> FullName {
    FullName::new("public", name)
}

/// All objects, each after those that it needs.
pub(super) fn list_objects(
    model: &DefinitionModel,
    catalog: &SqlCatalog,
) -> SqlResult<Vec<SchemaObject>> {
    let mut objects = Vec::new();
    add_roles_and_schemas(model, &mut objects);
    objects.extend(model.collations().iter().map(|(key, collation)| {
        let drop = format!("drop collation {}", quote_key(key));
        SchemaObject::new((ObjectKind::Collation, key, ""), render_collation(collation), drop)
    }));
    add_types(model, &mut objects);
    add_sequences(model, &mut objects);
    for (key, table) in model.tables() {
        if !model.views().contains_key(key) {
            add_table(model, key, table, &mut objects);
        }
        add_constraints(model, key, table, &mut objects);
    }
    objects.extend(model.views().iter().map(|(key, view)| describe_view(model, key, view)));
    objects.extend(list_policies(model).map(|(key, policy)| describe_policy(&key, policy)));
    super::routines::add_routines(model, &mut objects)?;
    super::privileges::add_privileges(model, &mut objects);
    add_needs(model, catalog, &mut objects)?;
    Ok(super::order::sort_objects(objects))
}

pub(super) fn list_policies(
    model: &DefinitionModel,
) -> impl Iterator<Item = (FullName, &PolicyStatement)> {
    let files = (FullName::new("storage", "objects"), &model.file_policies);
    let tables = model.tables().iter().map(|(key, table)| (key, &table.policies));
    let all = tables.chain(&model.service_policies).map(|(key, all)| (key.clone(), all));
    all.chain([files]).flat_map(|(key, all)| all.iter().map(move |policy| (key.clone(), policy)))
}

pub(super) fn describe_policy(key: &FullName, policy: &PolicyStatement) -> SchemaObject {
    let (table, name) = (quote_key(key), quote_name(&policy.name));
    SchemaObject::new(
        (ObjectKind::Policy, key, &policy.name),
        render_policy(policy, &table),
        format!("drop policy {name} on {table}"),
    )
}

fn add_roles_and_schemas(model: &DefinitionModel, objects: &mut Vec<SchemaObject>) {
    for role in model.roles.names() {
        let name = quote_name(role);
        let options = model.roles.get(role).render_options();
        objects.push(SchemaObject::new(
            (ObjectKind::Role, &name_global(role), ""),
            format!("create role {name}{options}"),
            format!("drop role {name}"),
        ));
    }
    let memberships =
        model.roles.list_memberships().into_iter().map(|(role, member)| (role, member, true));
    let assumable = model.roles.list_assumable().map(|role| (role, AUTHENTICATOR, true));
    let revoked = model.roles.list_revoked().into_iter().map(|role| (role, AUTHENTICATOR, false));
    for (role, member, is_granted) in memberships.chain(assumable).chain(revoked) {
        let (name, holder) = (quote_name(role), quote_name(member));
        let grant = format!("grant {name} to {holder}");
        let revoke = format!("revoke {name} from {holder}");
        let (create, drop) = if is_granted { (grant, revoke) } else { (revoke, grant) };
        let identity = (ObjectKind::Membership, &name_global(role), member);
        objects.push(SchemaObject::new(identity, create, drop));
    }
    for schema in &model.schemas {
        let name = quote_name(schema);
        objects.push(SchemaObject::new(
            (ObjectKind::Schema, &name_global(schema), ""),
            format!("create schema if not exists {name}"),
            format!("drop schema {name}"),
        ));
    }
}

fn add_types(model: &DefinitionModel, objects: &mut Vec<SchemaObject>) {
    let mut add = |word: &str, key: &FullName, definition: String| {
        let name = quote_key(key);
        objects.push(SchemaObject::new(
            (ObjectKind::Type, key, ""),
            format!("create {word} {name} as {definition}"),
            format!("drop {word} {name}"),
        ));
    };
    for (key, labels) in model.enums() {
        let labels: Vec<_> = labels.iter().map(|label| quote_string(label)).collect();
        add("type", key, format!("enum ({})", labels.join(", ")));
    }
    for (key, domain) in model.domains() {
        let mut definition = render_type(&domain.base);
        definition.extend(domain.is_not_null.then_some(" not null"));
        definition.extend(domain.default.iter().map(|default| format!(" default {default}")));
        definition.extend(domain.checks.iter().map(|it| format!("\n  {}", render_check(it))));
        add("domain", key, definition);
    }
    for (key, fields) in model.composite_types() {
        let render =
            |(name, it): &(String, ColumnType)| format!("{} {}", quote_name(name), render_type(it));
        add("type", key, format!("({})", fields.iter().map(render).collect::<Vec<_>>().join(", ")));
    }
}

/// Unlike project files, which define it together with its column, a script must state the type of
/// a sequence.
fn render_sequence_options(model: &DefinitionModel, key: &FullName) -> String {
    let Some(sequence) = model.sequences().get(key) else { return String::new() };
    let type_name = model.find_sequence_type(key);
    let type_range = model.find_sequence_type_range(key);
    let (minimum, maximum) = model.find_sequence_range(key).into_inner();
    if type_name == "bigint" || !type_range.contains(&minimum) || !type_range.contains(&maximum) {
        return render_steps(model, key);
    }
    // The result must not depend on whether the bounds are stored or implied.
    let mut options = format!(" as {type_name}");
    for (option, value, default) in [
        ("start with", sequence.start, minimum),
        ("increment by", sequence.increment, 1),
        ("minvalue", minimum, 1),
        ("maxvalue", maximum, *type_range.end()),
    ] {
        if value != default {
            options += &format!(" {option} {value}");
        }
    }
    if sequence.bounds.is_some_and(|it| it.cycles) {
        options += " cycle";
    }
    options
}

fn add_sequences(model: &DefinitionModel, objects: &mut Vec<SchemaObject>) {
    let columns = model.tables().values().flat_map(|table| &table.columns);
    let identities = columns.filter(|it| matches!(it.source, ValueSource::Identity { .. }));
    let identities: BTreeSet<_> = identities.filter_map(|it| it.source.sequence()).collect();
    for (key, sequence) in model.sequences().iter().filter(|(key, _)| !identities.contains(key)) {
        let name = quote_key(key);
        objects.push(SchemaObject::new(
            (ObjectKind::Sequence, key, ""),
            format!("create sequence {name}{}", render_sequence_options(model, key)),
            format!("drop sequence {name}"),
        ));
        if let Some((table, column)) = &sequence.owner {
            let (table, column) = (quote_key(table), quote_name(column));
            objects.push(SchemaObject::new(
                (ObjectKind::SequenceOwner, key, ""),
                format!("alter sequence {name} owned by {table}.{column}"),
                format!("alter sequence {name} owned by none"),
            ));
        }
    }
}

/// The primary key belongs to the table, because a view's `GROUP BY` can rely on it.
pub(super) fn render_primary_key(table: &ModelTable) -> Option<String> {
    render_constraints(table).into_iter().next().filter(|_| !table.primary_key.is_empty())
}

fn add_table(
    model: &DefinitionModel,
    key: &FullName,
    table: &ModelTable,
    objects: &mut Vec<SchemaObject>,
) {
    let name = quote_key(key);
    let columns = table.columns.iter().map(|column| render_column(model, column));
    let elements: Vec<_> = columns.chain(render_primary_key(table)).collect();
    let partitioning = table.partitioning.as_ref().filter(|_| table.is_partitioned());
    let clause = partitioning.map(|it| it.render_clause()).unwrap_or_default();
    objects.push(SchemaObject::new(
        (ObjectKind::Table, key, ""),
        format!("{}\n  {}\n){clause}", render_table_head(key), elements.join(",\n  ")),
        format!("drop table {name}"),
    ));
    if let Some(link) = &table.partition_of {
        objects.push(SchemaObject::new(
            (ObjectKind::Partition, key, ""),
            crate::rendering::partitions::render_attachment(key, link),
            format!("alter table {} detach partition {name}", quote_key(&link.parent)),
        ));
    }
    if table.has_row_security {
        objects.push(SchemaObject::new(
            (ObjectKind::RowSecurity, key, ""),
            format!("alter table {name} enable row level security"),
            format!("alter table {name} disable row level security"),
        ));
    }
    if table.has_full_identity {
        objects.push(SchemaObject::new(
            (ObjectKind::Replication, key, "identity"),
            format!("alter table {name} replica identity full"),
            format!("alter table {name} replica identity default"),
        ));
    }
    if model.is_published(key) {
        objects.push(SchemaObject::new(
            (ObjectKind::Replication, key, PUBLICATION),
            format!("alter publication {PUBLICATION} add table {name}"),
            format!("alter publication {PUBLICATION} drop table {name}"),
        ));
    }
}

fn add_constraints(
    model: &DefinitionModel,
    key: &FullName,
    table: &ModelTable,
    objects: &mut Vec<SchemaObject>,
) {
    // The statements of its parent give a partition the others.
    let is_own = |name: &str| model.find_original(table, name).is_none();
    let name = quote_key(key);
    // In the order of `render_constraints`.
    let indexes = table.indexes.iter().filter(|index| index.is_constraint);
    let names = indexes.map(|index| (ObjectKind::Constraint, &index.name));
    let names = names.chain(table.list_whole_keys().map(|it| (ObjectKind::ForeignKey, &it.name)));
    let names = names.chain(table.checks.iter().map(|it| (ObjectKind::Constraint, &it.name)));
    let definitions = render_constraints(table).into_iter();
    let definitions = definitions.skip(usize::from(!table.primary_key.is_empty()));
    for ((kind, constraint), definition) in
        names.zip(definitions).filter(|((_, name), _)| is_own(name))
    {
        objects.push(SchemaObject::new(
            (kind, key, constraint),
            format!("alter table {name} add {definition}"),
            format!("alter table {name} drop constraint {}", quote_name(constraint)),
        ));
    }
    for index in table.indexes.iter().filter(|index| !index.is_constraint && is_own(&index.name)) {
        objects.push(SchemaObject::new(
            (ObjectKind::Index, key, &index.name),
            render_index(&remove_form_marks(index), &name),
            format!(
                "drop index {}",
                quote_key(&FullName::new(key.schema.clone(), index.name.clone()))
            ),
        ));
    }
}

/// These operator classes only mark a native form.
pub(super) fn remove_form_marks(index: &ModelIndex) -> ModelIndex {
    let mut index = index.clone();
    for key in &mut index.keys {
        if matches!(key.operator_class.as_str(), "text_ops" | "citext_ops") {
            key.operator_class.clear();
        }
    }
    index
}

fn describe_view(model: &DefinitionModel, key: &FullName, view: &ModelView) -> SchemaObject {
    let (name, is_materialized) = (quote_key(key), model.tables().contains_key(key));
    let kind = if is_materialized { "materialized view" } else { "view" };
    let mut head = format!("create {kind} {name}");
    if !view.columns.is_empty() {
        head += &format!(" ({})", list_names(&view.columns));
    }
    // Every definer view is a barrier here: no condition of a caller runs on its hidden rows.
    let option = if view.is_invoker { "security_invoker" } else { "security_barrier" };
    head.extend((!is_materialized).then(|| format!(" with ({option} = on)")));
    let check = crate::rendering::render_check_option(view);
    let create = format!("{head} as\n{}{check}", view.query);
    SchemaObject::new((ObjectKind::View, key, ""), create, format!("drop {kind} {name}"))
}
