//! Built-in functions and types that come from PostgreSQL's extensions, or that store a text form.

use super::{check, describe, set_up};

#[test]
fn functions_return_what_postgresql_returns() {
    let db = &mut set_up("create type size as enum ('small', 'medium', 'large')");
    let lines: Vec<_> = include_str!("library.txt").lines().skip(1).collect();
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
