//! Applies `GRANT` and `REVOKE` of `USAGE` on a language, which a login role needs in order to
//! define a function in it.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{FullName, SqlError, SqlResult};

use super::change::PrivilegeChange;
use crate::commands::reader::DefinitionReader;
use crate::model::grants::{GrantObject, TRUSTED_LANGUAGES};
use crate::syntax::cursor::refuse;

impl DefinitionReader {
    pub(super) fn change_language_privileges(
        &mut self,
        languages: &[FullName],
        change: &PrivilegeChange,
    ) -> SqlResult<()> {
        let are_trusted = languages.iter().all(|it| TRUSTED_LANGUAGES.contains(&it.name.as_str()));
        if !are_trusted || !self.stores_owners() {
            let alternative = "Only sql and plpgsql have privileges.";
            return Err(refuse("a privilege on this language", alternative));
        }
        if !change.includes("usage") {
            let message = "the only privilege on a language is USAGE";
            return Err(SqlError::new(sqlstate::INVALID_GRANT_OPERATION, message));
        }
        self.spend(languages.len() * change.roles.len())?;
        for language in languages {
            for role in &change.roles {
                let object = GrantObject::Language(language.name.clone());
                // `PUBLIC` has `USAGE` without a grant, so only its revocation is stored.
                if role == "public" {
                    self.model.grants.change_implied(object, role, &["usage"], change.is_granted);
                } else {
                    self.model.grants.change(object, [(role, "usage")], change.is_granted);
                }
            }
        }
        if !change.is_granted && self.is_strict() {
            let message =
                "REVOKE on languages is not enforced for DO blocks and temporary functions";
            self.notify("warning", message.to_owned());
        }
        Ok(())
    }
}
