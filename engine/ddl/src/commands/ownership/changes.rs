//! Checks that a login role's statement has changed only what the role owns or may create. It
//! compares the models before and after the statement, as the parent module describes.

use std::collections::BTreeSet;

use aerodb_engine::sql::StoredTrigger;
use aerodb_sql::{CodeFacts, FullName, MATERIALIZED_SCHEMA, SqlCatalog, SqlResult};

use super::{deny, report_not_owner};
use crate::model::extensions::QUEUE_EXTENSION;
use crate::model::grants::{GrantObject, Privilege};
use crate::model::names::is_app_schema;
use crate::model::roles::is_built_in;
use crate::model::{
    AnnotationKind, DefinitionModel, ModelFunction, ModelTable, ObjectIdentity, ObjectName,
    ObjectPart, describe_key, imply_collection,
};
use crate::rendering::RoutineHead;
use crate::syntax::triggers::TriggerParts;

/// The extensions that a login role can create, because they only add types and pure functions.
const TRUSTED_EXTENSIONS: [&str; 13] = [
    "btree_gin",
    "btree_gist",
    "citext",
    "fuzzystrmatch",
    "hstore",
    "ltree",
    "moddatetime",
    "pg_trgm",
    "pgcrypto",
    "plpgsql",
    "unaccent",
    "uuid-ossp",
    "vector",
];

/// The models before and after one statement of the role `login`. The objects that the statement
/// has created have no owner yet.
pub(super) struct LoginChange<'c> {
    pub(super) login: &'c str,
    /// `login`, `public`, and the roles from which `login` inherits privileges and ownership.
    pub(super) grantees: &'c BTreeSet<&'c str>,
    pub(super) before: &'c DefinitionModel,
    pub(super) after: &'c DefinitionModel,
    /// The compiled form of `after`.
    pub(super) catalog: &'c SqlCatalog,
}

fn describe_object(object: &ObjectName) -> String {
    match object {
        ObjectName::Schema(name) => format!("schema {name}"),
        ObjectName::Relation(key) => format!("relation {}", describe_key(key)),
        ObjectName::Type(key) => format!("type {}", describe_key(key)),
        ObjectName::Function { key, .. } => format!("function {}", describe_key(key)),
        _ => "this object".to_owned(),
    }
}

fn list_triggers(model: &DefinitionModel) -> BTreeSet<&StoredTrigger> {
    model.triggers.values().flatten().chain(&model.service_triggers).collect()
}

/// The functions of `model` that `other` lacks, or that have a different owner or grants there.
fn list_unmatched_functions<'m>(
    model: &'m DefinitionModel,
    other: &DefinitionModel,
) -> Vec<&'m ModelFunction> {
    model.functions.iter().filter(|function| !other.functions.contains(function)).collect()
}

/// Whether `other` has all comments and annotations of `identity`.
fn has_descriptions_of(identity: &ObjectIdentity, other: &ObjectIdentity) -> bool {
    identity.parts.iter().all(|(part, own)| match other.parts.get(part) {
        Some(known) => own.comment == known.comment && own.annotations == known.annotations,
        None => own.comment.is_empty() && own.annotations.is_empty(),
    })
}

pub(super) fn list_named_types(facts: &CodeFacts) -> impl Iterator<Item = FullName> {
    facts.types.iter().map(|it| FullName::new(it.schema.as_deref().unwrap_or("public"), &it.name))
}

/// Fails unless one of `grantees` owns the type `key` or has `USAGE` on it. This is required
/// because an object that depends on a type keeps the type's owner from changing it.
pub(super) fn require_type_usage(
    model: &DefinitionModel,
    grantees: &BTreeSet<&str>,
    key: &FullName,
) -> SqlResult<()> {
    let Some(object) = model.find_type_object(key) else { return Ok(()) };
    if model.find_owner(&object).is_some_and(|owner| grantees.contains(owner))
        || grantees.iter().any(|it| model.has_type_usage(it, &object))
    {
        return Ok(());
    }
    Err(deny(&format!("for type {}", describe_key(key))))
}

impl LoginChange<'_> {
    /// Fails if the statement has changed anything that the role may not change. Otherwise returns
    /// the new schemas, relations and types, which the caller must give to the role.
    pub(super) fn authorize(&self) -> SqlResult<Vec<ObjectName>> {
        let Self { before, after, .. } = *self;
        self.authorize_shared_state()?;
        self.authorize_functions()?;
        self.authorize_descriptions()?;
        // A collation has no owner. Its columns keep other roles from dropping it.
        for key in before.collations().list_changed(after.collations()) {
            self.require_schema(&key.schema, "create")?;
        }
        for trigger in list_triggers(before).symmetric_difference(&list_triggers(after)) {
            self.require_owned_relation(&TriggerParts::read(&trigger.source)?.table)?;
        }
        let mut created = Vec::new();
        for object in self.list_changed_objects() {
            self.require_owned(&object)?;
            // The sequence of a column has the owner of its table, and needs none of its own.
            let mut is_independent = true;
            if let ObjectName::Relation(key) = &object {
                if let Some(table) = after.tables().get(key) {
                    self.authorize_table(key, table)?;
                }
                if let Some((table, _)) =
                    after.sequences().get(key).and_then(|it| it.owner.as_ref())
                {
                    self.require_owned_relation(table)?;
                    is_independent = false;
                }
            }
            if let ObjectName::Type(key) = &object {
                let base = after.domains().get(key).map(|domain| &domain.base);
                let fields = after.composite_types().get(key).into_iter().flatten();
                let used = fields.map(|(_, field_type)| field_type).chain(base);
                used.filter_map(|it| it.named()).try_for_each(|it| self.require_type(it))?;
            }
            // A new object must be one that the role may create. The role becomes its owner, unless
            // it follows its table or the statement has already given it an owner.
            if !before.has_object(&object, None)
                && self.authorize_creation(&object)?
                && is_independent
                && after.find_owner(&object).is_none()
            {
                created.push(object);
            }
        }
        Ok(created)
    }

    /// The schemas, relations and types that the statement has created, changed or dropped.
    fn list_changed_objects(&self) -> Vec<ObjectName> {
        let Self { before, after, .. } = *self;
        let mut relations = before.tables().list_changed(after.tables());
        relations.extend(before.views().list_changed(after.views()));
        relations.extend(before.sequences().list_changed(after.sequences()));
        let mut types = before.enums().list_changed(after.enums());
        types.extend(before.domains().list_changed(after.domains()));
        types.extend(before.composite_types().list_changed(after.composite_types()));
        let schemas = before.schemas.symmetric_difference(&after.schemas);
        let mut objects: Vec<_> = schemas.cloned().map(ObjectName::Schema).collect();
        objects.extend(relations.into_iter().cloned().map(ObjectName::Relation));
        objects.extend(types.into_iter().cloned().map(ObjectName::Type));
        objects
    }

    /// Whether `owner` is the login role or a role that it inherits from. `None` is `postgres`.
    pub(super) fn is_held(&self, owner: Option<&str>) -> bool {
        owner.is_some_and(|owner| self.grantees.contains(owner))
    }

    /// Fails unless the role owns `object` before the statement, if it existed then, and after the
    /// statement, if it exists then. A new object that has no owner yet is accepted.
    fn require_owned(&self, object: &ObjectName) -> SqlResult<()> {
        let find_owner = |model: &'_ DefinitionModel| {
            let parent = if let ObjectName::Relation(key) = object {
                model.find_shared_table(key)
            } else {
                None
            };
            let parent = parent.map(|(key, _)| ObjectName::Relation(key.clone()));
            model.find_owner(parent.as_ref().unwrap_or(object)).map(str::to_owned)
        };
        let former = find_owner(self.before);
        let current = find_owner(self.after);
        let is_owned = if self.before.has_object(object, None) {
            self.is_held(former.as_deref())
                && (!self.after.has_object(object, None) || self.is_held(current.as_deref()))
        } else {
            current.is_none() || self.is_held(current.as_deref())
        };
        if is_owned { Ok(()) } else { Err(report_not_owner(&describe_object(object))) }
    }

    fn require_owned_relation(&self, key: &FullName) -> SqlResult<()> {
        self.require_owned(&ObjectName::Relation(key.clone()))
    }

    pub(super) fn require_schema(&self, schema: &str, privilege: Privilege) -> SqlResult<()> {
        let grants = &self.before.grants;
        if self.grantees.iter().any(|it| grants.has(GrantObject::schema(schema), it, privilege)) {
            return Ok(());
        }
        Err(deny(&format!("for schema {schema}")))
    }

    fn require_type(&self, key: &FullName) -> SqlResult<()> {
        require_type_usage(self.before, self.grantees, key)
    }

    /// Requires `USAGE` on each type that the SQL described by `facts` names.
    pub(super) fn require_types(&self, facts: &CodeFacts) -> SqlResult<()> {
        list_named_types(facts).try_for_each(|key| self.require_type(&key))
    }

    /// Fails unless the role may create `object`. Returns whether the role becomes its owner. That
    /// is false for the hidden view and schema in which a materialized view stores its query.
    fn authorize_creation(&self, object: &ObjectName) -> SqlResult<bool> {
        let Self { before, after, .. } = *self;
        let different = after.tables().list_differences(before.tables(), |_, _| true).into_iter();
        let new_tables = different.filter(|key| !before.tables().contains_key(key));
        let mut queries = new_tables.filter_map(|key| after.find_query_view(key));
        match object {
            ObjectName::Schema(name) if name == MATERIALIZED_SCHEMA && queries.next().is_some() => {
                Ok(false)
            }
            ObjectName::Relation(key) if queries.any(|query| query == *key) => Ok(false),
            ObjectName::Relation(key) | ObjectName::Type(key) => {
                self.require_schema(&key.schema, "create").map(|()| true)
            }
            ObjectName::Schema(name) => {
                // Refuse the names of built-in and exposed schemas, and those of other roles. The
                // API, or the search path of that role, would otherwise find the objects in it.
                let is_reserved = !is_app_schema(name)
                    || before.is_exposed(name)
                    || name == QUEUE_EXTENSION
                    || name.starts_with("aerodb_")
                    || (name != self.login && (is_built_in(name) || before.roles.contains(name)));
                if is_reserved
                    || !self.grantees.iter().any(|it| before.has_database_privilege(it, "create"))
                {
                    return Err(deny(&format!("to create schema {name}")));
                }
                Ok(true)
            }
            _ => Err(deny("to create this object")),
        }
    }

    /// Checks the name of a new collection, and the references to other objects that the statement
    /// has added to `table`: foreign keys, sequences, column types and the schemas of partitions.
    fn authorize_table(&self, key: &FullName, table: &ModelTable) -> SqlResult<()> {
        let former = self.before.tables().get(key).cloned().unwrap_or_default();
        // The HTTP API serves each table under the name of its collection, and the names without
        // the prefix of a schema are those of `public`.
        if table.collection != former.collection
            && let Some(collection) = &table.collection
            && !collection.starts_with(&imply_collection(&FullName::new(&key.schema, "")))
        {
            self.require_schema("public", "create")?;
        }
        // The role must own the target of a new foreign key, because the key reveals which rows
        // exist there and blocks their deletion.
        for foreign_key in &table.foreign_keys {
            let is_known = former
                .foreign_keys
                .iter()
                .any(|it| it.table == foreign_key.table && it.referred == foreign_key.referred);
            if !is_known {
                self.require_owned_relation(&foreign_key.table)?;
            }
        }
        for column in table.columns.iter().filter(|column| !former.columns.contains(column)) {
            if let Some(sequence) = column.source.sequence() {
                self.require_owned_relation(sequence)?;
            }
            if let Some(named) = column.column_type.named() {
                self.require_schema(&named.schema, "usage")?;
                self.require_type(named)?;
            }
        }
        if table.partition_of != former.partition_of {
            for link in table.partition_of.iter().chain(&former.partition_of) {
                self.require_owned_relation(&link.parent)?;
            }
        }
        Ok(())
    }

    /// Checks the functions that the statement has dropped, changed or created.
    fn authorize_functions(&self) -> SqlResult<()> {
        let deny_function =
            |key: &FullName| report_not_owner(&format!("function {}", describe_key(key)));
        let mut replaced = BTreeSet::new();
        for function in list_unmatched_functions(self.before, self.after) {
            let key = RoutineHead::read(&function.source)?.key;
            if !self.is_held(function.owner.as_deref()) {
                return Err(deny_function(&key));
            }
            replaced.insert(key);
        }
        for function in list_unmatched_functions(self.after, self.before) {
            let RoutineHead { keyword, key, .. } = RoutineHead::read(&function.source)?;
            // A function may lack an owner only if it is new, which is certain only if the
            // statement has not changed or dropped any function. Any other must belong to the role.
            let is_new = replaced.is_empty() && function.owner.is_none();
            if !is_new && !self.is_held(function.owner.as_deref()) {
                return Err(deny_function(&key));
            }
            if !replaced.contains(&key) {
                self.require_schema(&key.schema, "create")?;
            }
            let facts = CodeFacts::of_script(&function.source);
            self.require_types(&facts)?;
            // The source is unchanged, so skip the remaining checks. An owner can change the
            // privileges on a routine even if it could no longer define that routine.
            if self.before.functions.iter().any(|known| known.source == function.source) {
                continue;
            }
            // Check the support functions of an aggregate now. Like the calls in a view, they are
            // later resolved without further checks.
            if keyword == "aggregate" {
                let can_advance = false;
                facts.calls.iter().try_for_each(|call| self.authorize_call(call, can_advance))?;
            } else {
                self.require_language(&function.source)?;
            }
        }
        Ok(())
    }

    /// Requires `USAGE` on the language of the function that `source` defines.
    fn require_language(&self, source: &str) -> SqlResult<()> {
        for function in self.catalog.functions().filter(|it| it.source() == source) {
            let users = self.before.grants.list_language_users(function.language());
            if !users.into_iter().any(|role| self.grantees.contains(role)) {
                return Err(deny(&format!("for language {}", function.language())));
            }
        }
        Ok(())
    }

    /// Checks that the role owns each object whose comments or annotations have changed. Owners and
    /// the privileges on the database are stored as annotations too.
    fn authorize_descriptions(&self) -> SqlResult<()> {
        let blank = ObjectIdentity::default();
        for object in self.after.objects.list_differences(&self.before.objects) {
            let Some(current) = self.after.objects.get(object) else { continue };
            let former = self.before.objects.get(object).unwrap_or(&blank);
            if has_descriptions_of(current, former) && has_descriptions_of(former, current) {
                continue;
            }
            match object {
                ObjectName::Schema(_) | ObjectName::Relation(_) | ObjectName::Type(_) => {
                    self.require_owned(object)?;
                }
                // The role may describe an extension that this statement has created.
                ObjectName::Extension(name)
                    if !self.before.has_object(object, None)
                        && self.after.extensions.contains(name) => {}
                _ if object
                    .find_function(self.catalog)
                    .is_some_and(|it| self.is_held(it.owner())) => {}
                _ => return Err(report_not_owner(&describe_object(object))),
            }
        }
        // The privileges on the database are an annotation of the schema `public`. The role must
        // not change them, even if it owns that schema.
        let [former, current] = [self.before, self.after].map(|model| {
            model.objects.find_annotation(
                &ObjectName::of_database(),
                &ObjectPart::WHOLE,
                AnnotationKind::DatabasePrivileges,
            )
        });
        if former == current { Ok(()) } else { Err(report_not_owner("database postgres")) }
    }

    /// Checks the parts of the model that belong to no single object, such as roles, settings and
    /// extensions. It builds the model that would result from only the permitted changes, and
    /// requires the actual model to equal it.
    fn authorize_shared_state(&self) -> SqlResult<()> {
        let Self { login, before, after, .. } = *self;
        // Start from `before`, and copy in the parts that other methods check. The code below adds
        // the changes that the role may make.
        let mut allowed = DefinitionModel {
            schemas: after.schemas.clone(),
            functions: after.functions.clone(),
            triggers: after.triggers.clone(),
            service_triggers: after.service_triggers.clone(),
            objects: after.objects.clone(),
            ..before.clone()
        };
        let trusted =
            after.extensions.iter().filter(|it| TRUSTED_EXTENSIONS.contains(&it.as_str()));
        allowed.extensions.extend(trusted.cloned());
        // Dropping a schema also removes the privileges on it.
        for schema in before.schemas.difference(&after.schemas) {
            allowed.grants.forget_schema(schema);
            allowed.roles.edit_all(|role| role.grants.forget_schema(schema));
        }
        // The role may change the grants on the schemas that it owns.
        for schema in after.schemas.iter().map(String::as_str).chain(["public"]) {
            if self.require_owned(&ObjectName::Schema(schema.to_owned())).is_ok() {
                let object = GrantObject::schema(schema);
                allowed.grants.remove_if(|grant| grant.object == object);
                allowed.grants.grant(object.clone(), after.grants.list(object));
            }
        }
        // It may change its own password and default privileges.
        allowed.roles.edit(login, |role| {
            role.password.clone_from(&after.roles.get(login).password);
            role.grants.clone_from(&after.roles.get(login).grants);
        });
        // It may also change its own settings, so remove those from both sides of the comparison.
        let mut wanted = after.clone();
        for model in [&mut allowed, &mut wanted] {
            model.parameter_defaults.retain(|default| default.role.as_deref() != Some(login));
            model.statement_timeouts_ms.remove(login);
        }
        if allowed == wanted {
            Ok(())
        } else {
            Err(deny(&format!("to change what role {login} does not own")))
        }
    }
}
