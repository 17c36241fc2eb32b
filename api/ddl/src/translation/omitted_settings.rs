//! Dumps omit the settings of the database and its roles. This module infers those that can
//! restrict access from the code that would use them.

use std::collections::BTreeSet;

use super::custom_settings::{
    describe_unreadable_setting, is_custom_setting, list_custom_settings,
};
use super::routines::{raises_error, returns};
use crate::model::names::is_app_schema;
use crate::model::plan::PlanNote;
use crate::model::source_schema::{DatabaseSchema, Routine, SqlStatement};
use crate::syntax::tokens::{SqlToken, TokenCursor, tokenize};

/// Makes a migration close whatever depends on something that `source` lacks or that is not
/// migrated. `is_complete` means that it has all settings. Returns the notes about custom settings.
pub(crate) fn close_unknown_access(
    schema: &mut DatabaseSchema,
    source: &[SqlStatement],
    is_complete: bool,
) -> Vec<PlanNote> {
    let mut notes = Vec::new();
    for ((owner, name), place) in list_custom_settings(source) {
        let subject = format!("setting {name} of {owner}");
        notes.push(describe_unreadable_setting(subject, &name).at(place));
        schema.custom_settings.insert(name);
    }
    if is_complete {
        return notes;
    }
    let code = collect_app_code(schema, source);
    for name in list_external_settings(TokenCursor(&code)) {
        if schema.custom_settings.insert(name.clone()) {
            notes.push(describe_unreadable_setting(format!("setting {name}"), &name));
        }
    }
    if schema.pre_request.is_none() && (schema.has_all_grants || schema.lacks_grants) {
        schema.pre_request = guess_pre_request(schema, TokenCursor(&code));
    }
    notes
}

/// The bodies of the app's functions, and the statements that are not about a function.
fn collect_app_code(schema: &DatabaseSchema, source: &[SqlStatement]) -> Vec<SqlToken> {
    let statements = source.iter().map(|statement| tokenize(&statement.text)).filter(|tokens| {
        TokenCursor(tokens).contains("trigger") || !TokenCursor(tokens).contains("function")
    });
    let functions = schema.routines.iter().filter(|function| is_app_schema(&function.name.0));
    statements.chain(functions.map(|function| tokenize(&function.body))).flatten().collect()
}

/// The custom settings that `code` reads, but never sets.
fn list_external_settings(code: TokenCursor<'_>) -> BTreeSet<String> {
    let list_arguments = |function: &str| -> BTreeSet<String> {
        let calls = code.0.windows(3).filter(|it| it[0].name() == Some(function) && it[1].is("("));
        calls.map(|call| call[2].text.to_ascii_lowercase()).collect()
    };
    let mut names = &list_arguments("current_setting") - &list_arguments("set_config");
    names.retain(|name| {
        let assignment = format!("set local {}", name.replace('.', " . "));
        is_custom_setting(name) && !name.starts_with("aerodb.") && !code.contains(&assignment)
    });
    names
}

/// A function that can only be meant for `pgrst.db_pre_request`: nothing calls it, it takes and
/// returns nothing, it can fail, and it either inspects the request or writes nothing.
fn guess_pre_request(schema: &DatabaseSchema, code: TokenCursor<'_>) -> Option<SqlStatement> {
    if code.after_each("alter role").any(|mut role| role.name() == Some("authenticator")) {
        return None;
    }
    let called: BTreeSet<String> = code.calls().map(|call| call.name).collect();
    let is_check = |function: &&Routine| {
        let tokens = tokenize(&function.body);
        let body = TokenCursor(&tokens);
        let parts = ["request.header", "request.method", "request.path"];
        let inspects = body.literals().any(|it| parts.iter().any(|part| it.starts_with(part)));
        let writes = ["insert", "update", "delete", "truncate", "refresh", "execute", "perform"];
        is_app_schema(&function.name.0)
            && function.arguments == 0
            && !called.contains(&function.name.1)
            && returns(function, "void")
            && raises_error(schema, &tokens)
            && (inspects || !writes.iter().any(|word| body.contains(word)))
    };
    let function = schema.routines.iter().find(is_check)?;
    let text = format!("{}.{}", function.name.0, function.name.1);
    Some(SqlStatement { text, place: function.source.place.clone() })
}
