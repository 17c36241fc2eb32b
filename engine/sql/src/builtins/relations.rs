//! Built-in functions that look up a relation by name (`regclass`, `to_regclass`), and the one that
//! implements the system column `xmin`.

use super::context::charge_name;
use super::strings::quote_identifier;
use super::{CallContext, FunctionRegistry};
use crate::syntax::tree::QualifiedName;
use crate::{SqlResult, SqlValue, StructuredType};

/// The relation with this name, or null.
fn find_relation(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    charge_name(context, &a[0])?;
    let (session, path) = (&mut *context.session, context.path);
    let catalog = session.catalog;
    let Ok(written) = QualifiedName::parse(a[0].str()) else { return Ok(SqlValue::Null) };
    if let Some(schema) = &written.schema {
        session.authorize_schema(schema)?;
    }
    let Some(key) = catalog.find_relation(&written, path, &mut session.meter)? else {
        return Ok(SqlValue::Null);
    };
    // The text form omits the schema if the search path finds the relation without it.
    let bare = QualifiedName { schema: None, ..written };
    let is_visible = catalog.find_relation(&bare, path, &mut session.meter)?.as_ref() == Some(&key);
    let name = quote_identifier(&key.1);
    let text = if is_visible { name } else { format!("{}.{name}", quote_identifier(&key.0)) };
    Ok(StructuredType::Relation.build(text, vec![SqlValue::text(key.0), SqlValue::text(key.1)]))
}

pub(super) fn register(r: &mut FunctionRegistry) {
    // The binder rewrites the column `xmin` into a call with `(schema, table, row key)`, which
    // returns the row's revision. SQL cannot call this function by name.
    r.add("pg_catalog.xmin", "text, text, text -> int8", |c, a| {
        let session = &mut *c.session;
        let Some(table) = session.catalog.table(a[0].str(), a[1].str()) else {
            return Ok(SqlValue::Null);
        };
        let revision = session.host.read_revision(table, a[2].str(), &mut session.meter)?;
        Ok(revision.map_or(SqlValue::Null, |it| SqlValue::Int(it as i64)))
    });
    // Register this as an extension function so that it can be overridden. The emulated system
    // catalog for `DO` blocks in migrations has its own version.
    r.add_extension("to_regclass", "text -> regclass", find_relation);
    r.add("regclass", "text -> regclass", |c, a| match find_relation(c, a)? {
        SqlValue::Null => bail!("42P01", "relation \"{}\" does not exist", a[0].str()),
        relation => Ok(relation),
    });
}
