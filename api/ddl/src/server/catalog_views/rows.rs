//! The rows of the catalog views, from the current definitions.

mod platform;
mod texts;

use std::collections::BTreeSet;

use aerodb_sql::{RowOperation, SqlCatalog, SqlFunction, SqlResult, SqlTable, SqlType, SqlValue};

use super::super::cursor::StatementCursor;
use super::super::model::{
    API_ROLES, ColumnType, DefinitionModel, ElementType, IndexKey, ModelColumn, ModelTable,
    ObjectKey, ValueSource,
};
use super::super::queues::QUEUE_EXTENSION;
use super::super::reader::{BUILT_IN_EXTENSIONS, DefinitionReader};
use super::super::render::{quote_key, quote_name, quote_string, render_type};
use super::super::routines::list_search_path;
use super::super::triggers::read_plain_trigger;
use super::approximate_text::ApproximateTexts;
use super::exact_text::print_default;
use super::expressions::normalize_expression;
use crate::PolicyStatement;
use crate::definitions::tokens::{TokenCursor, tokenize};
use crate::server::publications::PUBLICATION;

/// Stands for SQL's null among the values of a row. No name or expression can contain it.
const NULL: &str = "\0";
const SERVICE_ROLES: &str = "anon authenticated service_role postgres authenticator \
                             supabase_admin supabase_auth_admin supabase_storage_admin \
                             supabase_realtime_admin supabase_read_only_user dashboard_user";
/// The extensions of a new Supabase project.
const DEFAULT_EXTENSIONS: &str = "plpgsql pgcrypto uuid-ossp pg_stat_statements supabase_vault";
/// The printed and the internal names of built-in types.
const TYPE_NAMES: [(&str, &str); 29] = [
    ("smallint", "int2"),
    ("integer", "int4"),
    ("bigint", "int8"),
    ("real", "float4"),
    ("double precision", "float8"),
    ("boolean", "bool"),
    ("character", "bpchar"),
    ("character varying", "varchar"),
    ("time without time zone", "time"),
    ("timestamp without time zone", "timestamp"),
    ("timestamp with time zone", "timestamptz"),
    ("text", "text"),
    ("uuid", "uuid"),
    ("json", "json"),
    ("jsonb", "jsonb"),
    ("date", "date"),
    ("numeric", "numeric"),
    ("trigger", "trigger"),
    ("time with time zone", "timetz"),
    ("bytea", "bytea"),
    ("interval", "interval"),
    ("inet", "inet"),
    ("cidr", "cidr"),
    ("point", "point"),
    ("tsvector", "tsvector"),
    ("int4range", "int4range"),
    ("daterange", "daterange"),
    ("tsrange", "tsrange"),
    ("tstzrange", "tstzrange"),
];
/// The views that need functions or triggers, for which the definitions have to be compiled.
const ROUTINE_VIEWS: [&str; 6] =
    ["pg_proc", "pg_trigger", "routines", "triggers", "objects", "grants"];

/// Collects the rows of one view, and ignores those of the others.
struct ViewRows<'v> {
    view: &'v SqlTable,
    rows: Vec<SqlResult<Vec<SqlValue>>>,
    approximations: &'v mut ApproximateTexts,
}

fn format_oid((schema, name): &ObjectKey) -> String {
    if schema == "public" { quote_name(name) } else { quote_key(&(schema.clone(), name.clone())) }
}

fn format_flag(is_set: bool) -> &'static str {
    if is_set { "true" } else { "false" }
}

fn format_answer(is_yes: bool) -> &'static str {
    if is_yes { "YES" } else { "NO" }
}

/// An array literal, or null if there are no items.
fn format_array(items: impl IntoIterator<Item = impl ToString>) -> String {
    let escape = |item: String| format!("\"{}\"", item.replace('\\', "\\\\").replace('"', "\\\""));
    let items: Vec<_> = items.into_iter().map(|item| escape(item.to_string())).collect();
    if items.is_empty() { NULL.to_owned() } else { format!("{{{}}}", items.join(",")) }
}

fn join_names(names: &[String]) -> String {
    names.iter().map(|name| quote_name(name)).collect::<Vec<_>>().join(", ")
}

fn print_key(key: &IndexKey) -> String {
    let printed = if key.is_expression { key.source.clone() } else { quote_name(&key.source) };
    if key.is_descending { printed + " DESC" } else { printed }
}

fn list_positions(table: &ModelTable, names: &[String]) -> String {
    let find = |name: &String| table.columns.iter().position(|column| column.name == *name);
    format_array(names.iter().map(|name| find(name).map_or(0, |at| at + 1)))
}

fn abbreviate_action(action: &str) -> &'static str {
    match action {
        "cascade" => "c",
        "restrict" => "r",
        "set null" => "n",
        "set default" => "d",
        _ => "a",
    }
}

impl DefinitionReader {
    /// The rows of a view for the current definitions. Adds their inexact text to `approximations`.
    pub(in crate::server) fn list_view_rows(
        &mut self,
        view: &SqlTable,
        approximations: &mut ApproximateTexts,
    ) -> SqlResult<Vec<Vec<SqlValue>>> {
        self.collect_routines();
        self.spend(self.measure_model())?;
        let mut rows = ViewRows { view, rows: Vec::new(), approximations };
        if ROUTINE_VIEWS.contains(&view.definition.name.as_str()) {
            let compiled = self.compile()?;
            compiled.catalog().functions().for_each(|function| rows.add_function(function));
            compiled.tables().for_each(|it| rows.add_triggers(compiled.catalog(), &it.table));
            let catalog = compiled.catalog();
            catalog.views().for_each(|it| rows.add_triggers(catalog, &it.table));
        }
        let lists_columns = ["columns", "pg_attribute"].contains(&view.definition.name.as_str());
        let lists_view_columns = lists_columns && !self.model.views.is_empty();
        if lists_view_columns || self.compiled.is_none() {
            self.compile()?;
        }
        rows.add_shared_objects(&self.model);
        for (key, table) in &self.model.tables {
            rows.add_table(&self.model, key, table.has_row_security);
            for (column, number) in table.columns.iter().zip(1..) {
                rows.add_column(&self.model, key, column, number);
            }
            rows.add_indexes(&self.model, key, table);
            rows.add_constraints(&self.model, key, table);
            table.policies.iter().for_each(|policy| rows.add_policy(&self.model, key, policy));
            rows.add_table_grants(key, table);
        }
        if let Some(compiled) = &self.compiled {
            if lists_view_columns {
                for it in compiled.catalog().views() {
                    rows.add_compiled_columns(&self.model, &it.table);
                }
            }
            rows.add_platform(&self.model, compiled);
        }
        rows.rows.into_iter().collect()
    }
}

impl ViewRows<'_> {
    /// Adds a row. Its last values can be omitted if they are null.
    fn add(&mut self, view: &str, values: &[&str]) {
        if self.view.definition.name != view {
            return;
        }
        let columns = self.view.definition.columns.iter().enumerate();
        let row = columns.map(|(at, column)| match values.get(at) {
            None | Some(&NULL) => Ok(SqlValue::Null),
            Some(value) => SqlValue::parse(value, &column.column_type),
        });
        self.rows.push(row.collect());
    }

    fn add_object(&mut self, kind: &str, oid: &str, definition: &str) {
        self.add("objects", &[kind, &oid.replace('"', ""), oid, definition]);
    }

    fn add_relation(&mut self, key: &ObjectKey, kind: &str, definition: &str, rest: [&str; 2]) {
        let oid = format_oid(key);
        self.add("pg_class", &[&oid, &key.1, &key.0, kind, rest[0], rest[1]]);
        self.add_object("relation", &oid, definition);
        if !["i", "S"].contains(&kind) {
            self.add_type(key, "c");
        }
    }

    fn add_type(&mut self, key: &ObjectKey, kind: &str) {
        self.add("pg_type", &[&format_oid(key), &key.1, &key.0, kind]);
        self.add_object("type", &format_oid(key), NULL);
    }

    fn add_shared_objects(&mut self, model: &DefinitionModel) {
        let mut schemas: BTreeSet<&str> = platform::list_platform_schemas(model);
        schemas.insert("public");
        schemas.extend(model.schemas.iter().map(String::as_str));
        for schema in schemas {
            self.add("pg_namespace", &[schema, schema]);
            self.add("schemata", &[schema]);
            self.add_object("schema", schema, NULL);
        }
        for schema in model.schemas.iter().filter(|schema| !model.can_service_use(schema)) {
            self.add_object("closed schema", schema, "");
        }
        for (schema, role) in &model.schema_usage {
            self.add("grants", &["schema", schema, role, "usage", ""]);
        }
        for role in SERVICE_ROLES.split(' ').chain(model.roles.iter().map(String::as_str)) {
            self.add("pg_roles", &[role, role]);
            self.add_object("role", role, NULL);
        }
        let created = model.extensions.iter().map(String::as_str);
        let created = created.chain(model.has_queues().then_some(QUEUE_EXTENSION));
        for name in DEFAULT_EXTENSIONS.split(' ').chain(created).collect::<BTreeSet<_>>() {
            self.add("pg_extension", &[name, name, "extensions"]);
            if ["citext", "vector"].contains(&name) {
                self.add("pg_type", &[name, name, "extensions", "b"]);
                self.add("objects", &["type", &format!("extensions.{name}"), name]);
                self.add_object("type", name, NULL);
            }
        }
        let available = DEFAULT_EXTENSIONS.split(' ').chain(BUILT_IN_EXTENSIONS.iter().copied());
        for name in available.chain([QUEUE_EXTENSION]).collect::<BTreeSet<_>>() {
            self.add("pg_available_extensions", &[name]);
        }
        self.add("pg_publication", &[PUBLICATION, PUBLICATION, "false"]);
        for (name, _) in super::VIEWS {
            let prefix = if name.starts_with("pg_") { "" } else { "information_schema." };
            self.add_object("relation", &format!("{prefix}{name}"), NULL);
        }
        for (printed, internal) in TYPE_NAMES {
            self.add("pg_type", &[printed, internal, "pg_catalog", "b"]);
            self.add("objects", &["type", internal, printed]);
            self.add_object("type", printed, NULL);
        }
        for (key, labels) in &model.enums {
            self.add_type(key, "e");
            for (label, order) in labels.iter().zip(1_u32..) {
                self.add("pg_enum", &[&format_oid(key), label, &order.to_string()]);
            }
        }
        model.composite_types.keys().for_each(|key| self.add_type(key, "c"));
        model.domains.keys().for_each(|key| self.add_type(key, "d"));
        for key in model.sequences.keys() {
            self.add_relation(key, "S", NULL, ["false", NULL]);
            self.add("pg_sequences", &[&key.0, &key.1]);
            self.add("sequences", &[&key.0, &key.1]);
        }
        for (key, view) in &model.views {
            let options = format_array(view.is_invoker.then_some("security_invoker=true"));
            self.mark_approximate(model, key, &view.query);
            self.add_relation(key, "v", &view.query, ["false", &options]);
            self.add("pg_views", &[&key.0, &key.1, &view.query]);
            self.add("views", &[&key.0, &key.1, &view.query]);
            self.add("tables", &[&key.0, &key.1, "VIEW"]);
            for (role, operation) in super::super::views::list_view_grants(view) {
                self.add_grant(key, &role, operation);
            }
        }
        for name in model.native_collections.keys() {
            self.add_table(model, &("public".to_owned(), name.clone()), true);
        }
    }

    fn add_table(&mut self, model: &DefinitionModel, key: &ObjectKey, has_row_security: bool) {
        let is_protected = format_flag(has_row_security);
        if model.find_query_view(key).is_some() {
            self.add_relation(key, "m", NULL, [is_protected, NULL]);
            self.add("pg_matviews", &[&key.0, &key.1]);
            return;
        }
        let partitioning = model.tables.get(key).and_then(|it| it.partitioning.as_ref());
        for partition in partitioning.iter().flat_map(|it| it.bounds.keys()) {
            self.add_relation(partition, "r", NULL, [is_protected, NULL]);
            self.add("pg_tables", &[&partition.0, &partition.1, "postgres", is_protected]);
            self.add("tables", &[&partition.0, &partition.1, "BASE TABLE"]);
        }
        let kind = if partitioning.is_some() { "p" } else { "r" };
        self.add_relation(key, kind, NULL, [is_protected, NULL]);
        self.add("pg_tables", &[&key.0, &key.1, "postgres", is_protected]);
        self.add("tables", &[&key.0, &key.1, "BASE TABLE"]);
        if model.is_published(key) {
            self.add("pg_publication_tables", &[PUBLICATION, &key.0, &key.1]);
            self.add("pg_publication_rel", &[PUBLICATION, &format_oid(key)]);
        }
    }

    /// Adds the columns of a view, or of a service's table, which only the interpreter knows.
    fn add_compiled_columns(&mut self, model: &DefinitionModel, table: &SqlTable) {
        let key = (table.definition.schema.clone(), table.definition.name.clone());
        for (column, number) in table.definition.columns.iter().zip(1_u32..) {
            let (element, is_array) = match &column.column_type {
                SqlType::Array(element) => (&**element, true),
                other => (other, false),
            };
            let element = match element {
                SqlType::Varchar(length) => {
                    ElementType::BuiltIn(format!("character varying({length})"))
                }
                SqlType::Enum(own)
                    if let Some(named) = model.enums.keys().find(|it| it.1 == own.name) =>
                {
                    ElementType::Named(named.clone())
                }
                other => ElementType::BuiltIn(other.to_string()),
            };
            let described = ModelColumn {
                stored_form: None,
                name: column.name.clone(),
                column_type: ColumnType { element, is_array },
                is_not_null: column.is_not_null,
                source: ValueSource::Plain,
            };
            self.add_column(model, &key, &described, number);
        }
    }

    fn add_column(
        &mut self,
        model: &DefinitionModel,
        key: &ObjectKey,
        column: &ModelColumn,
        number: u32,
    ) {
        if !["columns", "pg_attribute", "pg_attrdef", "pg_depend"]
            .contains(&&*self.view.definition.name)
        {
            return;
        }
        let resolved = model.resolve_type(&column.column_type);
        let rendered = render_type(resolved);
        let mut parts = rendered.trim_end_matches("[]").split(['(', ',', ')']);
        let base = parts.next().unwrap_or_default();
        let modifiers: Vec<i64> = parts.filter_map(|it| it.trim().parse().ok()).collect();
        let known = TYPE_NAMES.iter().find(|it| it.0 == base || it.1 == base);
        let (printed, internal) = known.copied().unwrap_or((base, base));
        let (mut type_oid, mut udt_name) = match resolved.named() {
            Some(named) => (format_oid(named), named.1.clone()),
            None => (printed.to_owned(), internal.to_owned()),
        };
        let data_type = if resolved.is_array {
            (type_oid, udt_name) = (type_oid + "[]", format!("_{udt_name}"));
            "ARRAY"
        } else if resolved.named().is_some() || ["citext", "vector"].contains(&base) {
            "USER-DEFINED"
        } else {
            printed
        };
        let null = || NULL.to_owned();
        let (length, precision, scale, modifier) = match modifiers[..] {
            [precision, ref rest @ ..] if printed == "numeric" => {
                let scale = rest.first().copied().unwrap_or(0);
                (null(), precision.to_string(), scale.to_string(), precision * 65_536 + scale + 4)
            }
            [digits] if printed.starts_with("timestamp") => (null(), null(), null(), digits),
            [length] => (length.to_string(), null(), null(), length + 4),
            _ => (null(), null(), null(), -1),
        };
        let (default, identity, generated) = match &column.source {
            ValueSource::Default(expression) => {
                let exact = print_default(expression, column);
                if exact.is_none() {
                    self.add_approximation(expression, &format!("{rendered} {printed}"));
                }
                (exact.unwrap_or_else(|| expression.clone()), "", "")
            }
            ValueSource::Sequence(sequence) => {
                (format!("nextval({}::regclass)", quote_string(&format_oid(sequence))), "", "")
            }
            ValueSource::Identity { is_always, .. } => {
                (null(), if *is_always { "a" } else { "d" }, "")
            }
            ValueSource::Generated(_) => (null(), "", "s"),
            ValueSource::Plain => (null(), "", ""),
        };
        let (oid, number) = (format_oid(key), number.to_string());
        let owner = Some((key.clone(), column.name.clone()));
        for (sequence, _) in model.sequences.iter().filter(|it| it.1.owner == owner) {
            let kind = if identity.is_empty() { "a" } else { "i" };
            self.add(
                "pg_depend",
                &["pg_class", &format_oid(sequence), "0", "pg_class", &oid, &number, kind],
            );
        }
        let head = [&*key.0, &key.1, &column.name, &number, format_answer(!column.is_not_null)];
        let types = [&*default, data_type, &udt_name, &length, &precision, &scale];
        let is_generated = if generated.is_empty() { "NEVER" } else { "ALWAYS" };
        let sources = [format_answer(!identity.is_empty()), is_generated];
        self.add("columns", &[&head[..], &types[..], &sources[..]].concat());
        let head = [&*oid, &column.name, &number, &type_oid, &modifier.to_string()];
        let flags = [column.is_not_null, default != NULL, false].map(format_flag);
        self.add("pg_attribute", &[&head[..], &flags[..], &[identity, generated][..]].concat());
        if default != NULL {
            self.add("pg_attrdef", &[&oid, &number, &default]);
        }
    }

    fn add_indexes(&mut self, model: &DefinitionModel, key: &ObjectKey, table: &ModelTable) {
        let primary = (&table.primary_key_name, table.primary_key.clone(), true, "btree", None);
        let others = table.indexes.iter().map(|it| {
            let keys = it.keys.iter().map(|key| key.source.clone()).collect();
            (&it.name, keys, it.is_unique, it.method.as_str(), it.condition.as_deref())
        });
        let all = others.chain(Some(primary).filter(|_| !table.primary_key.is_empty()));
        for (name, keys, is_unique, method, condition) in all {
            let declared = table.indexes.iter().find(|it| it.name == *name);
            let condition = condition.map(|it| self.describe_condition(model, key, it));
            let is_exact = condition.as_ref().is_none_or(|it| it.is_exact);
            let condition = condition.as_ref().map(|it| it.text.as_str());
            let covering = declared.filter(|it| !it.included.is_empty());
            let printed_keys = match declared {
                Some(index) => index.keys.iter().map(print_key).collect::<Vec<_>>().join(", "),
                None => join_names(&keys),
            };
            let definition = format!(
                "CREATE {}INDEX {} ON {} USING {method} ({printed_keys}){}{}{}",
                if is_unique { "UNIQUE " } else { "" },
                quote_name(name),
                quote_key(key),
                covering
                    .map(|it| format!(" INCLUDE ({})", join_names(&it.included)))
                    .unwrap_or_default(),
                if declared.is_some_and(|it| it.has_equal_nulls) {
                    " NULLS NOT DISTINCT"
                } else {
                    ""
                },
                condition.map(|it| format!(" WHERE {it}")).unwrap_or_default()
            );
            if !is_exact {
                self.mark_approximate(model, key, &definition);
            }
            for it in declared.iter().flat_map(|index| &index.keys) {
                if it.is_expression || it.is_collated || !it.operator_class.is_empty() {
                    self.mark_approximate(model, key, &definition);
                    self.add_approximation(&definition, &format!("collate {}", it.operator_class));
                }
            }
            let index = (key.0.clone(), name.clone());
            self.add_relation(&index, "i", &definition, ["false", NULL]);
            self.add("pg_indexes", &[&key.0, &key.1, name, &definition]);
            let (index, oid) = (format_oid(&index), format_oid(key));
            let flags = [is_unique, declared.is_none_or(|it| it.is_primary)].map(format_flag);
            let (positions, condition) = (list_positions(table, &keys), condition.unwrap_or(NULL));
            self.add(
                "pg_index",
                &[&index, &oid, flags[0], flags[1], "true", &positions, condition],
            );
        }
    }

    /// `rest` has the values of `pg_constraint` from `convalidated` on.
    fn add_constraint(&mut self, key: &ObjectKey, name: &str, definition: &str, rest: &[&str]) {
        let kind = definition.split(" (").next().unwrap_or_default();
        let table = format_oid(key);
        let letter = if kind == "EXCLUDE" { "x".to_owned() } else { kind[..1].to_lowercase() };
        let oid = format!("{name} on {table}");
        self.add("pg_constraint", &[&[&*oid, name, &table, &key.0, &letter][..], rest].concat());
        if kind != "EXCLUDE" {
            self.add("table_constraints", &[&key.0, &key.0, &key.1, name, kind]);
        }
        self.add_object("constraint", &oid, definition);
    }

    fn add_usage(&mut self, view: &str, key: &ObjectKey, name: &str, columns: &[String]) {
        for (column, position) in columns.iter().zip(1_u32..) {
            self.add(view, &[&key.0, &key.0, &key.1, name, column, &position.to_string()]);
        }
    }

    fn add_constraints(&mut self, model: &DefinitionModel, key: &ObjectKey, table: &ModelTable) {
        let unique = table.indexes.iter().filter(|it| it.is_constraint).map(|it| {
            let kind = if it.is_primary {
                "PRIMARY KEY"
            } else if it.operators.is_empty() {
                "UNIQUE"
            } else {
                "EXCLUDE"
            };
            (&it.name, kind, it.keys.iter().map(|key| key.source.clone()).collect::<Vec<_>>())
        });
        let primary = (&table.primary_key_name, "PRIMARY KEY", table.primary_key.clone());
        for (name, kind, columns) in unique.chain(Some(primary).filter(|it| !it.2.is_empty())) {
            let definition = format!("{kind} ({})", join_names(&columns));
            if kind == "EXCLUDE" {
                self.add_approximation(&definition, "using btree gist with where");
            }
            self.add_constraint(
                key,
                name,
                &definition,
                &["true", &list_positions(table, &columns)],
            );
            self.add_usage("key_column_usage", key, name, &columns);
            self.add_usage("constraint_column_usage", key, name, &columns);
        }
        for it in &table.foreign_keys {
            let referred = match model.tables.get(&it.table) {
                _ if !it.referred.is_empty() => it.referred.clone(),
                Some(target) => target.primary_key.clone(),
                None => vec!["id".to_owned()],
            };
            let (target, columns) = (format_oid(&it.table), join_names(&it.columns));
            let mut definition =
                format!("FOREIGN KEY ({columns}) REFERENCES {target}({})", join_names(&referred));
            let rules = [&it.on_delete, &it.on_update].map(|action| action.to_uppercase());
            for (event, rule) in [("UPDATE", &rules[1]), ("DELETE", &rules[0])] {
                definition.extend((rule != "NO ACTION").then(|| format!(" ON {event} {rule}")));
            }
            let actions = [&it.on_delete, &it.on_update].map(|action| abbreviate_action(action));
            let rest =
                ["true", &list_positions(table, &it.columns), &target, actions[0], actions[1]];
            self.add_constraint(key, &it.name, &definition, &rest);
            self.add_usage("key_column_usage", key, &it.name, &it.columns);
            self.add_usage("constraint_column_usage", &it.table, &it.name, &referred);
            self.add("referential_constraints", &[&key.0, &it.name, &rules[0], &rules[1]]);
        }
        for check in &table.checks {
            let tokens = tokenize(&check.expression);
            let columns = table.columns.iter().map(|column| column.name.clone());
            let columns: Vec<_> =
                columns.filter(|it| tokens.iter().any(|t| t.name() == Some(it.as_str()))).collect();
            let mut types = columns.iter().filter_map(|name| table.find_column(name));
            let is_text = types.all(|column| render_type(&column.column_type) == "text");
            let condition = self.describe_condition(model, key, &check.expression);
            let clause = if condition.is_exact {
                format!("({})", condition.text)
            } else {
                format!("(({}))", normalize_expression(&check.expression, is_text))
            };
            let rest = [format_flag(!check.is_unvalidated), &list_positions(table, &columns)];
            let validity = if check.is_unvalidated { " NOT VALID" } else { "" };
            let definition = format!("CHECK {clause}{validity}");
            if !condition.is_exact {
                self.mark_approximate(model, key, &clause);
                self.mark_approximate(model, key, &definition);
            }
            self.add_constraint(key, &check.name, &definition, &rest);
            self.add_usage("constraint_column_usage", key, &check.name, &columns);
            self.add("check_constraints", &[&key.0, &check.name, &clause]);
        }
    }

    fn add_policy(&mut self, model: &DefinitionModel, key: &ObjectKey, policy: &PolicyStatement) {
        if !["pg_policies", "pg_policy"].contains(&self.view.definition.name.as_str()) {
            return;
        }
        let roles = if policy.roles.is_empty() {
            format_array(["public"])
        } else {
            format_array(&policy.roles)
        };
        let conditions = [&policy.using, &policy.check]
            .map(|it| it.as_ref().map(|source| self.describe_condition(model, key, source).text));
        let [using, check] = conditions.each_ref().map(|it| it.as_deref().unwrap_or(NULL));
        let kind = if policy.restrictive { "RESTRICTIVE" } else { "PERMISSIVE" };
        let (name, command) = (policy.name.as_str(), policy.operation.to_uppercase());
        self.add("pg_policies", &[&key.0, &key.1, name, kind, &roles, &command, using, check]);
        let letter = match policy.operation.as_str() {
            "select" => "r",
            "insert" => "a",
            "update" => "w",
            "delete" => "d",
            _ => "*",
        };
        let (table, is_permissive) = (format_oid(key), format_flag(!policy.restrictive));
        let oid = format!("{name} on {table}");
        self.add("pg_policy", &[&oid, name, &table, letter, is_permissive, using, check]);
    }

    fn add_grant(&mut self, key: &ObjectKey, role: &str, operation: &str) {
        self.add("grants", &["relation", &format_oid(key), role, operation, ""]);
        let grantee = if role == API_ROLES[0] { "PUBLIC" } else { role };
        for view in ["role_table_grants", "table_privileges"] {
            self.add(view, &[&key.0, &key.1, grantee, &operation.to_uppercase()]);
        }
    }

    fn add_table_grants(&mut self, key: &ObjectKey, table: &ModelTable) {
        for (role, operation) in &table.grants {
            self.add_grant(key, role, operation);
            let is_wanted =
                self.view.definition.name == "column_privileges" && *operation != "delete";
            for column in table.columns.iter().filter(|_| is_wanted) {
                let values = [&*key.0, &key.1, role, &operation.to_uppercase(), &column.name];
                self.add("column_privileges", &values);
            }
        }
        for grant in table.column_grants.describe(key) {
            for (role, (operation, column)) in grant.roles.iter().cycle().zip(&grant.columns) {
                self.add("grants", &["relation", &format_oid(key), role, operation, column]);
                let values = [&*key.0, &key.1, role, &operation.to_uppercase(), column];
                self.add("column_privileges", &values);
            }
        }
    }

    fn add_function(&mut self, function: &SqlFunction) {
        let (schema, name) = function.name();
        let qualified = format_oid(&(schema.to_owned(), name.to_owned()));
        let print = |it: String| it.split('(').next().unwrap_or_default().to_owned();
        let types =
            function.inputs().zip(function.list_named_types()).map(|(input, named)| match named {
                Some((key, is_array)) => format_oid(&key) + if is_array { "[]" } else { "" },
                None => print(input.1.to_string()),
            });
        let types: Vec<_> = types.collect();
        let oid = format!("{qualified}({})", types.join(","));
        let names: Vec<_> = function.inputs().map(|it| it.0).collect();
        let describe = |(name, printed): (&&str, &String)| {
            if name.is_empty() {
                printed.clone()
            } else {
                format!("{} {printed}", quote_name(name))
            }
        };
        let arguments = names.iter().zip(&types).map(describe).collect::<Vec<_>>().join(", ");
        let spelling = oid.replace('"', "").replace("character varying", "text");
        if self.view.definition.name == "objects" {
            let (source, tokens) = (function.source(), tokenize(function.source()));
            let mut cursor = StatementCursor::new(source, &tokens);
            cursor.eat_any(&["create or replace", "create"]);
            let definition = format!("CREATE OR REPLACE {}", &source[cursor.offset()..]);
            self.add("objects", &["function", &spelling, &oid, &definition, &arguments]);
        }
        self.add("objects", &["routine", &qualified.replace('"', ""), &oid]);
        for role in function.grantees() {
            self.add("grants", &["function", &oid, role, "execute", ""]);
        }
        let security = if function.is_definer() { "DEFINER" } else { "INVOKER" };
        self.add("routines", &[schema, name, "FUNCTION", security]);
        if self.view.definition.name != "pg_proc" {
            return;
        }
        let (tokens, path) = (tokenize(function.source()), list_search_path(function.source()));
        let body = TokenCursor(&tokens).literals().max_by_key(|it| it.len()).unwrap_or_default();
        let setting =
            (!path.is_empty()).then(|| format!("search_path={}", path.concat().replace(',', ", ")));
        let result = if function.is_trigger() {
            "trigger".to_owned()
        } else {
            print(function.result_type().to_string())
        };
        let head = [&*oid, name, schema, "f", format_flag(function.is_definer())];
        let shape = [&*types.len().to_string(), &result, format_flag(function.returns_set())];
        let rest = [&*types.join(", "), &format_array(&names), &format_array(setting), body];
        self.add("pg_proc", &[&head[..], &shape[..], &rest[..]].concat());
    }

    fn add_triggers(&mut self, catalog: &SqlCatalog, table: &SqlTable) {
        let key = (table.definition.schema.clone(), table.definition.name.clone());
        for trigger in catalog.triggers(table) {
            let (name, source, relation) = (trigger.name(), trigger.source(), format_oid(&key));
            let (oid, tokens) = (format!("{name} on {relation}"), tokenize(source));
            let mut cursor = StatementCursor::new(source, &tokens);
            cursor.take_until(&["execute"]);
            cursor.eat_any(&["execute function", "execute procedure"]);
            let function = cursor.read_key().map(|it| format_oid(&it) + "()").unwrap_or_default();
            let plain = read_plain_trigger(source).ok();
            let state = if plain.as_ref().is_some_and(|it| it.is_disabled) { "D" } else { "O" };
            let source = plain.as_ref().map_or(source, |it| it.source.as_str());
            self.add("pg_trigger", &[&oid, name, &relation, &function, "false", state]);
            self.add_approximation(source, &format!("{} for each statement function", key.0));
            self.add_object("trigger", &oid, source);
            let events = [RowOperation::Insert, RowOperation::Update, RowOperation::Delete];
            for (event, word) in events.into_iter().zip(["INSERT", "UPDATE", "DELETE"]) {
                if trigger.fires_on(event) {
                    self.add("triggers", &[&key.0, name, &key.0, &key.1, word]);
                }
            }
        }
    }
}
