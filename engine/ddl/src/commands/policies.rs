//! `CREATE`, `ALTER` and `DROP POLICY`.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{ErrorKind, FullName, SqlError, SqlResult, SqlStatement};

use super::grants::read_roles;
use super::ownership::DefinitionAuthor;
use super::reader::DefinitionReader;
use crate::model::extensions::QUEUE_EXTENSION;
use crate::model::names::is_app_schema;
use crate::model::table_parts::PolicyStatement;
use crate::model::{ObjectName, PartKind, describe_key, format_origin, is_key};
use crate::syntax::cursor::{StatementCursor, exceed};

/// The maximum number of SQL policies on one table. Their translations have a separate limit.
const TABLE_POLICIES_MAX: usize = 256;

impl DefinitionReader {
    fn edit_policies(&mut self, key: &FullName) -> SqlResult<&mut Vec<PolicyStatement>> {
        if is_key(key, "storage", "objects") {
            return Ok(&mut self.model.file_policies);
        }
        // Earlier releases had no queue tables, but stored policies for them, which must still
        // load.
        let is_orphan = self.is_loading() && key.schema == QUEUE_EXTENSION && !self.has_table(key);
        if self.model.is_service_relation(key) || is_orphan {
            return Ok(self.model.service_policies.entry(key.clone()).or_default());
        }
        let exists = self.model.has_relation(key) || self.model.composite_types().contains_key(key);
        if exists && !self.has_table(key) {
            let message = format!("\"{}\" is not a table", key.name);
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message));
        }
        let alternative = "Use `aerodb policy`, or /admin/collections/NAME/policies.";
        Ok(&mut self.edit_table(key, alternative)?.policies)
    }

    pub(super) fn create_policy(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let (name, key) = read_policy_name(cursor)?;
        let mut policy = read_new_policy(cursor, name, &self.author)?;
        self.require_roles(&policy.roles)?;
        policy.place = format_origin(self.origin);
        let is_for_select = policy.operation == "select";
        let policies = self.edit_policies(&key)?;
        require_free_name(policies, &policy.name, &key)?;
        if policies.len() >= TABLE_POLICIES_MAX {
            return Err(exceed("table_policies_max", TABLE_POLICIES_MAX));
        }
        policies.push(policy);
        let is_for_channels = is_key(&key, "realtime", "messages");
        let lists_buckets = is_key(&key, "storage", "buckets") && is_for_select;
        let is_applied = is_for_channels || lists_buckets;
        if self.model.service_policies.contains_key(&key) && !is_applied {
            let alternative = if is_key(&key, "storage", "buckets") {
                "only reads apply"
            } else {
                "only operators and the service key can use that table"
            };
            let message = format!("policies on {} open nothing: {alternative}", describe_key(&key));
            self.notify("warning", message);
        }
        Ok(())
    }

    pub(super) fn alter_policy(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let (name, key) = read_policy_name(cursor)?;
        let mut ahead = *cursor;
        if ahead.eat("to") {
            self.require_roles(&read_roles(&mut ahead, &self.author)?)?;
        }
        let place = format_origin(self.origin);
        let author = self.author.clone();
        let policies = self.edit_policies(&key)?;
        let at = policies.iter().position(|policy| policy.name == name);
        let at = at.ok_or_else(|| report_missing_policy(&name, &key))?;
        policies[at].place = place;
        if !cursor.eat("rename to") {
            return read_policy_clauses(cursor, &mut policies[at], &author);
        }
        let name = cursor.read_label()?;
        require_free_name(policies, &name, &key)?;
        let former = std::mem::replace(&mut policies[at].name, name.clone());
        self.model.objects.rename_part(
            &ObjectName::Relation(key),
            PartKind::Policy,
            &former,
            &name,
        );
        Ok(())
    }

    pub(super) fn drop_policy(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let is_optional = cursor.eat("if exists");
        let (name, key) = read_policy_name(cursor)?;
        cursor.read_cascade();
        // PostgreSQL searches these for the policy too, although they cannot have one.
        let is_view_or_sequence =
            self.model.views().contains_key(&key) || self.model.sequences().contains_key(&key);
        let dropped = if (is_optional || is_view_or_sequence)
            && !self.has_table(&key)
            && is_app_schema(&key.schema)
        {
            None
        } else {
            self.edit_policies(&key)?.extract_if(.., |policy| policy.name == name).next()
        };
        match dropped {
            Some(_) => Ok(()),
            None => self.fail_unless(is_optional, report_missing_policy(&name, &key)),
        }
    }
}

pub(super) fn read_policy_name(cursor: &mut StatementCursor<'_>) -> SqlResult<(String, FullName)> {
    let name = cursor.read_label()?;
    cursor.expect("on")?;
    Ok((name, cursor.read_key()?))
}

/// Reads what follows the table in `CREATE POLICY`.
pub(super) fn read_new_policy(
    cursor: &mut StatementCursor<'_>,
    name: String,
    author: &DefinitionAuthor,
) -> SqlResult<PolicyStatement> {
    let kind = cursor.eat_any(&["as permissive", "as restrictive"]);
    let operation = if cursor.eat("for") {
        let operation = cursor.eat_any(&["all", "select", "insert", "update", "delete"]);
        operation.ok_or_else(|| cursor.reject("ALL, SELECT, INSERT, UPDATE or DELETE"))?
    } else {
        "all"
    };
    let mut policy = PolicyStatement {
        name,
        operation: operation.to_owned(),
        restrictive: kind == Some("as restrictive"),
        ..PolicyStatement::default()
    };
    read_policy_clauses(cursor, &mut policy, author)?;
    Ok(policy)
}

pub(super) fn read_policy_clauses(
    cursor: &mut StatementCursor<'_>,
    policy: &mut PolicyStatement,
    author: &DefinitionAuthor,
) -> SqlResult<()> {
    if cursor.eat("to") {
        policy.roles = read_roles(cursor, author)?;
    }
    if cursor.is_at("using") && policy.operation == "insert" {
        return Err(cursor.reject("WITH CHECK, the only condition of an INSERT policy"));
    }
    if cursor.eat("using") {
        policy.using = Some(read_condition(cursor)?);
    }
    if cursor.is_at("with check") && matches!(policy.operation.as_str(), "select" | "delete") {
        return Err(cursor.reject("USING, the only condition of a SELECT or DELETE policy"));
    }
    if cursor.eat("with check") {
        policy.check = Some(read_condition(cursor)?);
    }
    Ok(())
}

/// Reads a condition in parentheses. Parsing it here reports syntax errors and limits its nesting.
/// Syntax that the interpreter lacks is left for the translation to accept or refuse.
fn read_condition(cursor: &mut StatementCursor<'_>) -> SqlResult<String> {
    let start = *cursor;
    let condition = cursor.take_group()?;
    match SqlStatement::parse(&format!("select ({condition})")) {
        Err(error) if error.kind != ErrorKind::Unsupported => Err(start.locate(error)),
        _ => Ok(condition.to_owned()),
    }
}

fn require_free_name(policies: &[PolicyStatement], name: &str, key: &FullName) -> SqlResult<()> {
    if policies.iter().all(|policy| policy.name != name) {
        return Ok(());
    }
    let table = describe_key(key);
    Err(SqlError::new(
        sqlstate::DUPLICATE_OBJECT,
        format!("policy \"{name}\" for table \"{table}\" already exists"),
    ))
}

fn report_missing_policy(name: &str, key: &FullName) -> SqlError {
    let table = describe_key(key);
    SqlError::new(
        sqlstate::UNDEFINED_OBJECT,
        format!("policy \"{name}\" for table \"{table}\" does not exist"),
    )
}
