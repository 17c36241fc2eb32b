//! Built-in functions and types that come from PostgreSQL's extensions, or that store a text form.

use super::{check, describe, set_up};

#[test]
fn functions_return_what_postgresql_returns() {
    let setup = "create type size as enum ('small', 'medium', 'large')";
    check_recorded_results(setup, include_str!("library.txt"));
}

#[test]
fn date_and_number_functions_return_what_postgresql_returns() {
    check_recorded_results("select 1", include_str!("dates_and_numbers.txt"));
}

#[test]
fn text_and_window_functions_return_what_postgresql_returns() {
    check_recorded_results("select 1", include_str!("text_and_windows.txt"));
}

#[test]
fn a_string_can_be_ranked_and_weighted() {
    let query = "select ts_rank(body, to_tsquery('fox')) > 0, length(setweight(body, 'A'))
        from lower('The red foxes') body";
    check(&mut set_up(""), query, "(t,2)");
}

fn check_recorded_results(setup: &str, recorded: &str) {
    let db = &mut set_up(setup);
    let lines: Vec<_> = recorded.lines().skip(1).collect();
    let differences: Vec<_> = lines
        .chunks(2)
        .map(|case| (case[0], case[1].trim(), describe(db, &format!("select {}", case[0]))))
        .filter(|(_, expected, found)| expected != found)
        .collect();
    assert!(differences.is_empty(), "{differences:#?}");
}

#[test]
fn a_failed_block_undoes_its_settings_and_the_caller_cannot_be_changed() {
    let db = &mut set_up(
        "create function attempt() returns text language plpgsql as $$ begin
           perform set_config('app.mode', 'outer', true);
           begin
             perform set_config('app.mode', 'inner', true);
             raise exception 'undone';
           exception when others then null; end;
           return current_setting('app.mode');
         end $$",
    );
    check(db, "select attempt()", "(outer)");
    check(db, "select current_setting('app.mode', true) is null", "(t)");
    for name in ["role", "request.jwt.claims", "request.jwt.claim.sub", "row_security"] {
        check(db, &format!("select set_config('{name}', 'x', true)"), "0A000");
    }
}

#[test]
fn a_defined_function_hides_that_of_an_extension() {
    let db = &mut set_up("create function unaccent(text) returns text language sql as 'select $1'");
    check(db, "select unaccent('é'), extensions.unaccent('é')", "(é,e)");
}

#[test]
fn pgp_encryption_is_metered_and_refuses_unsupported_options() {
    let db = &mut set_up("select 1");
    check(db, "select pgp_sym_encrypt('a', 'k', 's2k-count=65011712')", "54000");
    for option in ["cipher-algo=3des", "disable-mdc=1", "convert-crlf=1", "s2k-count=1"] {
        check(db, &format!("select pgp_sym_encrypt('a', 'k', '{option}')"), "0A000");
    }
}

#[test]
fn the_cost_of_a_password_hash_is_limited_before_it_is_computed() {
    let db = &mut set_up("select 1");
    check(db, "select crypt('a', gen_salt('bf', 31))", "54000");
    check(db, "select crypt('a', '[hidden]')", "0A000");
}

#[test]
fn casts_to_object_names_accept_the_quotes_of_a_dump() {
    let db = &mut set_up(r#"create sequence "Tickets""#);
    for name in [r#""english""#, r#""pg_catalog"."english""#] {
        let words = format!(r#"to_tsvector('{name}'::"regconfig", 'barking dogs')"#);
        check(db, &format!(r#"select {words} @@ to_tsquery('{name}'::"regconfig", 'dog')"#), "(t)");
    }
    check(db, r#"select to_tsvector('"elvish"'::"regconfig", 'a')"#, "42704");
    check(db, r#"select unaccent('"extensions"."unaccent"'::"regdictionary", 'é')"#, "(e)");
    check(db, r#"select nextval('"public"."Tickets"'::"regclass")"#, "(1)");
}

#[test]
fn a_function_that_uses_pgsodium_fails_only_when_it_reaches_it() {
    let db = &mut set_up(
        "create function stash(n int) returns int language plpgsql as $$ begin
           if n = 1 then perform pgsodium.create_key('a'); end if;
           if n = 2 then perform 1 from pgsodium.key; end if;
           return n;
         exception when others then return -1; end $$",
    );
    let function = db.catalog.find_rpc("public", "stash", &["n"]).unwrap();
    assert_eq!(db.catalog.list_missing_calls(function), ["pgsodium.create_key", "pgsodium.key"]);
    check(db, "select stash(0)", "(0)");
    check(db, "select stash(1)", "0A000");
    // Without the extension, its table is an ordinary missing one.
    check(db, "select stash(2)", "(-1)");
    // A script is still refused before any of it runs.
    let block = "do $$ begin perform pgsodium.create_key('a'); end $$";
    assert_eq!(aerodb_sql::SqlStatement::parse(block).unwrap_err().code, "0A000");
}

#[test]
fn a_database_setting_is_readable_only_after_the_call_has_set_it() {
    let db = &mut set_up(
        "create function read_mode(is_own bool) returns text language plpgsql as $$ begin
           if is_own then perform set_config('app.mode', 'own', true); end if;
           return current_setting('app.mode', true);
         exception when others then return 'hidden'; end $$",
    );
    db.catalog.add_database_setting("app.mode");
    check(db, "select read_mode(false)", "0A000");
    check(db, "select read_mode(true)", "(own)");
}
