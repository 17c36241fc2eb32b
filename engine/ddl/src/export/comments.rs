//! Renders the `COMMENT ON` statements of dumps and diffs, which follow all other definitions. A
//! comment belongs to a *part* of an object: a column, constraint or the like, or the whole object.

use std::collections::BTreeSet;

use aerodb_sql::{FullName, SqlCatalog, SqlResult};

use super::platform::render_attempt;
use crate::model::names::is_app_schema;
use crate::model::{DefinitionModel, ObjectName, ObjectPart, PartKind};
use crate::rendering::{render_comment, render_comment_target};

/// The comment that PostgreSQL itself gives to the schema `public`.
const PUBLIC_COMMENT: &str = "standard public schema";

/// The objects that a diff drops and recreates, each with the name of the affected part, or `None`
/// for the whole object.
pub(super) type ReplacedParts = BTreeSet<(FullName, Option<String>)>;

fn list_commented(model: &DefinitionModel) -> impl Iterator<Item = (&ObjectName, &ObjectPart)> {
    let objects = model.objects.iter();
    objects.flat_map(|(object, it)| it.list_comments().map(move |(part, _)| (object, part)))
}

/// The statement that gives a part the comment that it has in `model`, if the part exists there.
fn render_current(
    model: &DefinitionModel,
    catalog: &SqlCatalog,
    object: &ObjectName,
    part: &ObjectPart,
) -> SqlResult<Option<String>> {
    if !model.has_object(object, Some(catalog))
        || !model.list_parts(object, Some(catalog)).contains(part)
    {
        return Ok(None);
    }
    let target = render_comment_target(model, catalog, object, part)?;
    Ok(Some(render_comment(&target, model.objects.find_comment(object, part))))
}

pub(super) fn dump_comments(
    model: &DefinitionModel,
    catalog: &SqlCatalog,
) -> SqlResult<Vec<String>> {
    let mut statements = Vec::new();
    for (object, part) in list_commented(model) {
        let Some(statement) = render_current(model, catalog, object, part)? else { continue };
        let is_table = matches!(object, ObjectName::Relation(key)
            if model.tables().contains_key(key) && !model.views().contains_key(key));
        if is_table && matches!(part.kind, PartKind::Whole | PartKind::Column) {
            statements.push(statement);
        } else {
            // The dump can omit the object, or another role can own it.
            statements.push(render_attempt("a comment", &statement));
        }
    }
    Ok(statements)
}

/// The comments that `aerodb move` copies, which excludes those of the platform's own objects.
pub(crate) fn render_app_comments(
    model: &DefinitionModel,
    catalog: &SqlCatalog,
) -> SqlResult<Vec<String>> {
    let mut statements = Vec::new();
    for (object, part) in list_commented(model) {
        let is_copied = match object {
            ObjectName::Schema(name) => {
                is_app_schema(name)
                    && model.objects.find_comment(object, part) != Some(PUBLIC_COMMENT)
            }
            ObjectName::Relation(key) => {
                !model.has_implied_parts(key)
                    || matches!(part.kind, PartKind::Policy | PartKind::Trigger)
            }
            ObjectName::Type(_) | ObjectName::Function { .. } => true,
            _ => false,
        };
        if is_copied {
            statements.extend(render_current(model, catalog, object, part)?);
        }
    }
    Ok(statements)
}

/// Whether `key` is a partition and a column of any table changes its type, which can remove the
/// comments of the partition's indexes and constraints.
fn may_lose_comments(old: &DefinitionModel, new: &DefinitionModel, key: &FullName) -> bool {
    let is_partition = new.tables().get(key).is_some_and(|table| table.partition_of.is_some());
    is_partition
        && new.tables().iter().any(|(name, table)| {
            table.columns.iter().any(|column| {
                let before = old.tables().get(name).and_then(|it| it.find_column(&column.name));
                before.is_some_and(|it| !it.has_type_and_collation_of(column))
            })
        })
}

/// Returns the statements that change the comments of `old` to those of `new`, whose compiled form
/// is `catalog`. Comments on `replaced` objects are always set, because a drop removes them.
pub(super) fn diff_comments(
    old: &DefinitionModel,
    new: &DefinitionModel,
    catalog: &SqlCatalog,
    replaced: &ReplacedParts,
) -> SqlResult<Vec<String>> {
    let mut statements = Vec::new();
    let commented: BTreeSet<_> = list_commented(old).chain(list_commented(new)).collect();
    for (object, part) in commented {
        // A diff does not create these objects.
        let is_native = matches!(object, ObjectName::Relation(key) if new.is_native(key));
        if (is_native || object.is_omitted_from_exports()) && !old.has_object(object, None) {
            continue;
        }
        let is_replaced = match object {
            ObjectName::Relation(key)
            | ObjectName::Type(key)
            | ObjectName::Function { key, .. } => {
                replaced.contains(&(key.clone(), None))
                    || replaced.contains(&(key.clone(), Some(part.name.clone())))
                    || may_lose_comments(old, new, key)
            }
            _ => false,
        };
        let present = old.objects.find_comment(object, part);
        if present != new.objects.find_comment(object, part) || is_replaced {
            statements.extend(render_current(new, catalog, object, part)?);
        }
    }
    Ok(statements)
}
