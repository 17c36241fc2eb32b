//! Renders `COMMENT ON` statements.

use aerodb_proto::SqlObjectIdentity;
use aerodb_sql::{FullName, SqlCatalog, SqlResult};

use super::{quote_key, quote_name, quote_string};
use crate::model::{DefinitionModel, ObjectName, ObjectPart, PartKind};
use crate::syntax::cursor::StatementCursor;
use crate::syntax::tokens::tokenize;
use crate::syntax::triggers::RULE_PREFIX;

pub(crate) fn render_comment(target: &str, comment: Option<&str>) -> String {
    format!("comment on {target} is {}", comment.map_or_else(|| "null".to_owned(), quote_string))
}

pub(super) fn render_stored_comments(identities: &[SqlObjectIdentity]) -> Vec<String> {
    let parts = identities.iter().flat_map(|object| &object.parts);
    let commented = parts.filter(|part| !part.comment.is_empty());
    commented.map(|part| render_comment(&part.comment_target, Some(&part.comment))).collect()
}

/// The target of `COMMENT ON` for an object or a part of it, such as `column public.todos.title`.
pub(crate) fn render_comment_target(
    model: &DefinitionModel,
    catalog: &SqlCatalog,
    object: &ObjectName,
    part: &ObjectPart,
) -> SqlResult<String> {
    let key = match object {
        ObjectName::Schema(name) => return Ok(format!("schema {}", quote_name(name))),
        ObjectName::Role(name) => return Ok(format!("role {}", quote_name(name))),
        ObjectName::Extension(name) => return Ok(format!("extension {}", quote_name(name))),
        ObjectName::ForeignServer(name) => return Ok(format!("server {}", quote_name(name))),
        ObjectName::ForeignWrapper(name) => {
            return Ok(format!("foreign data wrapper {}", quote_name(name)));
        }
        ObjectName::Publication(name) => return Ok(format!("publication {}", quote_name(name))),
        ObjectName::EventTrigger(name) => return Ok(format!("event trigger {}", quote_name(name))),
        ObjectName::BuiltInFunction(signature) => return Ok(format!("function {signature}")),
        ObjectName::Collation(key) => return Ok(format!("collation {}", quote_key(key))),
        ObjectName::Function { .. } => {
            let head =
                RoutineHead::read(object.find_function(catalog).map_or("", |it| it.source()))?;
            return Ok(format!("{} {}", head.keyword, head.signature));
        }
        ObjectName::Relation(key) | ObjectName::Type(key) => key,
    };
    let is_type = matches!(object, ObjectName::Type(_));
    let parent = quote_key(key);
    let name = quote_name(&part.name);
    Ok(match part.kind {
        PartKind::Whole if !is_type => format!("{} {parent}", name_relation_kind(model, key)),
        PartKind::Whole if model.domains().contains_key(key) => format!("domain {parent}"),
        PartKind::Whole => format!("type {parent}"),
        PartKind::Column => format!("column {parent}.{name}"),
        PartKind::Index => format!("index {}.{name}", quote_name(&key.schema)),
        PartKind::Constraint if is_type => format!("constraint {name} on domain {parent}"),
        PartKind::Constraint => format!("constraint {name} on {parent}"),
        PartKind::Statistics => format!("statistics {}", part.name),
        PartKind::Policy => format!("policy {name} on {parent}"),
        PartKind::Trigger => match part.name.strip_prefix(RULE_PREFIX) {
            Some(rule) => format!("rule {} on {parent}", quote_name(rule)),
            None => format!("trigger {name} on {parent}"),
        },
    })
}

/// The keyword for a relation. A materialized view normally counts as a table. Only the model of an
/// export lists it among both the tables and the views.
fn name_relation_kind(model: &DefinitionModel, key: &FullName) -> &'static str {
    if model.sequences().contains_key(key) {
        "sequence"
    } else if !model.views().contains_key(key) {
        "table"
    } else if model.tables().contains_key(key) {
        "materialized view"
    } else {
        "view"
    }
}

/// How other statements name a function or a procedure.
pub(crate) struct RoutineHead {
    /// `function` or `procedure`.
    pub(crate) keyword: &'static str,
    pub(crate) key: FullName,
    /// Its name and its parameters, without their defaults.
    pub(crate) signature: String,
    /// Where the parameters start in its source.
    pub(crate) parameters_offset: usize,
}

impl RoutineHead {
    pub(crate) fn read(source: &str) -> SqlResult<Self> {
        let tokens = tokenize(source);
        let mut cursor = StatementCursor::new(source, &tokens);
        cursor.expect("create")?;
        cursor.eat("or replace");
        let keyword = cursor.eat_any(&["function", "procedure", "aggregate"]).unwrap_or("function");
        let key = cursor.read_key()?;
        let parameters_offset = cursor.offset();
        let parameters = cursor.read_group(|cursor| {
            let parameter = cursor.take_until(&[",", "default", "="]);
            if cursor.eat_any(&["default", "="]).is_some() {
                cursor.take_until(&[","]);
            }
            Ok(parameter)
        })?;
        let signature = format!("{}({})", quote_key(&key), parameters.join(", "));
        Ok(Self { keyword, key, signature, parameters_offset })
    }
}
