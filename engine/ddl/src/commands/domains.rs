//! `ALTER DOMAIN`. The record of a table repeats the constraints of its columns' domains, so
//! existing rows are validated as for a constraint of the table.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{FullName, SqlError, SqlResult};

use super::constraints::CONSTRAINTS_MAX;
use super::reader::DefinitionReader;
use super::tables::{read_default_expression, read_row_expression};
use super::types::report_missing_type;
use crate::model::{
    AnnotationKind, ModelCheck, ModelDomain, ObjectName, ObjectPart, PartKind, choose_name,
    describe_key,
};
use crate::syntax::cursor::{StatementCursor, exceed};

impl ModelDomain {
    /// Reads what follows `CHECK` in the domain `key`.
    pub(crate) fn add_check(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
        name: Option<String>,
    ) -> SqlResult<()> {
        if self.checks.len() >= CONSTRAINTS_MAX {
            return Err(exceed("constraints_max", CONSTRAINTS_MAX));
        }
        let is_taken = |name: &str| self.checks.iter().any(|check| check.name == name);
        let name = name.unwrap_or_else(|| choose_name(&key.name, "", "check", is_taken));
        let expression = read_row_expression(cursor)?;
        self.checks.push(ModelCheck { name, expression, is_unvalidated: false });
        Ok(())
    }

    fn find_check(&self, key: &FullName, name: &str) -> SqlResult<usize> {
        self.checks.iter().position(|check| check.name == name).ok_or_else(|| {
            let message =
                format!("constraint \"{name}\" of domain \"{}\" does not exist", key.name);
            SqlError::new(sqlstate::UNDEFINED_OBJECT, message)
        })
    }

    fn read_unused_name(
        &self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
    ) -> SqlResult<String> {
        let name = cursor.read_name()?;
        if self.checks.iter().any(|check| check.name == name) {
            let message =
                format!("constraint \"{name}\" for domain \"{}\" already exists", key.name);
            return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message));
        }
        Ok(name)
    }
}

impl DefinitionReader {
    pub(super) fn alter_domain(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let key = cursor.read_key()?;
        if !self.model.has_type(&key) {
            return Err(report_missing_type(&key));
        }
        let Some(mut domain) = self.model.domains().get(&key).cloned() else {
            let message = format!("{} is not a domain", describe_key(&key));
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message));
        };
        if cursor.eat("set default") {
            domain.default = Some(read_default_expression(cursor)?);
        } else if cursor.eat("drop default") {
            domain.default = None;
        } else if cursor.eat_any(&["set not null", "add not null"]).is_some() {
            domain.is_not_null = true;
        } else if cursor.eat("drop not null") {
            domain.is_not_null = false;
        } else if cursor.eat("add") {
            let is_named = cursor.eat("constraint");
            let name = if is_named { Some(domain.read_unused_name(cursor, &key)?) } else { None };
            if cursor.is_at("not null") {
                return Err(cursor.refuse_next("Use SET NOT NULL."));
            }
            cursor.expect("check")?;
            domain.add_check(cursor, &key, name)?;
            // `NOT VALID` is only recorded. Existing rows are checked anyway.
            if cursor.eat("not valid")
                && let Some(added) = domain.checks.last()
            {
                let object = ObjectName::Type(key.clone());
                let part = ObjectPart::new(PartKind::Constraint, &added.name);
                self.annotate_object(&object, part, AnnotationKind::NotValid, Some(Vec::new()));
            }
        } else if cursor.eat("drop constraint") {
            let is_optional = cursor.eat("if exists");
            let name = cursor.read_name()?;
            cursor.read_cascade();
            let position = match domain.find_check(&key, &name) {
                Ok(position) => position,
                Err(error) => return self.fail_unless(is_optional, error),
            };
            domain.checks.remove(position);
        } else if cursor.eat("rename constraint") {
            let position = domain.find_check(&key, &cursor.read_name()?)?;
            cursor.expect("to")?;
            let name = domain.read_unused_name(cursor, &key)?;
            let object = ObjectName::Type(key.clone());
            self.model.objects.rename_part(
                &object,
                PartKind::Constraint,
                &domain.checks[position].name,
                &name,
            );
            domain.checks[position].name = name;
        } else if cursor.eat("validate constraint") {
            let name = cursor.read_name()?;
            domain.find_check(&key, &name)?;
            let object = ObjectName::Type(key.clone());
            let part = ObjectPart::new(PartKind::Constraint, &name);
            self.annotate_object(&object, part, AnnotationKind::NotValid, None);
        } else {
            return self.change_type(cursor, &key);
        }
        self.model.objects.domains_mut().insert(key, domain);

        // Recompile the catalog and validate all tables again, because any of them may use the
        // domain.
        self.is_stale = true;
        self.revalidates_all = true;
        Ok(())
    }
}
