//! Converts the model into *records*: the protobuf messages in the replicated catalog from which
//! each node compiles tables, types and routines. Each table has one, and one more holds the rest.
//!
//! The planner fills in the fields that are left empty here, such as the rendered SQL in `source`.

use std::collections::BTreeMap;

use aerodb_engine::sql::StoredTrigger;
use aerodb_proto::{
    SqlCheck, SqlColumn, SqlColumnSource, SqlCompositeType, SqlDeferral, SqlDefinitions, SqlDomain,
    SqlDomainColumn, SqlEnum, SqlImpliedKey, SqlPartitionLink, SqlPartitioning, SqlSchemaUsage,
    SqlSequence, SqlTableSchema,
};
use aerodb_sql::FullName;
use aerodb_sql::catalog::names::{apply_edits, list_row_references};

use super::codec::{encode_link, encode_partitioning, encode_table};
use super::differences::list_triggers;
use super::foreign_keys::{describe_foreign_key, has_reference, list_referrers};
use crate::model::grants::GrantObject;
use crate::model::names::free_name;
use crate::model::roles::SERVICE_ROLE;
use crate::model::table_parts::{ConstraintTiming, IntegerForm, ROW_OPERATIONS};
use crate::model::{DefinitionModel, ModelColumn, ModelFunction, ModelTable, ValueSource};
use crate::rendering::partitions::split_list;
use crate::rendering::{quote_always, render_next_value, render_type};
use crate::translation::references::has_integer_ids;

/// The maximum number of characters of a field's name in the name of its reference.
const REFERENCE_FIELD_CHARS_MAX: usize = 48;

/// The record of a native collection, which exists only while it has triggers.
pub(crate) fn describe_native(model: &DefinitionModel, name: &str) -> Option<SqlTableSchema> {
    let triggers = model.triggers.get(name).filter(|triggers| !triggers.is_empty())?;
    Some(SqlTableSchema {
        triggers: StoredTrigger::encode_sources(triggers),
        trigger_states: StoredTrigger::encode_states(triggers),
        ..SqlTableSchema::default()
    })
}

/// Those of the sequences `keys` that exist and are not ID counters.
pub(crate) fn list_sequences<'k>(
    model: &DefinitionModel,
    keys: impl Iterator<Item = &'k FullName>,
) -> Vec<SqlSequence> {
    let named = keys.filter(|key| !is_id_counter(model, key));
    let sequences = named.filter_map(|key| model.sequences().get_key_value(key));
    let sequences = sequences.map(|(FullName { schema, name }, sequence)| SqlSequence {
        schema: schema.clone(),
        name: name.clone(),
        start: sequence.start,
        increment: sequence.increment,
        bounds: sequence.bounds,
    });
    sequences.collect()
}

/// The record of the definitions that belong to no collection, without its `source` and its
/// [entries for tables](super::table_entries). `sequences` is the result of [`list_sequences`].
pub(crate) fn describe_definitions(
    model: &DefinitionModel,
    sequences: Vec<SqlSequence>,
) -> SqlDefinitions {
    let enums = model.enums().iter().map(|(FullName { schema, name }, labels)| SqlEnum {
        schema: schema.clone(),
        name: name.clone(),
        labels: labels.clone(),
    });
    let public = "public".to_owned();
    let is_open = model.grants.has_usage("public", "public");
    let schemas = model.schemas.iter().chain((!is_open).then_some(&public)).map(|schema| {
        let users = model.grants.list_schema_users(schema);
        let clients = users.filter(|role| *role != SERVICE_ROLE).map(str::to_owned);
        let grantees =
            clients.chain(model.can_service_use(schema).then(|| "service_role".to_owned()));
        SqlSchemaUsage { schema: schema.clone(), grantees: grantees.collect() }
    });
    let schemas = schemas.chain(model.describe_storage_usage()).collect();
    SqlDefinitions {
        schemas,
        collations: model.collations().values().map(|it| it.encode()).collect(),
        enums: enums.collect(),
        statement_timeouts_ms: model.statement_timeouts_ms.clone(),
        parameter_defaults: model.parameter_defaults.clone(),
        domains: describe_domains(model),
        composite_types: describe_composite_types(model),
        sequences,
        functions: model.functions.iter().map(ModelFunction::encode).collect(),
        views: model.views().iter().map(|(key, view)| view.encode(key)).collect(),
        service_triggers: StoredTrigger::encode_sources(&model.service_triggers),
        service_trigger_states: StoredTrigger::encode_states(&model.service_triggers),
        api_settings: (model.api_settings != Default::default())
            .then(|| model.api_settings.clone()),
        exposed_schemas: model.exposed_schemas.iter().cloned().collect(),
        database_settings: model.database_settings.iter().cloned().collect(),
        postgres_rules: true,
        extensions: model.extensions.iter().cloned().collect(),
        closed_access: Vec::new(),
        has_file_policies: !model.file_policies.is_empty(),
        roles: model.describe_roles(),
        client_rules: Vec::new(),
        auth_grants: Vec::new(),
        owner_roles: model.describe_owner_roles(),
        login_access: model.describe_login_access(&[]),
        event_triggers: model.event_triggers.clone(),
        sequence_usage: Vec::new(),
        unavailable: Default::default(),
        source: String::new(),
        declaration: None,
        identities: Vec::new(),
        file_translation: None,
    }
}

fn describe_domains(model: &DefinitionModel) -> Vec<SqlDomain> {
    let domains = model.domains().iter().map(|(FullName { schema, name }, domain)| {
        let checks = domain.checks.iter().map(|check| SqlCheck {
            name: check.name.clone(),
            expression: substitute_value(&check.expression, "value"),
        });
        SqlDomain {
            schema: schema.clone(),
            name: name.clone(),
            base_type: render_type(&domain.base),
            not_null: domain.is_not_null,
            checks: checks.collect(),
        }
    });
    domains.collect()
}

fn describe_composite_types(model: &DefinitionModel) -> Vec<SqlCompositeType> {
    let types =
        model.order_composite_types().into_iter().map(|(FullName { schema, name }, fields)| {
            let fields = fields.iter().map(|(name, field_type)| SqlColumn {
                name: name.clone(),
                sql_type: render_type(field_type),
                ..SqlColumn::default()
            });
            SqlCompositeType {
                schema: schema.clone(),
                name: name.clone(),
                fields: fields.collect(),
            }
        });
    types.collect()
}

/// Whether the collection's counter of document IDs replaces the sequence. This is the case for an
/// ordinary `id serial PRIMARY KEY` whose sequence no other column uses.
pub(crate) fn is_id_counter(model: &DefinitionModel, key: &FullName) -> bool {
    let count_uses = || {
        let columns = model.list_sequence_users(key).into_iter().flat_map(|(_, it)| &it.columns);
        columns.filter(|column| column.source.sequence() == Some(key)).count()
    };
    // Each partition would have its own counter.
    let owner = model.sequences().get(key).and_then(|it| model.tables().get(&it.owner.as_ref()?.0));
    can_count_ids(model, key)
        && !owner.is_some_and(|it| it.is_in_partition_tree())
        && count_uses() == 1
}

/// Whether the sequence has default options and fills the integer primary key that owns it.
pub(crate) fn can_count_ids(model: &DefinitionModel, key: &FullName) -> bool {
    let Some(sequence) = model.sequences().get(key) else { return false };
    let id = sequence.owner.as_ref().and_then(|(table, column)| {
        model.find_integer_id(model.tables().get(table)?).filter(|id| id.name == *column)
    });
    (sequence.start, sequence.increment, sequence.bounds) == (1, 1, None)
        && id.is_some_and(|id| id.source.sequence() == Some(key))
}

/// The record of a table, without its `source`.
pub(crate) fn describe_table(
    model: &DefinitionModel,
    key: &FullName,
    table: &ModelTable,
) -> SqlTableSchema {
    extend_table(model, key, table, None)
}

/// Like [`describe_table`]. `known` is the record before a local change, and supplies the parts
/// that would otherwise need a search of all tables.
pub(super) fn extend_table(
    model: &DefinitionModel,
    key: &FullName,
    table: &ModelTable,
    known: Option<&SqlTableSchema>,
) -> SqlTableSchema {
    let mut columns = known.map(|record| record.columns.clone()).unwrap_or_default();
    let added = &table.columns[columns.len()..];
    columns.extend(added.iter().map(|column| describe_column(model, table, column)));
    // The name is omitted if it follows from the collection's name.
    let is_implied = key.schema == "public" && model.name_collection(key) == key.name;
    let FullName { schema, name } = if is_implied { Default::default() } else { key.clone() };
    let checks = table.checks.iter();
    let mut checks: Vec<_> = checks
        .map(|it| SqlCheck { name: it.name.clone(), expression: it.expression.clone() })
        .collect();
    checks.extend(table.columns.iter().flat_map(|column| list_domain_checks(model, column)));

    let standalone = table.indexes.iter().filter(|it| it.is_unique && !it.is_constraint);
    let triggers = list_triggers(model, &model.name_collection(key));
    SqlTableSchema {
        schema,
        name,
        columns,
        primary_key: table.primary_key.clone(),
        checks,
        triggers: StoredTrigger::encode_sources(triggers),
        trigger_states: StoredTrigger::encode_states(triggers),
        source: String::new(),
        constraint_names: list_constraint_names(model, key, table).into_iter().collect(),
        primary_key_name: table
            .indexes
            .iter()
            .find(|it| it.is_primary)
            .map_or(&table.primary_key_name, |it| &it.name)
            .clone(),
        foreign_keys: table
            .foreign_keys
            .iter()
            .filter_map(|it| describe_foreign_key(model, table, it))
            .collect(),
        standalone_unique_indexes: standalone.map(|it| it.name.clone()).collect(),
        referenced_by: known
            .map_or_else(|| list_referrers(model, key), |it| it.referenced_by.clone()),
        deferrable: list_deferrable(table),
        service_denials: list_service_denials(model, key, table),
        implied_keys: list_implied_keys(table),
        domain_columns: list_domain_columns(model, table),
        // Without either columns or a declaration, the table would be compiled as schemaless.
        declaration: table.columns.is_empty().then(|| Box::new(encode_table(model, key, table))),
        identities: Vec::new(),
        translation: None,
        access: None,
        partitioning: table.partitioning.as_ref().filter(|_| table.is_partitioned()).map(|it| {
            SqlPartitioning {
                key_parts: split_list(&it.key).unwrap_or_default(),
                ..encode_partitioning(it)
            }
        }),
        partition_of: table.partition_of.as_ref().map(|it| SqlPartitionLink {
            collection: model.name_collection(&it.parent),
            ..encode_link(it)
        }),
    }
}

/// Pairs the name of each native index and reference with that of its SQL constraint, where they
/// differ. Errors of the document store have the former, and must show the latter.
fn list_constraint_names(
    model: &DefinitionModel,
    key: &FullName,
    table: &ModelTable,
) -> Vec<(String, String)> {
    let key_index = (table.primary_key.len() > 1)
        .then(|| (free_name(&format!("{}_pkey", key.name), |_| false), &table.primary_key_name));
    let indexes = table.indexes.iter().map(|it| (free_name(&it.name, |_| false), &it.name));
    let mut targets = BTreeMap::new();
    let mut stems = BTreeMap::<_, usize>::new();
    let references = table.foreign_keys.iter().filter_map(|foreign_key| {
        if !has_reference(model, table, foreign_key) {
            return None;
        }
        let column = foreign_key.columns.first()?;
        // A repeated key shares the reference, but PostgREST takes it for another relationship.
        if let Some(native) = targets.get(&(column, &foreign_key.table)) {
            let name = &foreign_key.name;
            return Some((format!("{native} {name}"), name));
        }
        let field = find_own_field(table, column).unwrap_or_else(|| column.clone());
        let plain = |it: char| if it.is_ascii_alphanumeric() || it == '-' { it } else { '_' };
        let stem: String = field.chars().take(REFERENCE_FIELD_CHARS_MAX).map(plain).collect();
        // The engine numbers further references whose names would be the same.
        let count = *stems.entry(stem.clone()).and_modify(|count| *count += 1).or_insert(1);
        let number = if count > 1 { format!("_{count}") } else { String::new() };
        let native = format!("_ref_{stem}{number}");
        targets.insert((column, &foreign_key.table), native.clone());
        Some((native, &foreign_key.name))
    });
    let names = indexes.chain(key_index).chain(references).filter(|(native, name)| native != *name);
    names.map(|(native, name)| (native, name.clone())).collect()
}

fn list_domain_columns(model: &DefinitionModel, table: &ModelTable) -> Vec<SqlDomainColumn> {
    let describe = |column: &ModelColumn| {
        let key = column.column_type.named().filter(|key| model.domains().contains_key(key))?;
        let is_generated = matches!(column.source, ValueSource::Generated(_));
        (!is_generated).then(|| SqlDomainColumn {
            column: column.name.clone(),
            domain_schema: key.schema.clone(),
            domain_name: key.name.clone(),
            is_array: column.column_type.is_array,
        })
    };
    table.columns.iter().filter_map(describe).collect()
}

/// The unique keys that need no index, because they contain the document ID.
fn list_implied_keys(table: &ModelTable) -> Vec<SqlImpliedKey> {
    let [id] = &table.primary_key[..] else { return Vec::new() };
    let implied = table.indexes.iter().filter(|index| {
        index.is_unique
            && !index.has_equal_nulls
            && index.condition.is_none()
            && index.timing == ConstraintTiming::Immediate
            && index.keys.iter().all(|key| !key.is_expression)
            && index.list_columns().any(|column| column == id)
    });
    let described = implied.map(|index| SqlImpliedKey {
        name: index.name.clone(),
        other_columns: index.list_columns().filter(|it| it != id).map(str::to_owned).collect(),
    });
    described.collect()
}

fn list_deferrable(table: &ModelTable) -> BTreeMap<String, SqlDeferral> {
    let indexes = table.indexes.iter().map(|it| (&it.name, it.timing, [false; 2]));
    let keys = table.foreign_keys.iter().map(|it| {
        (&it.name, it.timing, [&it.on_delete, &it.on_update].map(|action| action == "restrict"))
    });
    let deferrable = indexes.chain(keys).filter(|it| it.1 != ConstraintTiming::Immediate);
    let described = deferrable.map(|(name, timing, [restricts_delete, restricts_update])| {
        let is_initially_deferred = timing == ConstraintTiming::Deferred;
        (name.clone(), SqlDeferral { is_initially_deferred, restricts_delete, restricts_update })
    });
    described.collect()
}

/// The operations that `service_role` has no privilege for. In `public`, it needs no grant.
fn list_service_denials(
    model: &DefinitionModel,
    key: &FullName,
    table: &ModelTable,
) -> Vec<String> {
    let mut denials = ROW_OPERATIONS.to_vec();
    denials.retain(|&operation| {
        let is_held = |role: &str| table.grants.has(GrantObject::Itself, role, operation);
        let is_revoked = table.grants.is_revoked(GrantObject::Itself, SERVICE_ROLE, operation);
        let is_granted = (key.schema == "public" && !is_revoked)
            || [SERVICE_ROLE, aerodb_sql::BACKEND_ROLE, "public"].into_iter().any(is_held);
        !is_granted || !model.can_service_use(&key.schema)
    });
    denials.into_iter().map(str::to_owned).collect()
}

/// Whether a value of this type can contain a number that exceeds 64 bits.
pub(crate) fn holds_decimals(sql_type: &str) -> bool {
    matches!(sql_type.split(['(', '[']).next(), Some("numeric" | "json" | "jsonb"))
}

fn is_id(table: &ModelTable, column: &str) -> bool {
    table.primary_key == [column]
}

/// The field that stores a column, if it is the ID or does not have the column's name.
fn find_own_field(table: &ModelTable, column: &str) -> Option<String> {
    let field = table.name_field(column);
    (is_id(table, column) || field != column).then_some(field)
}

pub(crate) fn describe_column(
    model: &DefinitionModel,
    table: &ModelTable,
    column: &ModelColumn,
) -> SqlColumn {
    let domain =
        if column.column_type.is_array { None } else { model.find_domain(&column.column_type) };
    let base = model.resolve_type(&column.column_type);
    let is_id = is_id(table, &column.name);
    // An empty expression tells the interpreter to use the collection's counter of IDs.
    let next_value = |sequence: &FullName| {
        let is_native = is_id && is_id_counter(model, sequence);
        if is_native { String::new() } else { render_next_value(sequence) }
    };
    let (source, expression) = match &column.source {
        ValueSource::Plain => match domain.and_then(|domain| domain.default.clone()) {
            Some(default) => (SqlColumnSource::Default, default),
            None => (SqlColumnSource::Plain, String::new()),
        },
        ValueSource::Default(expression) => (SqlColumnSource::Default, expression.clone()),
        ValueSource::Generated(expression) => (SqlColumnSource::Generated, expression.clone()),
        ValueSource::Identity { sequence, is_always: true } => {
            (SqlColumnSource::Identity, next_value(sequence))
        }
        ValueSource::Identity { sequence, .. } | ValueSource::Sequence(sequence) => {
            (SqlColumnSource::Default, next_value(sequence))
        }
    };
    let mut targets = table
        .foreign_keys
        .iter()
        .filter(|key| key.columns == [column.name.as_str()] && has_reference(model, table, key));
    let labels = base.named().and_then(|key| model.enums().get(key));
    SqlColumn {
        name: column.name.clone(),
        sql_type: render_type(base),
        collation: column.collation.encode().into(),
        named_collation: column.collation.as_named().map(|it| it.encode()),
        not_null: column.is_not_null || domain.is_some_and(|domain| domain.is_not_null),
        source: source.into(),
        expression,
        field: find_own_field(table, &column.name).unwrap_or_default(),
        enum_labels: labels.cloned().unwrap_or_default(),
        is_exact: (holds_decimals(&render_type(base)) || model.is_composite(base))
            && !table.inexact_columns.contains(&column.name),
        stores_integer_id: base.is_integer()
            && (is_id
                || model.find_stored_form(table, column) == Some(IntegerForm::Id)
                || targets.any(|key| has_integer_ids(model, &key.table))),
    }
}

/// The checks that a column has because its type is a domain, or an array of one.
fn list_domain_checks(model: &DefinitionModel, column: &ModelColumn) -> Vec<SqlCheck> {
    const ELEMENT: &str = "aerodb_element";
    let Some(domain) = model.find_domain(&column.column_type) else { return Vec::new() };
    let forbid_elements = |condition: String| {
        let array = quote_always(&column.name);
        format!("not exists (select from unnest({array}) {ELEMENT}s({ELEMENT}) where {condition})")
    };
    let is_array = column.column_type.is_array;
    let mut checks = Vec::new();
    // A cast raises the domain's own errors. `unnest` would expand a composite element.
    let is_composite = model.is_composite(&column.column_type);
    if is_array && (domain.is_not_null || is_composite) {
        let array = quote_always(&column.name);
        let domain = render_type(&column.column_type);
        checks.push(SqlCheck {
            name: format!("{} elements", column.name),
            expression: format!("cardinality({array}::{domain}) >= 0"),
        });
    }
    if is_array && is_composite {
        return checks;
    }
    for check in &domain.checks {
        let expression = if is_array {
            forbid_elements(format!("not ({})", substitute_value(&check.expression, ELEMENT)))
        } else {
            substitute_value(&check.expression, &column.name)
        };
        checks.push(SqlCheck { name: check.name.clone(), expression });
    }
    checks
}

/// Replaces `VALUE` in a domain's check by the name of a column.
fn substitute_value(expression: &str, column: &str) -> String {
    // An expression that does not parse stays as it is, and fails when the table is compiled.
    let references = list_row_references(expression).unwrap_or_default();
    let mut edits: Vec<_> = references
        .into_iter()
        .filter(|reference| reference.name == "value" && reference.qualifier.is_none())
        .map(|reference| (reference.bytes, quote_always(column)))
        .collect();
    // Syntax such as `BETWEEN` has its operand twice in the tree.
    edits.sort_by_key(|(bytes, _)| bytes.start);
    edits.dedup();
    apply_edits(expression, edits)
}
