//! The statements about roles and realtime that a migration must keep, although they belong to no
//! table, function or policy.

use std::collections::BTreeSet;

use super::{ObjectKey, PartSelection, key_of};
use crate::definitions::policies::is_policy_role;
use crate::definitions::routines::inherited_roles;
use crate::definitions::tokens::{TokenCursor, tokenize};
use crate::server::publications::{PUBLICATION, PUBLISHED_OPERATIONS};
use crate::{NoteKind, PlanNote, SqlStatement};

/// Calls `read` for each statement that contains `word`, including those inside `DO` blocks.
fn read_statements(source: &[SqlStatement], word: &str, mut read: impl FnMut(TokenCursor<'_>)) {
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

fn quote_name(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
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
        let mut assumable = inherited_roles(self.schema, "authenticator");
        // A dump has no memberships, so the roles that users have stand for them.
        if self.schema.memberships.is_empty() {
            assumable.extend(self.schema.user_roles.iter().map(String::as_str));
        }
        let assumable = assumable.into_iter().filter(|role| is_policy_role(role));
        let assumable = assumable.map(|it| format!("grant {} to authenticator;\n", quote_name(it)));
        grants.chain(assumable).chain(revoked).collect()
    }

    /// The quoted names of the schemas whose tables can use sequences.
    fn list_sequence_schemas(&self) -> BTreeSet<String> {
        let mut schemas = BTreeSet::new();
        for (table, _) in self.list_adopted() {
            if !self.schema.sequences.is_empty() || table.columns.iter().any(|it| it.counts_up) {
                schemas.insert(quote_name(&table.schema));
            }
        }
        schemas
    }

    /// Reports the grants on sequences, unless the source has them by default.
    pub(super) fn describe_sequence_grants(&self, source: &[SqlStatement]) -> Option<PlanNote> {
        let schemas = self.list_sequence_schemas();
        let mut can_differ = self.schema.has_all_grants
            || self.schema.lacks_grants
            || self.schema.has_no_default_grants
            || schemas.iter().any(|it| it != "\"public\"");
        read_statements(source, "revoke", |statement| {
            can_differ |= statement.contains("on sequence") || statement.contains("sequences");
        });
        let text = "anon and authenticated can use all sequences, whatever the source grants";
        let note = PlanNote::new(NoteKind::Differs, "privileges on sequences", text);
        (self.schema.fails_closed && can_differ && !schemas.is_empty())
            .then(|| note.advise("revoke those that the source does not grant"))
    }

    /// Rebuilt definitions lack the source's privileges on sequences, without which inserts fail.
    pub(super) fn render_sequence_grants(&self) -> String {
        let mut script = String::new();
        for schema in self.list_sequence_schemas() {
            script +=
                &format!("grant all on all sequences in schema {schema} to anon, authenticated;\n");
        }
        script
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
