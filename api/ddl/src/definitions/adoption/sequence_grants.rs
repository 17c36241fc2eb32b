//! The source's privileges on the sequences of rebuilt definitions.

use std::collections::{BTreeMap, BTreeSet};

use super::ObjectKey;
use super::client_access::read_statements;
use super::script::{quote_key, quote_name};
use crate::definitions::policies::is_policy_role;
use crate::definitions::statements::PrivilegeChange;
use crate::definitions::tokens::{TokenCursor, tokenize};
use crate::server::sequence_grants::{SEQUENCE_PRIVILEGES, list_default_grants};
use crate::{DatabaseSchema, SqlStatement};

/// Replays the source's grants and revocations for `sequences`. Where the order or the target of a
/// statement is uncertain, a revocation applies and a grant does not.
pub(super) fn render_sequence_grants(
    schema: &DatabaseSchema,
    sequences: impl Iterator<Item = ObjectKey>,
    source: &[SqlStatement],
) -> String {
    let has_defaults = !schema.has_all_grants && !schema.has_no_default_grants;
    let mut all: BTreeMap<_, _> = sequences.map(|key| (key, list_default_grants())).collect();
    for (key, grants) in all.iter_mut().filter(|_| schema.fails_closed) {
        grants.retain(|_| has_defaults && key.0 == "public");
    }
    let mut created = BTreeSet::new();
    for statement in source.iter().filter(|_| schema.fails_closed) {
        let is_conditional = TokenCursor(&tokenize(&statement.text)).starts_with("do");
        read_statements(std::slice::from_ref(statement), "", |mut cursor| {
            if cursor.eat_any(&["create table", "create sequence"]) {
                cursor.eat("if not exists");
                let Some(name) = cursor.qualified_name().map(|it| it.resolve()) else { return };
                let columns = cursor.0.iter().filter_map(|it| it.name());
                created.extend(columns.map(|it| (name.0.clone(), format!("{}_{it}_seq", name.1))));
                created.insert(name);
                return;
            }
            let scope = cursor.take_until(&["grant", "revoke"]);
            let Some(change) = PrivilegeChange::parse(cursor) else { return };
            for (key, grants) in all.iter_mut().filter(|_| change.revoked || !is_conditional) {
                if !affects(scope, &change, key, created.contains(key)) {
                    continue;
                }
                for privilege in SEQUENCE_PRIVILEGES.into_iter().filter(|it| change.includes(it)) {
                    grants.retain(|(role, it)| *it != privilege || !change.roles.contains(role));
                    let roles = change.roles.iter().filter(|_| !change.revoked);
                    grants.extend(roles.map(|role| (role.clone(), privilege)));
                }
            }
        });
    }
    let is_client =
        |role: &str| matches!(role, "public" | "anon" | "authenticated") || is_policy_role(role);
    let mut script = String::new();
    for (key, grants) in &all {
        let name = quote_key(key);
        if schema.fails_closed {
            script += &format!("revoke all on sequence {name} from anon, authenticated;\n");
        }
        for (role, privilege) in grants.iter().filter(|(role, _)| is_client(role)) {
            script += &format!("grant {privilege} on sequence {name} to {};\n", quote_name(role));
        }
    }
    script
}

/// `scope` is the start of `ALTER DEFAULT PRIVILEGES`, or empty.
fn affects(
    scope: TokenCursor<'_>,
    change: &PrivilegeChange<'_>,
    key: &ObjectKey,
    exists: bool,
) -> bool {
    let lists = |mut list: TokenCursor<'_>, name: &str| {
        list.take_until(&["for", "in"]).names().iter().any(|it| it == name || it.contains('%'))
    };
    let mut objects = change.objects;
    if scope.starts_with("alter default privileges") {
        let mut owners = scope.after_each("for role").chain(scope.after_each("for user"));
        !exists
            && objects.starts_with("sequences")
            && owners.all(|list| lists(list, "postgres"))
            && scope.after_each("in schema").all(|list| lists(list, &key.0))
    } else if objects.eat("all sequences in schema") {
        (exists || change.revoked) && lists(objects, &key.0)
    } else {
        let is_sequence = objects.eat("sequence");
        objects.eat("table");
        let mut names = objects.split(",").into_iter().filter_map(|mut it| it.qualified_name());
        names.any(|name| (is_sequence && name.is_dynamic()) || name.resolve() == *key)
    }
}
