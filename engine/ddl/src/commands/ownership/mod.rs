//! The owners of objects, and what a login role may define.
//!
//! A *login role* is a custom role with which a client connects to the PostgreSQL port. Its
//! statement must be of a kind that is listed here. The statement is then applied, and the models
//! before and after it are compared ([`changes`]), so that no clause or cascade can reach an object
//! that the role does not own. A kind of statement or a field of the model that is added later is
//! therefore refused by default.

mod changes;
mod dependent_views;
mod owned_objects;
mod stored_code;
mod transfer;

use aerodb_proto::SqlPassword;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{CodeFacts, FullName, SqlError, SqlResult};

use super::reader::DefinitionReader;
use super::routines::TABLES_PER_UNIT;
use crate::model::{DefinitionModel, describe_key};
use crate::syntax::cursor::StatementCursor;
use crate::syntax::tokens::{TokenKind, tokenize};
use changes::LoginChange;
pub(crate) use dependent_views::DependentViews;

/// The keywords that stand for the current role where a statement expects a role's name.
pub(super) const CURRENT_ROLE_KEYWORDS: [&str; 3] =
    ["current_role", "current_user", "session_user"];
/// The objects that a login role can create, alter and drop.
const OWNED_KINDS: [&str; 20] = [
    "aggregate",
    "collation",
    "constraint trigger",
    "default privileges",
    "domain",
    "function",
    "index",
    "materialized view",
    "policy",
    "procedure",
    "recursive view",
    "routine",
    "schema",
    "sequence",
    "table",
    "trigger",
    "type",
    "unique index",
    "unlogged table",
    "view",
];
/// The other statements that a login role can run, by their first words.
const OTHER_STATEMENTS: [&str; 10] = [
    "alter role",
    "alter user",
    "analyze",
    "create extension",
    "grant",
    "lock",
    "reindex",
    "reset",
    "revoke",
    "set",
];

/// Who has sent the statements. The function in a variant hashes a password. The caller provides
/// it, because hashing needs randomness.
#[derive(Clone, Debug, Default)]
pub enum DefinitionAuthor {
    /// A file, or a caller who is not an owner of the cluster. It acts as `postgres`, but the
    /// passwords that it sets have no effect.
    #[default]
    Script,
    /// A database that is being migrated to AeroDB. Its logins and owners are not imported.
    Import,
    /// An owner of the cluster.
    Owner(fn(&str) -> SqlPassword),
    /// The login role with this name.
    Login(String, fn(&str) -> SqlPassword),
}

impl DefinitionAuthor {
    pub(crate) fn login(&self) -> Option<&str> {
        if let Self::Login(name, _) = self { Some(name) } else { None }
    }

    /// The role that `CURRENT_USER` stands for.
    pub(super) fn role(&self) -> &str {
        self.login().unwrap_or("postgres")
    }

    /// Reads the name of a role, or a keyword for the current one.
    pub(super) fn read_role(&self, cursor: &mut StatementCursor<'_>) -> SqlResult<String> {
        if cursor.eat_any(&CURRENT_ROLE_KEYWORDS).is_some() {
            return Ok(self.role().to_owned());
        }
        cursor.read_name()
    }

    /// Fails if this is a login role that does not own the relation `key`.
    pub(crate) fn require_owner(&self, model: &DefinitionModel, key: &FullName) -> SqlResult<()> {
        let Some(login) = self.login() else { return Ok(()) };
        if model.find_relation_owner(key).is_some_and(|it| model.list_grantees(login).contains(it))
        {
            return Ok(());
        }
        Err(report_not_owner(&format!("relation {}", describe_key(key))))
    }
}

/// Builds the error `permission denied <reason>`.
pub(super) fn deny(reason: &str) -> SqlError {
    SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, format!("permission denied {reason}"))
}

/// Builds the error `must be owner of <object>`.
fn report_not_owner(object: &str) -> SqlError {
    SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, format!("must be owner of {object}"))
}

/// Whether the statement `text` is of a kind that a login role may run.
fn is_open_to_logins(text: &str) -> bool {
    let tokens = tokenize(text);
    let mut cursor = StatementCursor::new(text, &tokens);
    if cursor.eat("comment on") {
        // The planner evaluates the comment's value with the rights of `postgres`, so accept only
        // `NULL` and the tokens of string constants, such as `U&'d!0061ta' UESCAPE '!'`.
        cursor.take_until(&["is"]);
        return cursor.tokens.0.iter().all(|token| {
            token.kind == TokenKind::Literal
                || ["is", "null", "u", "&", "uescape", ";"].iter().any(|word| token.is(word))
        });
    }
    cursor.eat_any(&OTHER_STATEMENTS).is_some()
        || (cursor.eat_any(&["create or replace", "create", "alter", "drop"]).is_some()
            && cursor.eat_any(&OWNED_KINDS).is_some())
}

impl DefinitionReader {
    /// Whether logins, and the owners of schemas, relations and types, are stored. An import stores
    /// only the owners of functions.
    pub(super) fn stores_owners(&self) -> bool {
        !matches!(self.author, DefinitionAuthor::Import)
    }

    /// Applies a statement other than a `DO` block. If its author is a login role, this fails and
    /// leaves the model unchanged unless that role may make all of the statement's changes.
    pub(super) fn apply_authorized(&mut self, text: &str) -> SqlResult<()> {
        let Some(login) = self.author.login().map(str::to_owned) else {
            return self.apply_plain(text);
        };
        if !is_open_to_logins(text) {
            return Err(deny("to run this kind of statement as a login role"));
        }
        self.collect_routines();
        let before = self.model.clone();
        self.dependent_views = DependentViews::default();
        let result = self.apply_plain(text).and_then(|()| self.claim_changes(&login, &before));
        if result.is_err() {
            // Undo the partial change, because a `DO` block can catch the error and continue.
            self.model = before;
            self.has_new_routines = false;
        }
        // The model may have changed, so it must be compiled again before its next use.
        self.is_stale = true;
        result
    }

    /// Checks that `login` may make the changes since `before`, and makes it the owner of the new
    /// objects.
    fn claim_changes(&mut self, login: &str, before: &DefinitionModel) -> SqlResult<()> {
        self.collect_routines();
        self.spend(self.model.tables().len() / TABLES_PER_UNIT + self.model.functions.len())?;
        let compiled = self.compile()?.clone();
        let before = &self.dependent_views.apply(before, &self.model)?;
        let grantees = before.list_grantees(login);
        let change = LoginChange {
            login,
            grantees: &grantees,
            before,
            after: &self.model,
            catalog: compiled.catalog(),
        };
        let created = change.authorize()?;
        change.authorize_stored_code()?;
        for object in created {
            self.set_owner(&object, Some(login));
        }
        // An existing function without an owner belongs to `postgres`, so claim only the new ones.
        for function in self.model.functions.iter_mut().filter(|it| it.owner.is_none()) {
            if before.functions.iter().all(|known| known.source != function.source) {
                function.owner = Some(login.to_owned());
            }
        }
        // The login may have stored code in any object of these roles. Record that, so that their
        // code never runs with more rights than they have.
        for name in grantees.into_iter().filter(|name| before.roles.contains(name)) {
            self.model.roles.edit(name, |role| role.has_login_code = true);
        }
        Ok(())
    }

    /// Fails if the author is a login role without `USAGE` on the type `key`.
    pub(super) fn authorize_type(&self, key: &FullName) -> SqlResult<()> {
        let Some(login) = self.author.login() else { return Ok(()) };
        changes::require_type_usage(&self.model, &self.model.list_grantees(login), key)
    }

    /// Like [`Self::authorize_type`], for each type that `query` names.
    pub(super) fn authorize_query_types(&self, query: &str) -> SqlResult<()> {
        let facts = CodeFacts::of_script(query);
        changes::list_named_types(&facts).try_for_each(|key| self.authorize_type(&key))
    }

    /// Fails if the author is a login role that cannot read the relation `key`.
    pub(super) fn authorize_reading(&self, key: &FullName) -> SqlResult<()> {
        let Some(login) = self.author.login() else { return Ok(()) };
        stored_code::require_select(&self.model, &self.model.list_grantees(login), key)
    }
}

#[cfg(test)]
mod tests {
    use super::is_open_to_logins;

    #[test]
    fn a_login_role_can_comment_only_with_a_constant() {
        for (value, is_allowed) in [
            ("null", true),
            ("'plain'", true),
            (r"E'two\nlines'", true),
            ("$$quoted (text)$$", true),
            ("U&'d!0061ta' uescape '!'", true),
            ("lower('a') || 'b'", false),
            ("select secret from settings where 'a' = 'a'", false),
        ] {
            let statement = format!("comment on table notes is {value}");
            assert_eq!(is_open_to_logins(&statement), is_allowed, "{value}");
        }
    }
}
