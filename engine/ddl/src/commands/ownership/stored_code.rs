//! Checks the views, policies and expressions that a login role stores.
//!
//! These become part of the statements of other roles, including `postgres`. So they can name only
//! what the role can use itself, and call nothing that acts with its caller's rights. Function
//! bodies need no such check, because the interpreter limits them while they run.

use std::collections::BTreeSet;

use aerodb_sql::{
    BACKEND_ROLE, CodeFeature, FullName, QualifiedName, SqlFunction, SqlResult, SqlStatement,
};

use super::changes::LoginChange;
use super::deny;
use crate::commands::dependencies::{Definition, DefinitionKind};
use crate::model::grants::{GrantObject, GrantSet};
use crate::model::materialized_views::GUARD_FUNCTION;
use crate::model::names::{EXTENSIONS_SCHEMA, is_app_schema};
use crate::model::{DefinitionModel, describe_key};
use crate::syntax::cursor::advise;
use crate::syntax::triggers::TriggerParts;
use crate::system_catalog::uses_catalog;

/// The schemas of the built-in functions that stored code can call.
const OPEN_SCHEMAS: [&str; 4] = ["auth", EXTENSIONS_SCHEMA, "pg_catalog", "public"];
/// The built-in functions that act on the session or on sequences, which stored code must not call.
/// Those named `pg_*` are refused too.
const SESSION_FUNCTIONS: [&str; 6] =
    ["currval", "lastval", "nextval", "read_sequence", "set_config", "setval"];
/// The built-in trigger functions that a login role can use, because they change only the row for
/// which they fire.
const ROW_TRIGGERS: [&str; 3] =
    ["moddatetime", "tsvector_update_trigger", "tsvector_update_trigger_column"];

/// Fails if `key` is a relation that `grantees` cannot read as a whole.
pub(super) fn require_select(
    model: &DefinitionModel,
    grantees: &BTreeSet<&str>,
    key: &FullName,
) -> SqlResult<()> {
    let table = key.clone();
    if grantees.contains(aerodb_sql::READ_ALL_ROLE) && model.is_open_to_readers(&table) {
        return Ok(());
    }
    let grants = if let Some(table) = model.tables().get(&table) {
        table.grants.clone()
    } else if let Some(view) = model.views().get(key) {
        view.grants.clone()
    } else if model.has_relation(key) || !is_app_schema(&key.schema) {
        GrantSet::EMPTY
    } else {
        return Ok(());
    };
    if grantees.iter().any(|role| model.grants.has_usage(&key.schema, role))
        && grantees
            .iter()
            .chain(&[BACKEND_ROLE])
            .any(|role| grants.has(GrantObject::Itself, role, "select"))
    {
        return Ok(());
    }
    Err(deny(&format!("for relation {}", describe_key(key))))
}

impl LoginChange<'_> {
    /// Checks each definition that the statement has added or changed, except for functions.
    pub(super) fn authorize_stored_code(&self) -> SqlResult<()> {
        let list = |model: &DefinitionModel| {
            BTreeSet::from_iter(model.list_definitions(|kind, _| kind != DefinitionKind::Function))
        };
        for definition in list(self.after).difference(&list(self.before)) {
            if definition.kind == DefinitionKind::Trigger {
                self.authorize_trigger(&definition.source)?;
            } else {
                self.authorize_definition(definition)?;
            }
        }
        Ok(())
    }

    /// Checks one view, policy or expression. The role must be able to read its relations, use its
    /// types, and store its function calls.
    fn authorize_definition(&self, definition: &Definition) -> SqlResult<()> {
        let facts = definition.collect_facts();
        let is_query = matches!(definition.kind, DefinitionKind::View | DefinitionKind::Policy);
        // Refuse what the checks below cannot cover: SQL that does not parse, uses of the system
        // catalog, and relations in anything but a view or a policy.
        let is_unchecked = facts.has(CodeFeature::InvalidSyntax)
            || uses_catalog(&facts)
            || (!is_query && facts.relations().next().is_some());
        if is_unchecked {
            return Err(deny(&format!("to store {} as a login role", definition.describe())));
        }
        for QualifiedName { schema, name } in facts.relations() {
            let is_extension = self.after.has_relation(&FullName::new(EXTENSIONS_SCHEMA, name));
            let implied = if is_extension { EXTENSIONS_SCHEMA } else { "public" };
            let key = FullName::new(schema.as_deref().unwrap_or(implied), name);
            require_select(self.after, self.grantees, &key)?;
        }
        self.require_types(&facts)?;
        // A default may call `nextval`, because the interpreter checks the privilege on the
        // sequence when the default is evaluated.
        let is_default = definition.kind == DefinitionKind::Default;
        facts.calls.iter().try_for_each(|call| self.authorize_call(call, is_default))
    }

    /// Fails unless the role can execute every overload of `call`, and none would act with the
    /// rights of whoever runs the stored code. `can_advance` allows `nextval`.
    pub(super) fn authorize_call(&self, call: &QualifiedName, can_advance: bool) -> SqlResult<()> {
        let schema = call.schema.as_deref().unwrap_or("public");
        let name = call.name.as_str();
        let overloads = self.catalog.list_overloads(schema, name);
        overloads.iter().try_for_each(|function| self.require_execute(function))?;
        let has_caller_rights = if OPEN_SCHEMAS.contains(&schema) {
            let is_session_function = SESSION_FUNCTIONS.contains(&name)
                || (name.starts_with("pg_") && name != "pg_typeof");
            is_session_function && !(can_advance && name == "nextval")
        } else {
            // Without a user-defined overload, it can be a built-in such as `net.http_post`.
            overloads.is_empty()
        };
        if has_caller_rights
            || overloads.iter().any(|it| !it.is_definer() && !self.is_held(it.owner()))
        {
            let error = deny(&format!("to store a call of {name} as a login role"));
            return Err(advise(error, "Call it in a function that the role owns."));
        }
        Ok(())
    }

    /// Fails unless the role owns `function` or has `EXECUTE` on it. In one of the app's schemas,
    /// it also needs `USAGE` on that schema.
    fn require_execute(&self, function: &SqlFunction) -> SqlResult<()> {
        let (schema, name) = function.name();
        if is_app_schema(schema) {
            self.require_schema(schema, "usage")?;
        }
        let mut grantees = function.grantees().iter();
        if self.is_held(function.owner())
            || grantees.any(|it| it == BACKEND_ROLE || self.grantees.contains(it.as_str()))
        {
            return Ok(());
        }
        Err(deny(&format!("for function {name}")))
    }

    /// Fails unless the role may use the function of the trigger that `source` creates.
    fn authorize_trigger(&self, source: &str) -> SqlResult<()> {
        let Some(function) = SqlStatement::parse(source)?.trigger_function() else {
            return Err(deny("to create this trigger"));
        };
        let overloads = self.catalog.list_overloads(&function.schema, &function.name);
        overloads.iter().try_for_each(|overload| self.require_execute(overload))?;
        // Accept the trigger that guards a materialized view against writes only if its table is
        // new. Only `CREATE MATERIALIZED VIEW` creates both in one statement.
        let is_guard = format!("{}.{}", function.schema, function.name) == GUARD_FUNCTION
            && !self.before.has_relation(&TriggerParts::read(source)?.table);
        let is_defined = overloads.iter().any(|overload| overload.is_trigger());
        if is_guard || is_defined || ROW_TRIGGERS.contains(&function.name.as_str()) {
            return Ok(());
        }
        Err(deny(&format!("for function {}", function.name)))
    }
}
