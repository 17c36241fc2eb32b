//! The login of a service key has the role `postgres`, whatever its user name is. An installer
//! passes that name as an owner or a grantee, so there it stands for `postgres`.

use aerodb_sql::catalog::names::{SourceEdit, apply_edits};

use super::reader::DefinitionReader;
use crate::model::roles::is_built_in;
use crate::syntax::cursor::StatementCursor;
use crate::syntax::tokens::{SqlToken, tokenize};

/// It is quoted, so that it needs no space around it.
const QUOTED_OWNER: &str = "\"postgres\"";

/// What a statement makes of a role that it names.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RoleUse {
    Owner,
    /// The owner in `CREATE SCHEMA AUTHORIZATION`, which also names the schema.
    OwnerAndSchema,
    /// A role in a statement about privileges.
    Grantee,
}

fn ends_with_words(tokens: &[SqlToken], words: &[&str]) -> bool {
    tokens.len() >= words.len()
        && tokens.iter().rev().zip(words.iter().rev()).all(|(token, word)| token.is(word))
}

/// How `statement` uses the name that follows its tokens `before`, if that is the name of a role.
fn find_role_use(statement: StatementCursor<'_>, mut before: &[SqlToken]) -> Option<RoleUse> {
    if statement.is_at("create schema") {
        if !ends_with_words(before, &["authorization"]) {
            return None;
        }
        let is_unnamed = ends_with_words(before, &["schema", "authorization"])
            || ends_with_words(before, &["not", "exists", "authorization"]);
        return Some(if is_unnamed { RoleUse::OwnerAndSchema } else { RoleUse::Owner });
    }
    if ["grant", "revoke", "alter default privileges"].iter().any(|it| statement.is_at(it)) {
        // Go back to the start of a list of roles.
        while before.len() >= 2 && ends_with_words(before, &[","]) {
            before = &before[..before.len() - 2];
        }
        let is_role = ends_with_words(before, &["to"])
            || ends_with_words(before, &["from"])
            || ends_with_words(before, &["for", "role"])
            || ends_with_words(before, &["for", "user"]);
        return is_role.then_some(RoleUse::Grantee);
    }
    if statement.is_at("reassign owned") {
        return ends_with_words(before, &["to"]).then_some(RoleUse::Owner);
    }
    // A column or a parameter can be called `owner`, as in `RENAME owner TO name`.
    let is_owner = statement.is_at("alter")
        && ends_with_words(before, &["owner", "to"])
        && !before.iter().any(|token| token.is("rename"))
        && !ends_with_words(before, &[".", "owner", "to"]);
    is_owner.then_some(RoleUse::Owner)
}

impl DefinitionReader {
    /// Rewrites the statement `text` with `postgres` in place of the sender's login. Returns `None`
    /// if nothing changes, as when a role has the name of the login.
    pub(super) fn replace_key_login(&self, text: &str) -> Option<String> {
        let login = self.connection_login.as_deref()?;
        if !self.is_strict()
            || self.author.login().is_some()
            || is_built_in(login)
            || self.model.roles.contains(login)
        {
            return None;
        }
        let tokens = tokenize(text);
        let statement = StatementCursor::new(text, &tokens);
        let mut edits: Vec<SourceEdit> = Vec::new();
        for (at, token) in tokens.iter().enumerate() {
            if token.name() != Some(login) {
                continue;
            }
            let replacement = match find_role_use(statement, &tokens[..at]) {
                None => continue,
                // Definitions can name a role that was never created, and it must stay revocable.
                Some(RoleUse::Grantee) if self.has_role(login) => continue,
                Some(RoleUse::Owner | RoleUse::Grantee) => QUOTED_OWNER.to_owned(),
                Some(RoleUse::OwnerAndSchema) => {
                    let name = &text[token.offset..token.end];
                    let keyword = tokens[at - 1].offset;
                    edits.push((keyword..keyword, format!("{name} ")));
                    QUOTED_OWNER.to_owned()
                }
            };
            edits.push((token.offset..token.end, replacement));
        }
        if edits.is_empty() { None } else { Some(apply_edits(text, edits)) }
    }
}
