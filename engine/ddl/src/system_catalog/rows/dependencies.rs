//! Builds `pg_depend`, which records the objects that each object needs.
//!
//! Each `add_*` method visits one kind of object, and each `link_*` method adds edges from a
//! dependent object. The objects that an expression uses are found by binding it, as `DROP` does.

use std::collections::BTreeSet;

use aerodb_sql::catalog::names::{BoundNames, CatalogObject};
use aerodb_sql::{ExpressionContext, SqlResult};

use super::build_rows;
use super::indexes::list_operator_classes;
use super::sequences::describe_sequence;
use crate::model::{ObjectName, ObjectPart, PartKind, ValueSource};
use crate::rendering::render_type;
use crate::system_catalog::declarations::{Oid, PG_CATALOG, find_declaration};
use crate::system_catalog::objects::{
    CORE_EXTENSION, ConstraintEntry, ConstraintKind, ObjectAddress, RelationEntry, RelationKind,
    RoutineEntry, TypeEntry, TypeUse, find_extension_oid, find_provider,
};
use crate::system_catalog::row_set::RowSet;
use crate::system_catalog::snapshot::CatalogSnapshot;

// The values of `deptype`.
/// The needed object can be dropped only with `CASCADE`.
const NORMAL: &str = "n";
/// The dependent object is dropped with the needed one, as an index is with its table.
const AUTOMATIC: &str = "a";
/// The dependent object is part of the needed one, and cannot be dropped by itself.
const INTERNAL: &str = "i";
/// The dependent object is a member of an extension.
const EXTENSION: &str = "e";
/// The dependent object is a partition's copy of the needed one.
const PARTITION: &str = "P";

struct DependencyGraph<'c> {
    catalog: &'c CatalogSnapshot,
    /// The dependent object, the one that it needs, and the kind of dependency.
    edges: BTreeSet<(ObjectAddress, ObjectAddress, &'static str)>,
}

/// Fills `pg_depend`.
pub(super) fn add_dependencies(catalog: &CatalogSnapshot, rows: &mut RowSet) {
    let mut graph = DependencyGraph { catalog, edges: BTreeSet::new() };
    for relation in catalog.relations().iter().filter(|relation| !relation.is_system) {
        graph.add_relation(relation);
    }
    catalog.constraints().values().for_each(|constraint| graph.add_constraint(constraint));
    catalog.routines().iter().for_each(|routine| graph.add_routine(routine));
    for entry in catalog.types().iter().filter(|entry| entry.key.schema != PG_CATALOG) {
        graph.add_type(entry);
    }
    graph.add_extension_members();
    graph.add_publication_members();
    for (dependent, needed, kind) in graph.edges {
        add_row!(rows, {
            classid: dependent.class,
            objid: dependent.oid,
            objsubid: dependent.column,
            refclassid: needed.class,
            refobjid: needed.oid,
            refobjsubid: needed.column,
            deptype: kind,
        });
    }
}

/// The objects that the binder resolved, or none if binding failed.
pub(super) fn list_needed(
    catalog: &CatalogSnapshot,
    names: &SqlResult<BoundNames>,
) -> BTreeSet<ObjectAddress> {
    let mut needed = BTreeSet::new();
    for object in names.iter().flat_map(BoundNames::dependencies) {
        let part = match object {
            CatalogObject::Column { name, .. } => ObjectPart::new(PartKind::Column, name),
            _ => ObjectPart::WHOLE,
        };
        needed.extend(catalog.find_address(&ObjectName::from(object.clone()), &part));
    }
    // A dependency on a column replaces the one on its whole relation, which has column 0.
    let relations_with_columns: BTreeSet<_> =
        needed.iter().filter(|it| it.column != 0).map(|it| it.oid).collect();
    needed.retain(|it| it.column != 0 || !relations_with_columns.contains(&it.oid));
    // `GROUP BY id` admits the other columns only once the table has its primary key.
    for key in names.iter().flat_map(|names| &names.grouped_by_key) {
        let constraints = catalog.find_relation(key).map(|it| catalog.list_constraints(it));
        let primary = constraints
            .iter()
            .flatten()
            .find(|it| matches!(&it.kind, ConstraintKind::Key { index, .. } if index.is_primary));
        needed.extend(primary.map(|it| ObjectAddress::new("pg_constraint", it.oid)));
    }
    needed
}

impl DependencyGraph<'_> {
    fn link(&mut self, dependent: ObjectAddress, class: &str, oid: Oid, kind: &'static str) {
        self.edges.insert((dependent, ObjectAddress::new(class, oid), kind));
    }

    fn link_schema(&mut self, dependent: ObjectAddress, schema: &str) {
        self.link(dependent, "pg_namespace", self.catalog.find_schema_oid(schema), NORMAL);
    }

    /// Adds a dependency on a type, unless it is built in: PostgreSQL does not record those.
    fn link_type(&mut self, dependent: ObjectAddress, oid: Oid) {
        if self.catalog.describe_type(oid).key.schema != PG_CATALOG {
            self.link(dependent, "pg_type", oid, NORMAL);
        }
    }

    fn link_columns(
        &mut self,
        dependent: ObjectAddress,
        table: &RelationEntry,
        names: &[String],
        kind: &'static str,
    ) {
        for number in self.catalog.list_numbers(table, names) {
            self.edges.insert((dependent, ObjectAddress::column(table.oid, number), kind));
        }
    }

    /// Adds a dependency on each object that the binder resolved, or none if binding failed.
    fn link_names(&mut self, dependent: ObjectAddress, names: SqlResult<BoundNames>) {
        let mut needed = list_needed(self.catalog, &names);
        // The names in a function's source include its own.
        needed.remove(&dependent);
        self.edges.extend(needed.into_iter().map(|object| (dependent, object, NORMAL)));
    }

    fn link_expression(&mut self, dependent: ObjectAddress, table: &RelationEntry, source: &str) {
        let context =
            ExpressionContext { table: Some(table.key.clone()), ..ExpressionContext::default() };
        self.link_names(dependent, self.catalog.compiled.bind_expression_names(source, &context));
    }

    fn add_relation(&mut self, relation: &RelationEntry) {
        let catalog = self.catalog;
        let address = ObjectAddress::new("pg_class", relation.oid);
        if let Some(index) = &relation.index {
            let table = catalog.find_root(relation);
            let mut names: Vec<_> = index.keys.iter().map(|key| key.source.clone()).collect();
            names.extend_from_slice(&index.included);
            // The index of a constraint depends on that constraint instead; see `add_constraint`.
            if !index.is_constraint {
                self.link_columns(address, table, &names, AUTOMATIC);
            }
            if let Some(parent) = catalog.find_parent_index(relation) {
                self.link(address, "pg_class", parent, PARTITION);
            }
            let expressions = index.keys.iter().filter(|key| key.is_expression);
            for source in expressions.map(|key| &key.source).chain(&index.condition) {
                self.link_expression(address, table, source);
            }
            return;
        }
        self.link_schema(address, relation.schema());
        // A partition depends on its partitioned table.
        if let Some(parent) = relation.parent {
            self.link(address, "pg_class", parent, AUTOMATIC);
        }
        // A sequence depends on the column that owns it.
        if let Some((table, column)) =
            catalog.model.sequences().get(&relation.key).and_then(|it| it.owner.as_ref())
            && let Some(table) = catalog.find_relation(table)
            && let Some(sequence) = describe_sequence(catalog, &relation.key)
        {
            let kind = if sequence.is_identity { INTERNAL } else { AUTOMATIC };
            self.link_columns(address, table, std::slice::from_ref(column), kind);
        }
        // PostgreSQL stores a view's query as a rewrite rule, which has the query's dependencies.
        if let Some(view) = catalog.find_view(relation) {
            let rule = ObjectAddress::new("pg_rewrite", relation.rule_oid());
            self.link(rule, "pg_class", relation.oid, INTERNAL);
            self.link_names(rule, catalog.compiled.bind_query_names(&view.query));
        }
        self.add_columns(relation);
        self.add_policies_and_triggers(relation);
    }

    /// Adds the dependencies of each column, and of its default, which is a separate object.
    fn add_columns(&mut self, relation: &RelationEntry) {
        let catalog = self.catalog;
        for column in catalog.list_columns(relation) {
            let address = ObjectAddress::column(relation.oid, column.number);
            self.link_type(address, column.column_type.oid);
            let default = ObjectAddress::new("pg_attrdef", column.default_oid(relation));
            match &column.source {
                ValueSource::Plain | ValueSource::Identity { .. } => continue,
                ValueSource::Generated(source) => self.link_expression(default, relation, source),
                ValueSource::Default(source) => {
                    let declared =
                        catalog.find_table(relation).and_then(|it| it.find_column(&column.name));
                    let result_type = declared.map(|it| render_type(&it.column_type));
                    let context = ExpressionContext { result_type, ..ExpressionContext::default() };
                    self.link_names(
                        default,
                        catalog.compiled.bind_expression_names(source, &context),
                    );
                }
                ValueSource::Sequence(key) => {
                    if let Some(sequence) = catalog.find_relation(key) {
                        self.link(default, "pg_class", sequence.oid, NORMAL);
                    }
                }
            }
            let kind = if column.is_generated() { INTERNAL } else { AUTOMATIC };
            self.edges.insert((default, address, kind));
        }
    }

    fn add_policies_and_triggers(&mut self, relation: &RelationEntry) {
        let catalog = self.catalog;
        for policy in catalog.model.list_policies_on(&relation.key) {
            let oid = catalog.find_part_oid(&relation.key, PartKind::Policy, &policy.name);
            let address = ObjectAddress::new("pg_policy", oid);
            self.link(address, "pg_class", relation.oid, AUTOMATIC);
            for source in policy.using.iter().chain(&policy.check) {
                self.link_expression(address, relation, source);
            }
        }
        for trigger in catalog.list_triggers(relation) {
            let address = ObjectAddress::new("pg_trigger", trigger.oid);
            self.link(address, "pg_class", relation.oid, AUTOMATIC);
            self.link(address, "pg_proc", catalog.find_trigger_function(&trigger.function), NORMAL);
            self.link_columns(address, relation, &trigger.columns, NORMAL);
        }
    }

    fn add_constraint(&mut self, constraint: &ConstraintEntry) {
        let catalog = self.catalog;
        let address = ObjectAddress::new("pg_constraint", constraint.oid);
        // The parent is a domain or a table. A table has a type of the same name too, but the
        // `relation` of that row type is not 0.
        if let Some(domain) =
            catalog.types().find(&constraint.parent.schema, &constraint.parent.name)
            && domain.relation == 0
        {
            self.link(address, "pg_type", domain.oid, AUTOMATIC);
            if let ConstraintKind::Check(check) = &constraint.kind {
                let value_type =
                    catalog.model.domains().get(&domain.key).map(|it| render_type(&it.base));
                let context = ExpressionContext { value_type, ..ExpressionContext::default() };
                let names = catalog.compiled.bind_expression_names(&check.expression, &context);
                self.link_names(address, names);
            }
        }
        let Some(table) = catalog.find_relation(&constraint.parent) else { return };
        self.link_columns(address, table, &catalog.list_constrained(constraint), AUTOMATIC);
        match &constraint.kind {
            ConstraintKind::Key { index_oid, .. } => {
                self.edges.insert((ObjectAddress::new("pg_class", *index_oid), address, INTERNAL));
            }
            ConstraintKind::Foreign(key) => {
                if let Some(target) = catalog.find_relation(&key.table) {
                    self.link_columns(address, target, &key.referred, NORMAL);
                }
                if let Some((index, _)) = catalog.find_referred_index(key) {
                    self.link(address, "pg_class", index, NORMAL);
                }
            }
            ConstraintKind::Check(check) => self.link_expression(address, table, &check.expression),
        }
    }

    fn add_routine(&mut self, routine: &RoutineEntry) {
        let address = ObjectAddress::new("pg_proc", routine.oid);
        let Some(function) = routine.function() else { return };
        let header = self.catalog.read_header(routine);
        self.link_schema(address, &routine.key.schema);
        for oid in header.parameters.iter().map(|it| it.type_oid).chain([header.result]) {
            self.link_type(address, oid);
        }
        if let Some(aggregate) = function.aggregate() {
            let catalog = self.catalog;
            self.link_type(address, header.state_type);
            for support in catalog.list_support_functions(aggregate, header).into_iter().flatten() {
                self.link(address, "pg_proc", support.oid, NORMAL);
            }
        }
        // PostgreSQL tracks defaults and a `RETURN` or `BEGIN ATOMIC` body, but no quoted body.
        if header.standard_body.is_some() || header.parameters.iter().any(|it| it.default.is_some())
        {
            self.link_names(address, self.catalog.compiled.bind_function_names(function));
        }
    }

    fn add_extension_members(&mut self) {
        let catalog = self.catalog;
        let installed = catalog.list_extensions();
        let mut add = |class: &str, oid: Oid, extension: Option<&str>| {
            let Some(name) = extension else { return };
            let owner =
                find_extension_oid(if installed.contains(name) { name } else { CORE_EXTENSION });
            self.link(ObjectAddress::new(class, oid), "pg_extension", owner, EXTENSION);
        };
        for (name, oid) in catalog.schemas() {
            add("pg_namespace", *oid, catalog.find_schema_extension(name));
        }
        for relation in catalog.relations().iter() {
            add("pg_class", relation.oid, catalog.find_relation_extension(relation));
        }
        for routine in catalog.routines().iter() {
            add("pg_proc", routine.oid, catalog.find_routine_extension(routine));
        }
        for class in list_operator_classes(catalog).iter().filter(|it| it.schema() != PG_CATALOG) {
            add("pg_opclass", class.oid(), find_provider(&class.name).or(Some(CORE_EXTENSION)));
        }
    }

    /// The first columns of both relations are the OIDs of the row, its publication and its member.
    fn add_publication_members(&mut self) {
        for (class, member_class) in
            [("pg_publication_rel", "pg_class"), ("pg_publication_namespace", "pg_namespace")]
        {
            let relation = find_declaration(class).expect("a declared relation");
            for row in build_rows(self.catalog, relation, None).rows {
                let read_oid = |position: usize| row.values[position].as_oid().unwrap_or(0);
                let address = ObjectAddress::new(class, read_oid(0));
                self.link(address, "pg_publication", read_oid(1), AUTOMATIC);
                self.link(address, member_class, read_oid(2), AUTOMATIC);
            }
        }
    }

    fn add_domain_default(&mut self, entry: &TypeEntry) {
        let catalog = self.catalog;
        let Some(domain) = catalog.model.domains().get(&entry.key) else { return };
        let Some(source) = &domain.default else { return };
        let result_type = Some(render_type(&domain.base));
        let context = ExpressionContext { result_type, ..ExpressionContext::default() };
        let names = catalog.compiled.bind_expression_names(source, &context);
        self.link_names(ObjectAddress::new("pg_type", entry.oid), names);
    }

    fn add_type(&mut self, entry: &TypeEntry) {
        let catalog = self.catalog;
        let address = ObjectAddress::new("pg_type", entry.oid);
        match catalog.relations().get(entry.relation) {
            // A type from `CREATE TYPE ... AS (...)` owns the relation that lists its fields.
            Some(relation) if relation.kind == RelationKind::CompositeType => {
                self.link(
                    ObjectAddress::new("pg_class", relation.oid),
                    "pg_type",
                    entry.oid,
                    INTERNAL,
                );
                self.link_schema(address, &entry.key.schema);
            }
            // The row type of a table or view.
            Some(relation) => self.link(address, "pg_class", relation.oid, INTERNAL),
            // An array type.
            None if entry.element != 0 => self.link(address, "pg_type", entry.element, INTERNAL),
            None if entry.kind == "b" => {
                // A base type outside `pg_catalog` belongs to the extension of the same name.
                self.link(address, "pg_extension", find_extension_oid(&entry.key.name), EXTENSION)
            }
            // An enum or a domain. Only a domain has a base type.
            None => {
                self.link_schema(address, &entry.key.schema);
                let base = catalog.resolve_domain(TypeUse { oid: entry.oid, modifier: -1 });
                if base.oid != entry.oid {
                    self.link_type(address, base.oid);
                    self.add_domain_default(entry);
                }
            }
        }
    }
}
