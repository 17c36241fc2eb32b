//! A migration never opens what the source had closed, and closes no more than it must.

use aerodb_ddl::{AccessOptions, ROW_OPERATIONS, SourceKind, read_source};
use serde_json::{Value, json};

use crate::postgres::dump::split_statements;
use crate::postgres::fallback::plan_fallback;
use crate::{CollectionPlan, ProjectPlan};

fn plan(sql: &str, exposed_schemas: &[&str]) -> ProjectPlan {
    let exposed_schemas = exposed_schemas.iter().map(|name| (*name).to_owned()).collect();
    let options = AccessOptions { exposed_schemas, ..AccessOptions::default() };
    let source = read_source(split_statements(sql, "schema.sql"), SourceKind::Files, &options);
    plan_fallback(&source.unwrap()).plan
}

pub(super) fn collection<'p>(plan: &'p ProjectPlan, name: &str) -> &'p CollectionPlan {
    plan.collections.iter().find(|collection| collection.name == name).unwrap()
}

/// The operations that a permissive policy opens to a role, and no restrictive one closes entirely.
fn open_operations(policies: &[Value], role: &str) -> String {
    let is_open = |operation: &&str| {
        let (restrictive, permissive): (Vec<_>, Vec<_>) = policies
            .iter()
            .filter(|policy| policy["roles"].as_array().unwrap().contains(&role.into()))
            .filter(|policy| policy["operation"] == *operation || policy["operation"] == "all")
            .partition(|policy| policy["kind"] == "restrictive");
        let never = json!({ "id": { "$in": [] } });
        !permissive.is_empty() && restrictive.iter().all(|policy| policy["using"] != never)
    };
    ROW_OPERATIONS.into_iter().filter(is_open).collect::<Vec<_>>().join(" ")
}

#[test]
fn restrictions_that_are_not_migrated_keep_their_operations_closed() {
    let mut cases = include_str!("access.sql").split("-- case: ");
    let table = cases.next().unwrap();
    let mut failures = Vec::new();
    for case in cases {
        let field = |name: &str| case.lines().find_map(|it| it.strip_prefix(name)).unwrap().trim();
        let plan = plan(&format!("{table}-- {case}"), &[]);
        let docs = plan.collections.iter().find(|it| it.source.ends_with(".docs")).unwrap();
        let open = ["anon", "authenticated"].map(|role| open_operations(&docs.policies, role));
        let is_explained = match field("-- note:") {
            "" => docs.notes.is_empty(),
            reason => docs.notes.iter().any(|note| note.text.contains(reason)),
        };
        if open != [field("-- anon:"), field("-- users:")] || !is_explained {
            failures.push(format!("{}: {open:?} {:?}", case.lines().next().unwrap(), docs.notes));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn other_schemas_stay_closed_unless_exposed() {
    let sql = "create table private.roles (id uuid primary key);
        grant select on private.roles to anon, authenticated;
        grant usage on schema private to authenticated;
        create table docs (id uuid primary key);
        alter table docs enable row level security;
        create policy staff on docs to authenticated
          using (auth.uid() in (select id from private.roles));";
    let hidden = plan(sql, &[]);
    let roles = collection(&hidden, "private_roles");
    assert!(roles.policies.is_empty());
    assert!(roles.notes.iter().any(|note| note.advice.contains("--expose-schema private")));
    assert!(roles.notes.iter().all(|note| !note.text.contains("as in the source")));
    assert_eq!(collection(&hidden, "docs").policies.len(), 1, "policies can still read it");

    let exposed = plan(sql, &["private"]);
    let policies = &collection(&exposed, "private_roles").policies;
    assert_eq!(open_operations(policies, "authenticated"), "select");
    assert_eq!(open_operations(policies, "anon"), "", "it has no USAGE on the schema");

    let sql = "set search_path to private, public; create table keys (id uuid primary key);
        grant all on keys to anon;";
    assert!(collection(&plan(sql, &[]), "keys").policies.is_empty());
}

#[test]
fn roles_of_the_app_need_a_grant() {
    let sql = "create table docs (id uuid primary key);
        alter table docs enable row level security;
        create policy edit on docs to editor using (true);
        revoke delete on docs from editor;";
    let plan = plan(sql, &[]);
    let open = open_operations(&collection(&plan, "docs").policies, "editor");
    assert_eq!(open, "select insert update");
}

#[test]
fn restrictions_on_files_keep_their_operations_closed() {
    let sql = "create policy files on storage.objects using (bucket_id = 'photos');
        create function quota() returns trigger language plpgsql
          as $$ begin raise exception 'full'; end $$;
        create trigger quota before insert on storage.objects for each row execute function quota();
        create trigger own before delete on storage.objects execute function storage.protect();";
    let plan = plan(sql, &[]);
    assert_eq!(open_operations(&plan.file_policies, "authenticated"), "select update delete");
    assert_eq!(plan.file_notes[0].subject.to_string(), "trigger quota");
}

#[test]
fn a_trigger_that_rejects_sign_ups_is_reported() {
    let sql = "create function only_staff() returns trigger language plpgsql
          as $$ begin raise exception 'no'; end $$;
        create trigger staff before insert on auth.users for each row execute function only_staff();";
    assert!(plan(sql, &[]).notes[0].text.contains("CAN REJECT SIGN-UPS"));
}

#[test]
fn a_check_on_the_caller_closes_writes_even_if_it_cannot_be_parsed() {
    // As the catalog of a running database prints it.
    let sql = "create table docs (id uuid, constraint own check ((id = auth.uid())) not valid);
        grant all on docs to authenticated;";
    let plan = plan(sql, &[]);
    let open = open_operations(&collection(&plan, "docs").policies, "authenticated");
    assert_eq!(open, "select delete");
}
