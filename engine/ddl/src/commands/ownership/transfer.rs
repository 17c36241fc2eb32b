//! Changes the owner of an object, for `OWNER TO` and `AUTHORIZATION`. As in PostgreSQL, the
//! privileges of an owner are ordinary grants, which move with the ownership.

use aerodb_sql::{MATERIALIZED_SCHEMA, SqlResult};

use super::deny;
use crate::commands::reader::{DefinitionReader, read_owner, read_owner_role};
use crate::model::grants::{GrantObject, GrantSet, Privilege, SEQUENCE_PRIVILEGES, is_inert};
use crate::model::names::is_app_schema;
use crate::model::table_parts::ROW_OPERATIONS;
use crate::model::{AnnotationKind, ObjectName, ObjectPart};
use crate::syntax::cursor::StatementCursor;

impl DefinitionReader {
    /// Parses the name of the new owner. Returns `None` for `postgres` and its equivalents.
    pub(in crate::commands) fn read_new_owner(
        &self,
        cursor: &mut StatementCursor<'_>,
    ) -> SqlResult<Option<String>> {
        let mut ahead = *cursor;
        let name = self.author.read_role(&mut ahead)?;
        if self.stores_owners() && self.model.roles.contains(&name) {
            *cursor = ahead;
            return Ok(Some(name));
        }
        if self.author.login().is_some() {
            return Err(deny(&format!("to give objects to {name}")));
        }
        read_owner_role(cursor).map(|()| None)
    }

    /// Parses `OWNER TO` and applies it to `object`. Any other action is refused.
    pub(in crate::commands) fn change_owner(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        object: &ObjectName,
    ) -> SqlResult<()> {
        let model = &self.model;
        let is_of_app = match object {
            ObjectName::Schema(name) => is_app_schema(name),
            ObjectName::Relation(key) => !model.is_native(key) && !model.is_service_relation(key),
            _ => true,
        };
        // Objects that the app's SQL has not defined cannot change owners. `read_owner` accepts
        // only `OWNER TO postgres` or an equivalent, which changes nothing.
        if !is_of_app || !cursor.eat("owner to") {
            return read_owner(cursor);
        }
        let owner = self.read_new_owner(cursor)?;
        // Indexes, partitions and the sequences of columns have the owner of their table, so the
        // statement has no effect on them.
        let is_independent = match object {
            ObjectName::Relation(key) => {
                model.tables().contains_key(key)
                    || model.views().contains_key(key)
                    || model.sequences().get(key).is_some_and(|it| it.owner.is_none())
            }
            _ => model.has_object(object, None),
        };
        if is_independent {
            self.set_owner(object, owner.as_deref());
        }
        Ok(())
    }

    /// Gives a schema, relation or type to `owner`, or to `postgres` if that is `None`.
    pub(in crate::commands) fn set_owner(&mut self, object: &ObjectName, owner: Option<&str>) {
        let former = self.model.find_owner(object).map(str::to_owned);
        if former.as_deref() == owner {
            return;
        }
        self.annotate_object(
            object,
            ObjectPart::WHOLE,
            AnnotationKind::Owner,
            owner.map(|name| vec![name.to_owned()]),
        );
        self.is_stale = true;
        // Moves `privileges` on `target` from the former owner to the new one. The former owner
        // also loses its inert privileges, such as `TRUNCATE` (see `model::grants`).
        let transfer = |grants: &mut GrantSet, target: GrantObject, privileges: &[Privilege]| {
            grants.remove_if(|it| {
                it.object == target && is_inert(it.privilege) && former.as_ref() == Some(&it.role)
            });
            for &privilege in privileges {
                grants.change(target.clone(), former.as_deref().map(|it| (it, privilege)), false);
                grants.grant(target.clone(), owner.map(|it| (it, privilege)));
            }
        };
        if let ObjectName::Schema(name) = object {
            transfer(&mut self.model.grants, GrantObject::schema(name), &["create", "usage"]);
        }
        let ObjectName::Relation(key) = object else { return };
        self.collect_routines();
        let model = &mut self.model;
        if let Some(table) = model.objects.tables_mut().get_mut(key) {
            transfer(&mut table.grants, GrantObject::Itself, &ROW_OPERATIONS);
        }
        if let Some(view) = model.objects.views_mut().get_mut(key) {
            transfer(&mut view.grants, GrantObject::Itself, &ROW_OPERATIONS);
        }
        for related in model.list_table_objects(key) {
            if let ObjectName::Relation(name) = &related
                && let Some(sequence) = model.objects.sequences_mut().get_mut(name)
            {
                transfer(&mut sequence.grants, GrantObject::Itself, &SEQUENCE_PRIVILEGES);
            }
        }
        // The owner of a materialized view also owns the hidden view that has its query.
        if let Some(query) = model.find_query_view(key) {
            model
                .grants
                .grant(GrantObject::schema(MATERIALIZED_SCHEMA), owner.map(|it| (it, "usage")));
            self.set_owner(&ObjectName::Relation(query), owner);
        }
    }
}
