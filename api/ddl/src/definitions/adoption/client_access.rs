//! The statements about roles and realtime that a migration must keep, although they belong to no
//! table, function or policy.

use std::collections::BTreeSet;

use super::script::quote_name;
use super::{ObjectKey, PartSelection, key_of};
use crate::definitions::policies::is_policy_role;
use crate::definitions::routines::inherited_roles;
use crate::definitions::tokens::{TokenCursor, tokenize};
use crate::server::publications::{PUBLICATION, PUBLISHED_OPERATIONS};
use crate::{NoteKind, PlanNote, SqlStatement};

/// Calls `read` for each statement that contains `word`, including those inside `DO` blocks.
pub(super) fn read_statements(
    source: &[SqlStatement],
    word: &str,
    mut read: impl FnMut(TokenCursor<'_>),
) {
    let starts = ["alter", "create", "drop", "grant", "revoke"];
    for statement in source.iter().filter(|it| it.text.to_ascii_lowercase().contains(word)) {
        let mut tokens = tokenize(&statement.text);
        if TokenCursor(&tokens).starts_with("do") {
            tokens = TokenCursor(&tokens).literals().flat_map(tokenize).collect();
        }
        for mut part in TokenCursor(&tokens).split(";") {
            part.take_until(&starts);
            read(part);
        }
    }
}

impl PartSelection<'_> {
    /// The memberships in `authenticated`, and those of `authenticator`.
    pub(super) fn render_memberships(&self, source: &[SqlStatement]) -> String {
        let members = self.schema.memberships.iter().map(|(_, member)| member.as_str());
        let mut members: BTreeSet<&str> = members.filter(|role| is_policy_role(role)).collect();
        // Another group can have restrictive policies, so its members get nothing.
        members.retain(|role| {
            inherited_roles(self.schema, role) == BTreeSet::from(["public", "authenticated", *role])
        });
        read_statements(source, "inherit", |statement| {
            if statement.contains("noinherit") || statement.contains("inherit false") {
                members.retain(|role| statement.0.iter().all(|it| it.name() != Some(*role)));
            }
        });
        let mut revoked = BTreeSet::new();
        read_statements(source, "authenticator", |mut statement| {
            let verb = statement.name();
            let roles = statement.take_until(&["on", "to", "from"]).names();
            if statement.eat_any(&["to", "from"])
                && statement.names().iter().any(|it| it == "authenticator")
            {
                match verb {
                    Some("revoke") => revoked.extend(roles),
                    Some("grant") => revoked.retain(|role| !roles.contains(role)),
                    _ => {}
                }
            }
        });
        let grants =
            members.iter().map(|it| format!("grant authenticated to {};\n", quote_name(it)));
        let revoked =
            revoked.iter().map(|it| format!("revoke {} from authenticator;\n", quote_name(it)));
        let assumable = inherited_roles(self.schema, "authenticator");
        let assumable = assumable.into_iter().filter(|role| is_policy_role(role));
        let assumable = assumable.map(|it| format!("grant {} to authenticator;\n", quote_name(it)));
        grants.chain(assumable).chain(revoked).collect()
    }

    /// Reports the users who lose their access because the source lists no memberships.
    pub(super) fn describe_unknown_memberships(&self) -> Vec<PlanNote> {
        let is_unknown = self.schema.fails_closed && self.schema.memberships.is_empty();
        let roles = self.schema.user_roles.iter().filter(|it| is_unknown && is_policy_role(it));
        let describe = |role: &String| {
            let text = "they have no access, because the source lists no role memberships";
            PlanNote::new(NoteKind::Missing, format!("users with the role {role:?}"), text).advise(
                &format!(
                    "add the output of `pg_dumpall --roles-only` to the sources, or run `grant {} \
                     to authenticator`",
                    quote_name(role)
                ),
            )
        };
        roles.map(describe).collect()
    }

    /// The publication of realtime and the replica identities, for rebuilt definitions.
    pub(super) fn render_publication(&self, source: &[SqlStatement]) -> String {
        let adopted: BTreeSet<ObjectKey> =
            self.list_adopted().iter().map(|(table, _)| key_of(table)).collect();
        let (mut published, mut full) = (BTreeSet::new(), BTreeSet::new());
        let mut operations = PUBLISHED_OPERATIONS.to_vec();
        read_statements(source, PUBLICATION, |mut statement| {
            let verb = statement.name();
            if !statement.eat_any(&["publication if exists", "publication"])
                || statement.name() != Some(PUBLICATION)
            {
                return;
            }
            let option = statement.after_each("publish").next();
            if let Some(list) = option.and_then(|option| option.literals().next()) {
                operations = PUBLISHED_OPERATIONS.to_vec();
                operations.retain(|operation| list.to_lowercase().contains(operation));
            }
            if verb == Some("drop") || statement.starts_with("set table") {
                published.clear();
            }
            if statement.starts_with("for all tables") {
                published.clone_from(&adopted);
            }
            let is_added = statement.name() != Some("drop");
            for mut item in statement.take_until(&["with"]).split(",") {
                item.eat_any(&["table only", "table", "only"]);
                let Some(key) = item.qualified_name().map(|name| name.resolve()) else { continue };
                published.remove(&key);
                // A column list or a row filter cannot be enforced.
                published.extend((is_added && item.0.is_empty()).then_some(key));
            }
        });
        read_statements(source, "replica", |mut statement| {
            if statement.eat_any(&["alter table if exists", "alter table"])
                && statement.contains("replica identity")
            {
                statement.eat("only");
                let Some(key) = statement.qualified_name().map(|name| name.resolve()) else {
                    return;
                };
                full.remove(&key);
                full.extend(statement.contains("identity full").then_some(key));
            }
        });
        let mut script = String::new();
        for key in &adopted {
            let name = format!("{}.{}", quote_name(&key.0), quote_name(&key.1));
            if published.contains(key) {
                script += &format!("alter publication {PUBLICATION} add table {name};\n");
            }
            if full.contains(key) {
                script += &format!("alter table {name} replica identity full;\n");
            }
        }
        if operations != PUBLISHED_OPERATIONS {
            let list = operations.join(", ");
            script += &format!("alter publication {PUBLICATION} set (publish = '{list}');\n");
        }
        script
    }
}
