//! Statements `CREATE`: tables, indexes, types and policies.

use sqlparser::ast::{
    ColumnDef, ColumnOption, CreateDomain, CreateIndex, CreatePolicy, CreatePolicyCommand,
    CreatePolicyType, CreateTable, Expr, ForeignKeyConstraint, GeneratedAs, IndexColumn,
    NullsDistinctOption, ObjectName, OrderBySort, Owner, ReferentialAction, TableConstraint,
    UserDefinedTypeRepresentation,
};

use super::{SchemaReader, without_comments};
use crate::attached_partition;
use crate::definitions::names::is_app_schema;
use crate::definitions::sql::{bare, name_of, parts_of, readable, table_name, type_text};
use crate::{
    DomainType, ForeignKey, PolicyStatement, SqlStatement, TableCheck, TableColumn, TableIndex,
    TableSchema,
};

impl SchemaReader {
    pub(super) fn create_table(&mut self, create: CreateTable, source: &SqlStatement) {
        let (schema, name) = table_name(&create.name);
        let is_known = |table: &TableSchema| table.schema == schema && table.name == name;
        // A second one of the same name is an error there, and the first one stays.
        let is_bound = create.if_not_exists || is_app_schema(&schema);
        if create.temporary || (is_bound && self.schema.tables.iter().any(is_known)) {
            return;
        }
        self.grant_defaults(&schema, &name);
        let mut table =
            TableSchema { schema, name, place: source.place.clone(), ..TableSchema::default() };
        table.row_security = self.schema.secures_new_tables;
        self.close_if_misplaced(&mut table, &create.name, source);
        let subject = format!("table {}.{}", table.schema, table.name);
        if create.query.is_some() || create.like.is_some() {
            self.note(
                source,
                &subject,
                "the table's columns come from another table or a query and cannot be \
                 determined",
                "use a dump of the database, which lists the columns",
            );
        }
        for parent in create.inherits.iter().flatten().chain(&create.partition_of) {
            let (schema, parent) = table_name(parent);
            // Partitions that `attached_partition` recognizes are merged into their table.
            if attached_partition(&source.text).is_none() {
                self.note(
                    source,
                    &subject,
                    &format!(
                        "the table is a partition or child table of {schema}.{parent} and becomes \
                         a separate collection"
                    ),
                    "copy its documents into the parent collection if the app reads them from it",
                );
            }
            let parent =
                self.schema.tables.iter().find(|it| it.schema == schema && it.name == parent);
            if let Some(parent) = parent {
                table.columns.extend(parent.columns.iter().cloned());
                table.primary_key.clone_from(&parent.primary_key);
            }
        }
        for column in &create.columns {
            self.add_column(&mut table, column, source);
        }
        for constraint in create.constraints {
            self.add_constraint(&mut table, constraint, source);
        }
        match self.table_named(&(table.schema.clone(), table.name.clone())) {
            // A table of Supabase that earlier statements have restricted already.
            Some(known) => (known.columns, known.primary_key) = (table.columns, table.primary_key),
            None => self.schema.tables.push(table),
        }
    }

    pub(super) fn add_column(
        &mut self,
        table: &mut TableSchema,
        definition: &ColumnDef,
        source: &SqlStatement,
    ) {
        let name = name_of(&definition.name);
        let mut column = TableColumn {
            name: name.clone(),
            sql_type: type_text(&definition.data_type),
            ..TableColumn::default()
        };
        let integer = match column.sql_type.as_str() {
            "serial" => Some("integer"),
            "bigserial" => Some("bigint"),
            "smallserial" => Some("smallint"),
            _ => None,
        };
        if let Some(integer) = integer {
            (column.counts_up, column.not_null) = (true, true);
            integer.clone_into(&mut column.sql_type);
        }
        for option in &definition.options {
            let constraint = option.name.as_ref().map(name_of);
            match &option.option {
                ColumnOption::NotNull => column.not_null = true,
                ColumnOption::Default(value) => set_default(&mut column, value),
                ColumnOption::Generated { generation_expr: Some(value), .. } => {
                    column.default = Some(value.to_string());
                    column.generated = true;
                }
                ColumnOption::Generated { generated_as, .. } => {
                    column.counts_up = *generated_as != GeneratedAs::ExpStored;
                    column.counter = Some(option.option.to_string());
                    column.not_null = true;
                }
                ColumnOption::PrimaryKey(_) => {
                    column.not_null = true;
                    table.primary_key = vec![name.clone()];
                }
                ColumnOption::Unique(_) => {
                    let columns = vec![name.clone()];
                    let constraint =
                        constraint.unwrap_or_else(|| format!("{}_{name}_key", table.name));
                    table.unique_constraints.insert(constraint.clone());
                    table.indexes.push(unique(constraint, columns, source));
                }
                ColumnOption::ForeignKey(key) => {
                    let constraint =
                        constraint.unwrap_or_else(|| format!("{}_{name}_fkey", table.name));
                    table.foreign_keys.push(foreign_key(key, constraint, vec![name.clone()]));
                }
                ColumnOption::Check(check) => {
                    let constraint =
                        constraint.unwrap_or_else(|| format!("{}_{name}_check", table.name));
                    table.checks.push(table_check(constraint, &check.expr, source));
                }
                _ => {}
            }
        }
        table.columns.retain(|known| known.name != name);
        table.columns.push(column);
    }

    pub(super) fn add_constraint(
        &mut self,
        table: &mut TableSchema,
        constraint: TableConstraint,
        source: &SqlStatement,
    ) {
        match constraint {
            TableConstraint::PrimaryKey(key) => {
                table.primary_key = key.columns.iter().map(index_column).collect();
                for column in &mut table.columns {
                    column.not_null |= table.primary_key.contains(&column.name);
                }
            }
            TableConstraint::PrimaryKeyUsingIndex(key) if has_index(table, &key.index_name) => {
                let name = name_of(&key.index_name);
                let index = table.indexes.extract_if(.., |index| index.name == name).next();
                table.primary_key = index.map(|index| index.columns).unwrap_or_default();
                for column in &mut table.columns {
                    column.not_null |= table.primary_key.contains(&column.name);
                }
            }
            TableConstraint::UniqueUsingIndex(key) if has_index(table, &key.index_name) => {
                let index_name = name_of(&key.index_name);
                let name = key.name.as_ref().map_or(index_name.clone(), name_of);
                for index in table.indexes.iter_mut().filter(|index| index.name == index_name) {
                    index.name.clone_from(&name);
                }
                table.unique_constraints.insert(name);
            }
            TableConstraint::Unique(key) => {
                let columns: Vec<_> = key.columns.iter().map(index_column).collect();
                let name = key.name.as_ref().map(name_of);
                let name =
                    name.unwrap_or_else(|| format!("{}_{}_key", table.name, columns.join("_")));
                table.unique_constraints.insert(name.clone());
                let nulls_equal = key.nulls_distinct == NullsDistinctOption::NotDistinct;
                table.indexes.push(TableIndex { nulls_equal, ..unique(name, columns, source) });
            }
            TableConstraint::ForeignKey(key) => {
                let columns: Vec<_> = key.columns.iter().map(name_of).collect();
                let name = key.name.as_ref().map(name_of);
                let name =
                    name.unwrap_or_else(|| format!("{}_{}_fkey", table.name, columns.join("_")));
                table.foreign_keys.push(foreign_key(&key, name, columns));
            }
            TableConstraint::Check(check) => {
                let name = check.name.as_ref().map(name_of);
                let name = name.unwrap_or_else(|| format!("{}_check", table.name));
                table.checks.push(table_check(name, &check.expr, source));
            }
            other => self.note(
                source,
                &format!("table {}.{}", table.schema, table.name),
                &format!("a constraint is not migrated: {}", readable(&other.to_string())),
                "enforce the constraint in a function that performs the write",
            ),
        }
    }

    pub(super) fn create_index(&mut self, create: CreateIndex, source: &SqlStatement) {
        let columns: Vec<_> = create.columns.iter().map(index_column).collect();
        let method = create.using.as_ref().map_or("btree".to_owned(), |using| using.to_string());
        let index = TableIndex {
            name: create.name.as_ref().map(|name| table_name(name).1).unwrap_or_default(),
            columns,
            unique: create.unique,
            method: method.trim_matches('"').to_lowercase(),
            condition: create.predicate.as_ref().map(ToString::to_string),
            nulls_equal: create.nulls_distinct == Some(false),
            operator_class: match &create.columns[..] {
                [IndexColumn { operator_class: Some(name), .. }] => table_name(name).1,
                _ => String::new(),
            },
            place: source.place.clone(),
        };
        match self.table(&create.table_name) {
            Some(table)
                if create.if_not_exists && table.indexes.iter().any(|it| it.name == index.name) => {
            }
            Some(table) => table.indexes.push(index),
            // Of a materialized view, or of a table that is noted already.
            None => self.schema.others.push(source.clone()),
        }
    }

    pub(super) fn create_type(
        &mut self,
        name: &ObjectName,
        representation: Option<UserDefinedTypeRepresentation>,
        source: &SqlStatement,
    ) {
        let (schema, name) = table_name(name);
        let name = format!("{schema}.{name}");
        match representation {
            Some(UserDefinedTypeRepresentation::Enum { labels }) => {
                let labels = labels.into_iter().map(|label| label.value).collect();
                self.schema.enums.push((name, labels));
            }
            Some(UserDefinedTypeRepresentation::Composite { .. }) => {
                self.schema.composite_types.insert(name, source.text.clone());
                self.schema.others.push(source.clone());
            }
            _ => self.schema.others.push(source.clone()),
        }
    }

    pub(super) fn create_domain(&mut self, create: CreateDomain, source: &SqlStatement) {
        let (schema, name) = table_name(&create.name);
        let check = |constraint: &TableConstraint| match constraint {
            TableConstraint::Check(check) => {
                Some(table_check(format!("{name}_check"), &check.expr, source))
            }
            _ => None,
        };
        self.schema.domains.push(DomainType {
            name: format!("{schema}.{name}"),
            sql_type: type_text(&create.data_type),
            not_null: false,
            checks: create.constraints.iter().filter_map(check).collect(),
            source: without_comments(&source.text).to_owned(),
        });
    }

    pub(super) fn create_policy(&mut self, create: CreatePolicy, source: &SqlStatement) {
        let (schema, table) = table_name(&create.table_name);
        let policy = PolicyStatement {
            name: name_of(&create.name),
            operation: match create.command {
                None | Some(CreatePolicyCommand::All) => "all",
                Some(CreatePolicyCommand::Select) => "select",
                Some(CreatePolicyCommand::Insert) => "insert",
                Some(CreatePolicyCommand::Update) => "update",
                Some(CreatePolicyCommand::Delete) => "delete",
            }
            .to_owned(),
            restrictive: matches!(create.policy_type, Some(CreatePolicyType::Restrictive)),
            roles: create.to.iter().flatten().map(role_name).collect(),
            using: create.using.as_ref().map(ToString::to_string),
            check: create.with_check.as_ref().map(ToString::to_string),
            place: source.place.clone(),
            ..PolicyStatement::default()
        };
        let is_it = |known: &&mut TableSchema| known.schema == schema && known.name == table;
        match self.schema.tables.iter_mut().find(is_it) {
            Some(table) => {
                table.policies.retain(|known| known.name != policy.name || !known.may_be_dropped);
                if table.policies.iter().all(|known| known.name != policy.name) {
                    table.policies.push(policy);
                }
            }
            // Dumps of an app leave out Supabase's own tables, and have the policies on them.
            None if matches!(schema.as_str(), "storage" | "realtime" | "auth") => {
                self.schema.tables.push(TableSchema {
                    schema,
                    name: table,
                    row_security: true,
                    policies: vec![policy],
                    place: source.place.clone(),
                    ..TableSchema::default()
                });
            }
            None => self.note(
                source,
                &format!("policy {:?}", policy.name),
                &format!("table {schema}.{table} does not exist"),
                "",
            ),
        }
    }
}

/// The name of a role; `public` stands for everybody.
pub(super) fn role_name(owner: &Owner) -> String {
    match owner {
        Owner::Ident(name) => name_of(name),
        other => other.to_string().to_lowercase(),
    }
}

/// Sets the default of a column. Those that count up are none.
pub(super) fn set_default(column: &mut TableColumn, value: &Expr) {
    let is_counter = matches!(bare(value), Expr::Function(function)
        if parts_of(&function.name).last().is_some_and(|name| name == "nextval"));
    if is_counter {
        (column.counts_up, column.counter) = (true, Some(format!("default {value}")));
    } else {
        column.default = Some(value.to_string());
    }
}

fn table_check(name: String, expression: &Expr, source: &SqlStatement) -> TableCheck {
    let (expression, place) = (expression.to_string(), source.place.clone());
    TableCheck { name, expression, place, is_unvalidated: false }
}

fn has_index(table: &TableSchema, name: &sqlparser::ast::Ident) -> bool {
    table.indexes.iter().any(|index| index.name == name_of(name))
}

fn unique(name: String, columns: Vec<String>, source: &SqlStatement) -> TableIndex {
    let (method, place) = ("btree".to_owned(), source.place.clone());
    TableIndex { name, columns, unique: true, method, place, ..TableIndex::default() }
}

fn foreign_key(key: &ForeignKeyConstraint, name: String, columns: Vec<String>) -> ForeignKey {
    let name_action = |action: &Option<ReferentialAction>| match action {
        Some(ReferentialAction::Cascade) => "cascade",
        Some(ReferentialAction::SetNull) => "set null",
        Some(ReferentialAction::SetDefault) => "set default",
        Some(ReferentialAction::Restrict) => "restrict",
        Some(ReferentialAction::NoAction) | None => "no action",
    };
    ForeignKey {
        name,
        columns,
        table: table_name(&key.foreign_table),
        referred: key.referred_columns.iter().map(name_of).collect(),
        on_delete: name_action(&key.on_delete).to_owned(),
        on_update: name_action(&key.on_update).to_owned(),
    }
}

/// A column of an index with its order, such as `created_at desc`, or an expression as it is
/// written.
fn index_column(column: &IndexColumn) -> String {
    let name = match bare(&column.column.expr) {
        Expr::Identifier(name) => name_of(name),
        other => return format!("({other})"),
    };
    if matches!(column.column.options.sort, Some(OrderBySort::Desc)) {
        format!("{name} desc")
    } else {
        name
    }
}
