//! Tests how definitions are stored. The catalog has *typed records* (structured declarations)
//! beside the SQL source, and each object has a stable OID and can have a comment. Both must
//! survive renames and deploys.

use std::collections::BTreeSet;

use aerodb_proto::SqlPassword;
use aerodb_sql::FullName;

use super::released_access::to_released_form;
use super::*;
use crate::commands::ownership::DefinitionAuthor;
use crate::export::{diff_catalogs, plan_dump};
use crate::model::{ObjectName, ObjectPart, PartKind};
use crate::planning::load::load_stored;
use crate::planning::{SqlFile, StoredCatalog, plan_files, run_guarded};
use crate::rendering::{render_definitions_file, render_table_file};

const COMMENTS: &str = r"
    create view calm_notes as select id from notes;
    create index by_body on notes (body);
    comment on table notes is 'It''s a table';
    comment on column notes.body is E'a\tcolumn';
    comment on column public.calm_notes.id is $$a view's column$$;
    comment on constraint notes_pkey on notes is 'a key';
    comment on index by_body is 'an index';
    comment on policy authors on notes is 'a policy';
    comment on policy avatars on storage.objects is 'a file policy';
    comment on trigger touch on notes is 'a trigger';
    comment on function is_member is 'a function';
    comment on sequence notes_position_seq is 'a sequence';
    comment on type mood is 'a type';
    comment on schema public is 'a schema';";
const COMMENT_COUNT: usize = 12;

/// The catalog as an earlier release has stored it.
pub(super) fn remove_typed_records(stored: &StoredCatalog) -> StoredCatalog {
    let mut older = stored.clone();
    older.definitions.declaration = None;
    older.definitions.identities.clear();
    older.definitions.file_translation = None;
    for table in older.collections.iter_mut().flat_map(|it| &mut it.table) {
        table.declaration = None;
        table.identities.clear();
        table.translation = None;
    }
    older
}

/// Checks that the typed records and `source` describe the same definitions.
pub(super) fn check_round_trip(stored: &StoredCatalog) {
    let [decoded, imported] = [stored, &remove_typed_records(stored)].map(|catalog| {
        let mut model = run_guarded(|| load_stored(catalog)).unwrap();
        // Only typed records have these details, so they are excluded from the comparison.
        model.objects.reset_identities();
        model.inherit_key_order(None);
        model.lenient_helpers.clear();
        for table in model.objects.tables_mut().values_mut() {
            table.has_normalized_keys = false;
        }
        model
    });
    // Comparing each table first gives a shorter message on failure.
    for (key, table) in decoded.tables() {
        assert_eq!(Some(table), imported.tables().get(key));
    }
    assert_eq!(decoded, imported);
}

pub(super) fn render_files(stored: &StoredCatalog) -> String {
    let tables = stored.collections.iter().flat_map(|it| &it.table).map(render_table_file);
    tables.chain([render_definitions_file(&stored.definitions)]).collect()
}

/// Each stored ID with its comment.
fn list_identities(stored: &StoredCatalog) -> BTreeSet<(u32, String)> {
    let tables = stored.collections.iter().flat_map(|it| &it.table).flat_map(|it| &it.identities);
    let parts = tables.chain(&stored.definitions.identities).flat_map(|object| &object.parts);
    parts.map(|part| (part.id, part.comment.clone())).collect()
}

fn find_id(stored: &StoredCatalog, table: &str, part: &ObjectPart) -> u32 {
    let table = ObjectName::Relation(FullName::new("public", table));
    load_stored(stored).unwrap().objects.find_id(&table, part).unwrap()
}

#[test]
fn typed_records_are_loaded_without_their_source() {
    let (mut stored, _) = create_catalog();
    let expected = load_stored(&stored).unwrap();
    stored.definitions.source = "invalid".to_owned();
    for table in stored.collections.iter_mut().flat_map(|it| &mut it.table) {
        table.source = "invalid".to_owned();
    }
    assert_eq!(load_stored(&stored).unwrap(), expected);
}

fn convert_access(stored: &StoredCatalog) -> StoredCatalog {
    let mut converted = stored.clone();
    if let Some(shared) = &mut converted.definitions.declaration {
        shared.convert_access();
    }
    for table in converted.collections.iter_mut().flat_map(|it| &mut it.table) {
        table.declaration.as_mut().unwrap().convert_access();
    }
    converted
}

#[test]
fn the_released_form_of_roles_and_grants_loads_and_can_be_changed() {
    let mut current = StoredCatalog::default();
    for script in [
        "alter database postgres set aerodb.postgres_rules = on",
        "create role editor noinherit; create role auditor bypassrls; grant editor to auditor",
        "grant editor to authenticator; revoke anon from authenticator",
        "create table cards (id serial primary key, label text, pin text)",
        "revoke all on cards from service_role, authenticated",
        "grant select (id, label), update (label) on cards to service_role, editor",
        "create sequence closed; revoke all on sequence closed from anon, authenticated",
        "revoke usage on sequence cards_id_seq from service_role",
        "create schema private; grant usage on schema private to editor",
        "revoke delete on storage.objects from anon; grant select on storage.objects to editor",
        "revoke usage on schema storage from anon; revoke insert on realtime.messages from anon",
        "alter default privileges in schema private grant select on tables to editor",
        "alter default privileges in schema public revoke delete on tables from service_role",
        "alter default privileges in schema public revoke all on sequences from service_role",
        "revoke usage on schema public from service_role",
    ] {
        let change =
            |stored: &StoredCatalog| crate::apply_plan(stored, &try_plan(stored, script).unwrap());
        let changed_from_released = change(&to_released_form(&current));
        current = change(&current);
        for older in [changed_from_released, to_released_form(&current)] {
            assert_eq!(load_stored(&older).unwrap(), load_stored(&current).unwrap(), "{script}");
            let converted = convert_access(&older);
            assert_eq!(converted.collections, current.collections, "{script}");
            assert_eq!(
                converted.definitions.declaration, current.definitions.declaration,
                "{script}"
            );
        }
    }
}

#[test]
fn restoring_the_type_of_a_table_keeps_logins() {
    let author = DefinitionAuthor::Owner(|_| SqlPassword::default());
    let empty = StoredCatalog { author, ..StoredCatalog::default() };
    let plan = try_plan(&empty, "create role app login password 'a long password'").unwrap();
    let stored = crate::apply_plan(&empty, &plan);
    let list_roles = |shared: &SqlDefinitions| {
        shared.declaration.as_ref().unwrap().read_access().into_owned().roles
    };
    assert!(list_roles(&stored.definitions).iter().any(|role| role.password.is_some()));

    let mut restored = stored.clone();
    restored.definitions.source.push_str("\ncreate type public.mood as enum ('calm');\n");
    restored.definitions.declaration = None;
    let files = [SqlFile { name: "_sql", content: &restored.definitions.source }];
    let plan = crate::plan_restored_files(&restored, &files, &stored.definitions).unwrap();
    let planned = plan.definitions.unwrap();
    assert_eq!(list_roles(&planned), list_roles(&stored.definitions));
    assert_eq!(planned.login_access, stored.definitions.login_access);
}

#[test]
fn ids_and_comments_survive_renames_and_deploys() {
    let (mut stored, _) = create_catalog();
    apply(&mut stored, COMMENTS);
    let identities = list_identities(&stored);
    for rename in [
        "alter table notes rename body to content",
        "alter table notes rename constraint notes_pkey to main_key",
        "alter index by_body rename to by_content",
        "alter policy authors on notes rename to writers",
        "alter trigger touch on notes rename to stamp",
        "alter function is_member rename to has_joined",
        "alter type mood rename to feeling",
        "alter view calm_notes rename to calm_memos",
        "alter sequence boards_id_seq rename to board_ids",
        "alter table notes rename to memos",
    ] {
        apply(&mut stored, rename);
        assert_eq!(list_identities(&stored), identities, "{rename}");
    }
    let content = &render_files(&stored);
    assert_eq!(content.matches("comment on ").count(), COMMENT_COUNT, "{content}");
    assert!(content.contains("memos.content is 'a\tcolumn'"), "{content}");
    let plan = plan_files(&stored, &[SqlFile { name: "all", content }]).unwrap();
    assert!(plan.collections.is_empty() && plan.definitions.is_none(), "{plan:#?}");

    apply(&mut stored, "create table notes (a int)");
    let [renamed, created] = ["memos", "notes"].map(|it| find_id(&stored, it, &ObjectPart::WHOLE));
    // As in PostgreSQL, the OIDs of user objects start at 16,384.
    assert!(renamed != created && renamed.min(created) >= 16_384);
}

#[test]
fn a_deploy_keeps_the_objects_that_project_files_omit() {
    let (mut stored, _) = create_catalog();
    let native = crate::planning::StoredCollection {
        name: "visits".to_owned(),
        table: None,
        has_integer_ids: false,
    };
    stored.collections.insert(native.into());
    let script = "create publication audit for table notes;
        create server remote foreign data wrapper files;
        comment on publication audit is 'kept';
        comment on server remote is 'kept';
        comment on table visits is 'kept';
        comment on function now() is 'kept'";
    apply(&mut stored, script);
    let content = &render_files(&stored);
    assert_eq!(content.matches("'kept'").count(), 4, "{content}");
    let plan = plan_files(&stored, &[SqlFile { name: "all", content }]).unwrap();
    assert!(plan.collections.is_empty() && plan.definitions.is_none(), "{plan:#?}");

    stored.collections.retain(|collection| collection.name != "visits");
    apply(&mut stored, "create table visits (a int)");
    assert_eq!(render_files(&stored).matches("'kept'").count(), 3);
}

#[test]
fn an_object_has_its_id_from_its_creation() {
    let creation = "create type e as enum ('a');
        create table t (a int primary key);
        create policy p on t using (true);
        create function f(x e) returns int return 1;
        create function g() returns trigger language plpgsql as 'begin end';
        create trigger r after insert on t for each row execute function g();";
    let renames = "alter type e rename to e2;
        alter index t_pkey rename to k;
        alter policy p on t rename to p2;
        alter function f rename to f2;
        alter trigger r on t rename to r2;
        alter table t rename to t2;";
    let [created, renamed] = ["", renames].map(|rest| {
        let mut stored = StoredCatalog::default();
        apply(&mut stored, &format!("{creation}{rest}"));
        list_identities(&stored)
    });
    assert_eq!(created, renamed);
}

#[test]
fn column_numbers_are_not_reused() {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, "create table t (a int, b int, c int); alter table t drop b");
    let plan = apply(&mut stored, "alter table t drop c, add c int, add d int");
    assert!(plan.definitions.is_none());
    let find_number = |name| find_id(&stored, "t", &ObjectPart::new(PartKind::Column, name));
    assert_eq!(["a", "c", "d"].map(find_number), [1, 4, 5]);
}

#[test]
fn a_new_object_does_not_inherit_the_comment_of_a_dropped_one() {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, "create table t (a int)");
    apply(&mut stored, "create function g() returns trigger language plpgsql as 'begin end'");
    for (create, target) in [
        ("create trigger r after insert on t for each row execute function g()", "trigger r on t"),
        ("create type e as enum ('a')", "type e"),
        ("create table u (a int)", "table u"),
        ("create index i on t (a)", "index i"),
        ("create policy p on t using (true)", "policy p on t"),
        ("create function f() returns int return 1", "function f()"),
    ] {
        apply(&mut stored, &format!("{create}; comment on {target} is 'former'"));
        assert!(render_files(&stored).contains("former"), "{target}");
        apply(&mut stored, &format!("drop {target}; {create}"));
        assert!(!render_files(&stored).contains("former"), "{target}");
    }
    let failure = try_plan(&stored, "comment on column t.b is 'none'").unwrap_err();
    assert_eq!(failure.error.code, aerodb_sql::base::sqlstate::UNDEFINED_COLUMN);
}

#[test]
fn dumps_and_diffs_have_comments() {
    let (mut plain, _) = create_catalog();
    let mut commented = plain.clone();
    apply(&mut commented, COMMENTS);
    let dump = plan_dump(&commented, &[]).unwrap().after_rows;
    assert_eq!(dump.matches("comment on ").count(), COMMENT_COUNT, "{dump}");
    let removal = diff_catalogs(&commented, &plain).unwrap().script;
    let addition = diff_catalogs(&plain, &commented).unwrap().script;
    apply(&mut plain, &addition);
    assert_eq!(list_identities(&plain), list_identities(&commented));
    apply(&mut plain, &removal);
    assert!(!render_files(&plain).contains("comment on "), "{removal}");
}

#[test]
fn named_collations_survive_records_and_files() {
    let script = r#"create collation folded
          (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
        create collation plain from "C";
        create table t (a text collate folded unique, b text collate "sv-x-icu", c text);
        create unique index by_c on t (c collate folded)"#;
    let mut stored = StoredCatalog::default();
    apply(&mut stored, script);
    check_round_trip(&stored);
    let files = render_files(&stored);
    for expected in [
        "(provider = icu, locale = 'und-u-ks-level2', deterministic = false)",
        "(provider = libc, locale = 'C')",
        r#"b text collate "sv-x-icu""#,
        "(c collate ",
    ] {
        assert!(files.contains(expected), "{expected} in {files}");
    }
}

#[test]
fn a_column_keeps_its_collation() {
    let script = "create table t (a name, b text);
        create table copied as select a::text, b::name from t with no data";
    let mut stored = StoredCatalog::default();
    apply(&mut stored, script);
    check_round_trip(&stored);
    let files = render_files(&stored);
    assert!(files.contains(r#"a text collate "C""#), "{files}");
    assert!(files.contains(r#"b name collate "default""#), "{files}");
}

#[test]
fn empty_tables_and_hstore_read_back_from_their_source() {
    for script in [
        "create table t ()",
        "create table t (tags hstore)",
        "create view v as select hstore('a', 'b') -> 'a' as a",
        "create table t (n int); alter table t drop n",
    ] {
        let empty = StoredCatalog::default();
        check_round_trip(&crate::apply_plan(&empty, &try_plan(&empty, script).unwrap()));
    }
}
