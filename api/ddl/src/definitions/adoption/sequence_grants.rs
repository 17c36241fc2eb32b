//! The source's privileges on the sequences of rebuilt definitions.

use std::collections::{BTreeMap, BTreeSet};

use super::ObjectKey;
use super::client_access::read_statements;
use super::script::{find_sequence, quote_key, quote_name};
use crate::definitions::policies::is_policy_role;
use crate::definitions::statements::PrivilegeChange;
use crate::definitions::tokens::{TokenCursor, tokenize};
use crate::server::sequence_grants::{SEQUENCE_PRIVILEGES, SequenceGrants, list_default_grants};
use crate::{DatabaseSchema, NoteKind, PlanNote, SqlStatement};

/// Replays the source's grants and revocations for `sequences`. Where the order or the target of a
/// statement is uncertain, a revocation applies and a grant does not.
fn replay_grants(
    schema: &DatabaseSchema,
    sequences: impl Iterator<Item = ObjectKey>,
    source: &[SqlStatement],
) -> BTreeMap<ObjectKey, SequenceGrants> {
    let has_defaults = !schema.has_all_grants && !schema.has_no_default_grants;
    let mut all: BTreeMap<_, _> = sequences.map(|key| (key, list_default_grants())).collect();
    for (key, grants) in all.iter_mut().filter(|_| schema.fails_closed) {
        grants.retain(|_| has_defaults && key.0 == "public");
    }
    let mut created = BTreeSet::new();
    for statement in source.iter().filter(|_| schema.fails_closed) {
        let tokens = tokenize(&statement.text);
        let is_conditional = TokenCursor(&tokens).starts_with("do");
        let mut read = |mut cursor: TokenCursor<'_>| {
            let named = cursor.after_each("sequence name").filter_map(|mut it| it.qualified_name());
            created.extend(named.map(|it| it.resolve()));
            let mut object = cursor;
            if object.eat_any(&["create unlogged", "create", "alter"])
                && object.eat_any(&["table", "sequence"])
            {
                cursor = object;
                cursor.eat_any(&["if not exists", "if exists"]);
                cursor.eat("only");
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
        };
        read_statements(std::slice::from_ref(statement), "", &mut read);
        // The statements of `EXECUTE`.
        for body in TokenCursor(&tokens).literals().filter(|_| is_conditional).map(tokenize) {
            TokenCursor(&body).literals().for_each(|text| read(TokenCursor(&tokenize(text))));
        }
    }
    all
}

/// Reports the `serial` columns whose sequence a client cannot advance. They are rebuilt as
/// identity columns, which need no privilege.
pub(super) fn describe_serial_columns(
    schema: &DatabaseSchema,
    source: &[SqlStatement],
) -> Vec<PlanNote> {
    let tables = schema.tables.iter().filter(|it| crate::is_app_schema(&it.schema));
    let sequences = tables.flat_map(|table| {
        table.columns.iter().filter(|it| it.counts_up).filter_map(move |it| match it.counter {
            None => Some((table.schema.clone(), format!("{}_{}_seq", table.name, it.name))),
            Some(_) => find_sequence(it).filter(|_| table.primary_key == [it.name.as_str()]),
        })
    });
    let mut all = replay_grants(schema, sequences, source);
    all.retain(|_, grants| {
        let can_advance = |client: &str| {
            grants.iter().any(|(role, it)| (role == client || role == "public") && *it != "select")
        };
        !(can_advance("anon") && can_advance("authenticated"))
    });
    let text = "callers who can insert no longer need to supply the value of its column";
    let describe = |(schema, name): ObjectKey| {
        PlanNote::new(NoteKind::Differs, format!("privileges on sequence {schema}.{name}"), text)
            .advise("revoke INSERT from the roles that must not insert")
    };
    all.into_keys().map(describe).collect()
}

pub(super) fn render_sequence_grants(
    schema: &DatabaseSchema,
    sequences: impl Iterator<Item = ObjectKey>,
    source: &[SqlStatement],
) -> String {
    let is_client =
        |role: &str| matches!(role, "public" | "anon" | "authenticated") || is_policy_role(role);
    let mut script = String::new();
    for (key, grants) in &replay_grants(schema, sequences, source) {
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
