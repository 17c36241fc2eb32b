//! Renders the model as canonical SQL, for project files and for the `source` of catalog records.
//! Applying that SQL must give the same model again, so privileges are first revoked and then
//! granted explicitly, whatever the default privileges are.

pub(crate) mod access;
mod comments;
pub(crate) mod partitions;
pub(crate) mod settings;

use std::collections::{BTreeMap, BTreeSet};

use aerodb_engine::sql::StoredTrigger;
use aerodb_proto::{SqlDefinitions, SqlGrantObject, SqlTableSchema, SqlViewSource};
use aerodb_sql::{FullName, TextOrder, TriggerState};
use settings::{CLIENT_HISTORY, CONVERTED_MARK, POSTGRES_RULES_ON};

pub(crate) use aerodb_sql::catalog::names::{quote_always, quote_key, quote_name, quote_string};
pub(crate) use comments::{RoutineHead, render_comment, render_comment_target};

use crate::model::collations::{BUILT_IN_SCHEMA, ColumnCollation, NamedCollation};
use crate::model::grants::{
    DefaultGrant, FutureKind, GrantObject, GrantSet, GrantState, TABLE_PRIVILEGES,
};
use crate::model::publications::PUBLICATION;
use crate::model::roles::SERVICE_ROLE;
use crate::model::table_parts::{ForeignKey, IntegerForm, PolicyStatement};
use crate::model::{
    API_ROLES, ColumnType, DefinitionModel, ElementType, FORM_CLASSES, IndexKey, ModelCheck,
    ModelColumn, ModelIndex, ModelTable, ModelView, ObjectName, ValueSource,
};
use crate::syntax::signatures::find_signature;
use crate::syntax::triggers::{TriggerParts, render_switch};
use comments::render_stored_comments;

pub(crate) fn list_names<'n>(names: impl IntoIterator<Item = &'n String>) -> String {
    names.into_iter().map(|name| quote_name(name)).collect::<Vec<_>>().join(", ")
}

fn join_statements(statements: &[String]) -> String {
    statements.iter().flat_map(|statement| [statement.as_str(), ";\n"]).collect()
}

pub(crate) fn render_type(column_type: &ColumnType) -> String {
    let element = match &column_type.element {
        ElementType::BuiltIn(name) => name.clone(),
        ElementType::Named(key) => quote_key(key),
    };
    if column_type.is_array { element + "[]" } else { element }
}

pub(crate) fn render_next_value(sequence: &FullName) -> String {
    format!("nextval({})", quote_string(&quote_key(sequence)))
}

fn render_triggers(triggers: &[StoredTrigger]) -> String {
    let mut statements = Vec::new();
    for trigger in triggers {
        statements.push(trigger.source.clone());
        if trigger.state != TriggerState::Origin
            && let Ok(parts) = TriggerParts::read(&trigger.source)
        {
            let table = quote_key(&parts.table);
            let switch = render_switch(trigger.state);
            let name = quote_name(&parts.name);
            statements.push(format!("alter table {table} {switch} trigger {name}"));
        }
    }
    join_statements(&statements)
}

/// Appends the grants that a stored `source` omits: those of the `sequences` that have Supabase's
/// defaults. In a project file, a sequence starts closed.
fn state_open_sequences<'s>(
    source: &str,
    sequences: impl Iterator<Item = &'s aerodb_proto::SqlSequenceDeclaration>,
) -> String {
    let mut file = source.to_owned();
    for name in sequences.filter_map(|sequence| sequence.name.as_ref()) {
        let name = quote_key(&FullName::new(name.schema.clone(), name.name.clone()));
        if !source.contains(&format!("revoke all on sequence {name} from ")) {
            file += &format!("grant all on sequence {name} to anon, authenticated;\n");
        }
    }
    file
}

/// The project file of a table, or of a native collection's triggers.
pub fn render_table_file(table: &SqlTableSchema) -> String {
    let mut triggers = StoredTrigger::decode_table(table);
    triggers.retain(|trigger| !is_generated(&trigger.source));
    let comments = render_stored_comments(&table.identities);
    let sequences = table.declaration.iter().flat_map(|it| &it.sequences);
    state_open_sequences(&table.source, sequences)
        + &render_triggers(&triggers)
        + &join_statements(&comments)
}

/// The project file of the definitions that belong to no collection.
pub fn render_definitions_file(definitions: &SqlDefinitions) -> String {
    let source = definitions.source.replace(CONVERTED_MARK, "");
    let sequences = definitions.declaration.iter().flat_map(|it| &it.sequences);
    let mut sections = vec![state_open_sequences(&source, sequences)];
    for function in definitions.functions.iter().filter(|it| !is_generated(&it.source)) {
        let signature = find_signature(&function.source);
        let mut statements = vec![
            function.source.clone(),
            format!("revoke all on function {signature} from {}", API_ROLES.join(", ")),
        ];
        if !function.grantees.is_empty() {
            let roles = list_names(&function.grantees);
            statements.push(format!("grant execute on function {signature} to {roles}"));
        }
        if let Some(owner) = &function.owner {
            statements.push(format!("alter function {signature} owner to {}", quote_name(owner)));
        }
        sections.push(join_statements(&statements));
    }
    let access = definitions.declaration.as_ref().map(|it| it.read_access()).unwrap_or_default();
    let defaults = access.list_revoked(SqlGrantObject::FutureTables);
    let defaults: Vec<_> = defaults.map(|grant| grant.privilege.as_str()).collect();
    sections.extend(definitions.views.iter().map(|view| render_view(view, &defaults)));
    sections.push(render_triggers(&StoredTrigger::decode_shared(definitions)));
    sections.extend(
        definitions.event_triggers.iter().map(|it| join_statements(&render_event_trigger(it))),
    );
    sections.push(join_statements(&render_stored_comments(&definitions.identities)));
    sections.retain(|section| !section.is_empty());
    sections.join("\n")
}

pub(crate) fn render_event_trigger(trigger: &aerodb_proto::SqlEventTrigger) -> Vec<String> {
    let name = quote_name(&trigger.name);
    let tags: Vec<_> = trigger.tags.iter().map(|tag| quote_string(tag)).collect();
    let function =
        quote_key(&FullName::new(trigger.function_schema.clone(), trigger.function_name.clone()));
    let mut statements = vec![format!(
        "create event trigger {name} on ddl_command_end when tag in ({})\n  \
         execute function {function}()",
        tags.join(", ")
    )];
    if trigger.is_disabled {
        statements.push(format!("alter event trigger {name} disable"));
    } else if trigger.fires_always {
        statements.push(format!("alter event trigger {name} enable always"));
    }
    statements
}

/// The `GRANT` and `REVOKE` statements that leave `service_role` with exactly the revocations
/// in `grants`, given that a new relation starts without `defaults`.
fn render_service_revocations(name: &str, defaults: &[&str], grants: &GrantSet) -> Vec<String> {
    let revoked: Vec<&str> = grants.list_service_revocations();
    let granted = defaults.iter().filter(|operation| !revoked.contains(operation));
    let mut statements: Vec<_> = granted
        .map(|operation| format!("grant {operation} on table {name} to service_role"))
        .collect();
    if !revoked.is_empty() {
        statements.push(format!("revoke {} on table {name} from service_role", revoked.join(", ")));
    }
    statements
}

fn render_view(record: &SqlViewSource, default_revocations: &[&str]) -> String {
    let (key, view) = ModelView::decode(record);
    let name = quote_key(&key);
    let mut head = format!("create view {name}");
    if !view.columns.is_empty() {
        head += &format!(" ({})", list_names(&view.columns));
    }
    head.extend(view.is_invoker.then_some(" with (security_invoker = on)"));
    let check = render_check_option(&view);
    let mut statements = vec![
        format!("{head} as\n{}{check}", view.query),
        format!("revoke all on table {name} from public, anon, authenticated"),
    ];
    statements.extend(render_service_revocations(&name, default_revocations, &view.grants));
    let grants = group_grants(&view.grants);
    statements
        .extend(grants.map(|(what, roles)| format!("grant {what} on table {name} to {roles}")));
    join_statements(&statements)
}

/// The start of the statement that creates a table.
pub(crate) fn render_table_head(key: &FullName) -> String {
    format!("create table {} (", quote_key(key))
}

/// Whether an index enforces the primary key of `table`, although its definition does not call for
/// that. Partitioned tables and partitions get such keys, and a detached table keeps its own.
fn has_optional_key_index(model: &DefinitionModel, table: &ModelTable) -> bool {
    table.indexes.iter().filter(|it| it.is_primary).any(|index| {
        let names: Vec<_> = index.list_columns().collect();
        let mut columns = names.iter().filter_map(|name| table.find_column(name));
        index.timing == crate::model::table_parts::ConstraintTiming::Immediate
            && !columns.any(|it| render_type(model.resolve_type(&it.column_type)) == "citext")
            && !matches!(names[..], [only] if !crate::model::names::is_id_name(only))
    })
}

/// A table with its sequences, indexes, privileges and policies.
pub(crate) fn render_table(model: &DefinitionModel, key: &FullName, table: &ModelTable) -> String {
    let name = quote_key(key);
    let mut statements = Vec::new();
    let mut ownerships = Vec::new();
    for (sequence_key, sequence) in model.list_owned_sequences(Some(key)) {
        let Some((_, column)) = &sequence.owner else { continue };
        ownerships.extend(sequence.render_grants(model, sequence_key));
        let is_identity = table.find_column(column).is_some_and(|column| {
            matches!(&column.source, ValueSource::Identity { sequence, .. }
                if sequence == sequence_key)
        });
        if !is_identity {
            let sequence_name = quote_key(sequence_key);
            let column = quote_name(column);
            statements.push(format!(
                "create sequence {sequence_name}{}",
                render_steps(model, sequence_key)
            ));
            ownerships.push(format!("alter sequence {sequence_name} owned by {name}.{column}"));
        }
    }
    let columns = table.columns.iter().map(|column| render_column(model, column));
    let elements: Vec<_> = columns.chain(render_constraints(table)).collect();
    let mut clause = table.partitioning.as_ref().map(|it| it.render_clause()).unwrap_or_default();
    clause.extend(table.collection.as_deref().map(render_collection_clause));
    statements.push(format!("{}\n  {}\n){clause}", render_table_head(key), elements.join(",\n  ")));
    statements.extend(table.partitioning.iter().flat_map(|it| it.render_shared_partitions(&name)));
    for foreign_key in &table.foreign_keys {
        let Some(partition) = &foreign_key.partition else { continue };
        statements.push(format!(
            "alter table {} add constraint {} {}",
            quote_key(partition),
            quote_name(&foreign_key.name),
            render_foreign_key(foreign_key)
        ));
    }
    if has_optional_key_index(model, table) {
        statements.push(format!("alter table {name} set ({})", settings::INDEXED_KEY));
    }
    statements.extend(ownerships);
    for column in &table.columns {
        if let Some(form) = model.find_stored_form(table, column) {
            statements.push(render_stored_form(key, &column.name, form));
        }
    }
    let indexes = table.indexes.iter().filter(|index| !index.is_constraint);
    statements.extend(indexes.map(|index| render_index(index, &name)));
    statements
        .extend(table.partition_of.iter().map(|link| partitions::render_attachment(key, link)));
    statements.push(format!("revoke all on table {name} from public, anon, authenticated"));
    let mut defaults = [key.schema.as_str(), ""].into_iter().flat_map(|scope| {
        model.grants.list_recorded(GrantObject::future(FutureKind::Tables, scope))
    });
    if key.schema != "public" && defaults.any(|(role, _)| role == SERVICE_ROLE) {
        statements.push(format!("revoke all on table {name} from service_role"));
    }
    let grants = group_grants(&table.grants);
    statements
        .extend(grants.map(|(what, roles)| format!("grant {what} on table {name} to {roles}")));
    let defaults = model.list_default_revocations(FutureKind::Tables, &key.schema);
    statements.extend(render_service_revocations(&name, &defaults, &table.grants));
    statements.extend(table.grants.render_columns(key));
    if let Some(owner) = model.find_relation_owner(key) {
        statements.extend(access::render_owner(model, &ObjectName::Relation(key.clone()), owner));
        if model.is_row_security_forced(key) {
            statements.push(format!("alter table {name} force row level security"));
        }
    }
    if table.has_row_security {
        statements.push(format!("alter table {name} enable row level security"));
    }
    statements.extend(table.policies.iter().map(|policy| render_policy(policy, &name)));
    if table.has_client_history {
        statements.push(format!("alter table {name} set ({CLIENT_HISTORY} = on)"));
    }
    if table.has_full_identity {
        statements.push(format!("alter table {name} replica identity full"));
    }
    if table.is_published {
        statements.push(format!("alter publication {PUBLICATION} add table {name}"));
    }
    join_statements(&statements)
}

/// Lists of privileges, each with the list of the roles that have exactly these.
fn group_grants(grants: &GrantSet) -> impl Iterator<Item = (String, String)> {
    let mut by_role = BTreeMap::<_, BTreeSet<_>>::new();
    for grant in grants.iter_recorded().filter(|grant| grant.object == GrantObject::Itself) {
        by_role.entry(&grant.role).or_default().insert(grant.privilege);
    }
    let mut by_privileges = BTreeMap::<_, Vec<_>>::new();
    for (role, privileges) in by_role {
        let ordered: Vec<_> =
            TABLE_PRIVILEGES.into_iter().filter(|it| privileges.contains(it)).collect();
        let list = if ordered == TABLE_PRIVILEGES { "all".to_owned() } else { ordered.join(", ") };
        by_privileges.entry(list).or_default().push(role);
    }
    by_privileges.into_iter().map(|(privileges, roles)| (privileges, list_names(roles)))
}

/// The options of a sequence, such as its start, increment and bounds.
pub(crate) fn render_steps(model: &DefinitionModel, key: &FullName) -> String {
    let Some(sequence) = model.sequences().get(key) else { return String::new() };
    let minimum = *model.find_sequence_range(key).start();
    // The default start is the minimum.
    let states_all = sequence.bounds.is_some() || (sequence.start == 1 && minimum != 1);
    let options = [("start with", sequence.start), ("increment by", sequence.increment)];
    let options = options.into_iter().filter(|(_, value)| *value != 1 || states_all);
    let bounds = sequence.bounds.map(|it| {
        let cycle = if it.cycles { " cycle" } else { "" };
        format!(" minvalue {} maxvalue {}{cycle}", it.minimum, it.maximum)
    });
    let bounds = bounds.or_else(|| (minimum != 1).then(|| format!(" minvalue {minimum}")));
    options.map(|(option, value)| format!(" {option} {value}")).chain(bounds).collect()
}

pub(crate) fn render_column(model: &DefinitionModel, column: &ModelColumn) -> String {
    let source = match &column.source {
        ValueSource::Plain => String::new(),
        ValueSource::Default(expression) => format!(" default {expression}"),
        ValueSource::Sequence(sequence) => format!(" default {}", render_next_value(sequence)),
        ValueSource::Generated(expression) => format!(" generated always as ({expression}) stored"),
        ValueSource::Identity { sequence, is_always } => format!(
            " generated {} as identity (sequence name {}{})",
            if *is_always { "always" } else { "by default" },
            quote_key(sequence),
            render_steps(model, sequence),
        ),
    };
    let not_null = if column.is_not_null { " not null" } else { "" };
    format!("{} {}{not_null}{source}", quote_name(&column.name), render_collated_type(column))
}

/// The type of `column`, with a `COLLATE` clause if it needs one.
pub(crate) fn render_collated_type(column: &ModelColumn) -> String {
    let clause = match &column.collation {
        ColumnCollation::OfType => String::new(),
        ColumnCollation::Linguistic => " collate \"default\"".to_owned(),
        ColumnCollation::Bytes => " collate \"C\"".to_owned(),
        ColumnCollation::Named(named) => render_collate_clause(named),
    };
    render_type(&column.column_type) + &clause
}

fn render_collate_clause(NamedCollation { key, .. }: &NamedCollation) -> String {
    let name = if key.schema == BUILT_IN_SCHEMA { quote_name(&key.name) } else { quote_key(key) };
    format!(" collate {name}")
}

pub(crate) fn render_collation(collation: &NamedCollation) -> String {
    let provider = if collation.order == TextOrder::Bytes { "libc" } else { "icu" };
    let determinism = if collation.is_deterministic() { "" } else { ", deterministic = false" };
    format!(
        "create collation {} (provider = {provider}, locale = {}{determinism})",
        quote_key(&collation.key),
        quote_string(&collation.locale)
    )
}

pub(crate) fn render_constraints(table: &ModelTable) -> Vec<String> {
    let mut constraints = Vec::new();
    let mut add = |name: &str, definition: String| {
        constraints.push(format!("constraint {} {definition}", quote_name(name)));
    };
    if !table.primary_key.is_empty() {
        add(&table.primary_key_name, format!("primary key ({})", list_names(&table.primary_key)));
    }
    for index in table.indexes.iter().filter(|index| index.is_constraint) {
        if index.is_primary {
            add(
                &index.name,
                format!("primary key ({})", render_keys(&index.keys)) + index.timing.clause(),
            );
        } else if index.is_unique {
            let nulls = if index.has_equal_nulls { " nulls not distinct" } else { "" };
            add(
                &index.name,
                format!("unique{nulls} ({})", render_keys(&index.keys)) + index.timing.clause(),
            );
        } else {
            add(&index.name, render_exclusion(index) + index.timing.clause());
        }
    }
    for key in table.list_whole_keys() {
        add(&key.name, render_foreign_key(key));
    }
    constraints.extend(table.checks.iter().map(render_check));
    constraints
}

pub(crate) fn render_foreign_key(key: &ForeignKey) -> String {
    let columns = list_names(&key.columns);
    let target = quote_key(&key.table);
    let mut definition = format!("foreign key ({columns}) references {target}");
    if !key.referred.is_empty() {
        definition += &format!(" ({})", list_names(&key.referred));
    }
    if key.on_delete != "no action" {
        definition += &format!(" on delete {}", key.on_delete);
    }
    if !key.assigned_on_delete.is_empty() {
        definition += &format!(" ({})", list_names(&key.assigned_on_delete));
    }
    if key.on_update != "no action" {
        definition += &format!(" on update {}", key.on_update);
    }
    definition + key.timing.clause()
}

fn render_exclusion(index: &ModelIndex) -> String {
    let elements = index.keys.chunks(1).zip(&index.operators);
    let elements = elements.map(|(key, operator)| format!("{} with {operator}", render_keys(key)));
    let method = quote_name(&index.method);
    let elements = elements.collect::<Vec<_>>().join(", ");
    let mut definition = format!("exclude using {method} ({elements})");
    definition.extend(index.condition.iter().map(|condition| format!(" where ({condition})")));
    definition
}

pub(crate) fn render_check(check: &ModelCheck) -> String {
    let validity = if check.is_unvalidated { " not valid" } else { "" };
    format!("constraint {} check ({}){validity}", quote_name(&check.name), check.expression)
}

/// Whether the operator class decides the native form of the key.
pub(crate) fn has_meaningful_class(key: &IndexKey) -> bool {
    let class = key.operator_class.as_str();
    FORM_CLASSES.contains(&class) || (class.starts_with("vector_") && !key.is_expression)
}

fn render_keys(keys: &[IndexKey]) -> String {
    let render = |key: &IndexKey| {
        let order = if key.is_descending { " desc" } else { "" };
        let mut sql =
            if key.is_expression { format!("({})", key.source) } else { quote_name(&key.source) };
        sql.extend(key.is_collated.then_some(" collate \"default\""));
        sql.extend(key.collation.as_ref().map(render_collate_clause));
        if has_meaningful_class(key) {
            sql += &format!(" {}", quote_name(&key.operator_class));
        }
        sql + order
    };
    keys.iter().map(render).collect::<Vec<_>>().join(", ")
}

pub(crate) fn render_index(index: &ModelIndex, table: &str) -> String {
    let kind = if index.is_unique { "unique index" } else { "index" };
    let mut statement = format!("create {kind} {} on {table}", quote_name(&index.name));
    if index.method != "btree" {
        statement += &format!(" using {}", quote_name(&index.method));
    }
    statement += &format!(" ({})", render_keys(&index.keys));
    if !index.included.is_empty() {
        statement += &format!(" include ({})", list_names(&index.included));
    }
    statement.extend(index.has_equal_nulls.then_some(" nulls not distinct"));
    statement.extend(index.condition.iter().map(|condition| format!(" where {condition}")));
    statement
}

pub(crate) fn render_policy(policy: &PolicyStatement, table: &str) -> String {
    let kind = if policy.restrictive { " as restrictive" } else { "" };
    let name = quote_name(&policy.name);
    let mut statement = format!("create policy {name} on {table}{kind} for {}", policy.operation);
    if !policy.roles.is_empty() {
        statement += &format!(" to {}", list_names(&policy.roles));
    }
    statement.extend(policy.using.iter().map(|condition| format!("\n  using ({condition})")));
    statement.extend(policy.check.iter().map(|condition| format!("\n  with check ({condition})")));
    statement
}

/// Everything besides functions, views and triggers that belongs to no table of the app.
pub(crate) fn render_definitions(model: &DefinitionModel) -> String {
    let schemas = model.schemas.iter();
    let mut statements: Vec<_> =
        schemas.map(|schema| format!("create schema {}", quote_name(schema))).collect();
    let extensions = model.extensions.iter().map(|name| quote_name(name));
    statements.extend(extensions.map(|name| format!("create extension if not exists {name}")));
    statements.extend(model.roles.names().map(|name| format!("create role {}", quote_name(name))));
    statements.extend(settings::render_api_settings(model));
    statements.extend(model.list_custom_settings().map(|name| render_database_setting(name)));
    if model.has_supabase_default_grants() {
        statements.push(settings::SUPABASE_DEFAULT_GRANTS_ON.to_owned());
    }
    statements.extend(render_privileges(model));
    statements.push(POSTGRES_RULES_ON.to_owned());
    statements.extend(render_default_revocations(model));
    if model.is_usage_revoked("public", SERVICE_ROLE) {
        statements.push("revoke usage on schema public from service_role".to_owned());
    }
    statements.extend(access::render_role_access(model));
    statements.extend(model.publication.render());
    statements.extend(model.collations().values().map(render_collation));
    for (key, labels) in model.enums() {
        let labels = labels.iter().map(|label| quote_string(label)).collect::<Vec<_>>().join(", ");
        statements.push(format!("create type {} as enum ({labels})", quote_key(key)));
    }
    statements.extend(settings::render_timeouts(model));
    statements.extend(model.parameter_defaults.iter().map(settings::render_parameter_default));
    for (key, fields) in model.order_composite_types() {
        let render =
            |(name, it): &(String, ColumnType)| format!("{} {}", quote_name(name), render_type(it));
        let fields = fields.iter().map(render).collect::<Vec<_>>().join(", ");
        statements.push(format!("create type {} as ({fields})", quote_key(key)));
    }
    for (key, domain) in model.domains() {
        let base = render_type(&domain.base);
        let mut statement = format!("create domain {} as {base}", quote_key(key));
        statement.extend(domain.is_not_null.then_some(" not null"));
        statement.extend(domain.default.iter().map(|default| format!(" default {default}")));
        statement.extend(domain.checks.iter().map(|check| format!("\n  {}", render_check(check))));
        statements.push(statement);
    }
    for (key, sequence) in model.list_owned_sequences(None) {
        statements.push(format!("create sequence {}{}", quote_key(key), render_steps(model, key)));
        statements.extend(sequence.render_grants(model, key));
    }
    for (object, owner) in model.list_shared_owners() {
        statements.extend(access::render_owner(model, &object, owner));
    }
    statements.extend(model.file_policies.iter().map(|it| render_policy(it, "storage.objects")));
    for (key, policies) in &model.service_policies {
        statements.extend(policies.iter().map(|it| render_policy(it, &quote_key(key))));
    }
    join_statements(&statements)
}

/// The statements that withhold privileges on new tables and sequences from `service_role`.
pub(crate) fn render_default_revocations(model: &DefinitionModel) -> Vec<String> {
    let mut statements = Vec::new();
    let revoked = model.list_default_revocations(FutureKind::Tables, "public").join(", ");
    if !revoked.is_empty() {
        let head = "alter default privileges in schema public";
        statements.push(format!("{head} revoke {revoked} on tables from service_role"));
    }
    for default in model.grants.list_default_entries() {
        if default.kind == FutureKind::Sequences && default.state == GrantState::Revoked {
            statements.push(render_default("revoke", default));
        }
    }
    statements
}

/// The statements that `grant` or `revoke` the default privileges of all roles besides those of
/// the API. A script does not reset these roles on its objects, so it must create them while these
/// defaults are not in force.
pub(crate) fn render_custom_defaults(model: &DefinitionModel, verb: &str) -> Vec<String> {
    let custom = model.grants.list_recorded_defaults().filter(|it| !API_ROLES.contains(&it.role));
    custom.map(|default| render_default(verb, default)).collect()
}

fn render_default(verb: &str, default: DefaultGrant<'_>) -> String {
    format!("alter default privileges{}", render_default_action(verb, default))
}

/// What follows the creator in `ALTER DEFAULT PRIVILEGES`.
fn render_default_action(verb: &str, default: DefaultGrant<'_>) -> String {
    let DefaultGrant { kind, schema, role, privilege, .. } = default;
    let objects = kind.keyword();
    let scope = match schema {
        "" => String::new(),
        schema => format!(" in schema {}", quote_name(schema)),
    };
    let preposition = if verb == "grant" { "to" } else { "from" };
    let role = quote_name(role);
    format!("{scope} {verb} {privilege} on {objects} {preposition} {role}")
}

pub(crate) fn render_check_option(view: &ModelView) -> &'static str {
    if !view.has_check_option {
        ""
    } else if view.is_check_local {
        "\nwith local check option"
    } else {
        "\nwith check option"
    }
}

/// The values of custom settings are not stored, so this uses `FROM CURRENT`, which needs none.
fn render_database_setting(name: &str) -> String {
    let parts: Vec<_> = name.split('.').map(quote_name).collect();
    format!("alter database postgres set {} from current", parts.join("."))
}

/// The statements that turn the privileges of a new project into those of `model`.
fn render_privileges(model: &DefinitionModel) -> Vec<String> {
    let initial = GrantSet::of_new_project();
    let mut statements = Vec::new();
    for (verb, preposition, first, second) in
        [("revoke", "from", &initial, &model.grants), ("grant", "to", &model.grants, &initial)]
    {
        for (schema, role) in
            first.list_usage().filter(|(schema, role)| !second.has_usage(schema, role))
        {
            let schema = quote_name(schema);
            let role = quote_name(role);
            statements.push(format!("{verb} usage on schema {schema} {preposition} {role}"));
        }
        for (role, operation) in first.list(GrantObject::Channels) {
            if !second.has(GrantObject::Channels, role, operation) {
                statements
                    .push(format!("{verb} {operation} on realtime.messages {preposition} {role}"));
            }
        }
        let defaults = first
            .list_recorded_defaults()
            .filter(|it| !second.has(it.object(), it.role, it.privilege));
        statements.extend(defaults.map(|default| render_default(verb, default)));
    }
    let declared = model.grants.list_defaults().filter(|it| it.state == GrantState::Declared);
    statements.extend(declared.map(|default| render_default("grant", default)));
    statements
}

/// The schema of the generated functions. No statement can create an object in it.
pub(crate) const FUNCTION_SCHEMA: &str = "pg_constraints";

/// Whether the source of a function or a trigger is a generated one.
pub(crate) fn is_generated(source: &str) -> bool {
    let find_function = || aerodb_sql::SqlStatement::parse(source).ok()?.trigger_function();
    source.starts_with(&format!("create function {FUNCTION_SCHEMA}."))
        || source.starts_with("create trigger \"!")
            && find_function().is_some_and(|function| function.schema == FUNCTION_SCHEMA)
}

/// The statement that sets the column option `aerodb.stored_as`.
pub(crate) fn render_stored_form(table: &FullName, column: &str, form: IntegerForm) -> String {
    let table = quote_key(table);
    let column = quote_name(column);
    let value = match form {
        IntegerForm::Number => "number",
        IntegerForm::Id => "id",
    };
    format!("alter table {table} alter column {column} set (aerodb.stored_as = '{value}')")
}

/// The end of a `CREATE TABLE` statement that names its collection.
pub(crate) fn render_collection_clause(collection: &str) -> String {
    format!(" with ({} = {})", settings::COLLECTION, quote_string(collection))
}
