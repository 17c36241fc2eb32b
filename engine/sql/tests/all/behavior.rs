//! What applications rely on, and what the interpreter promises to its host.

use aerodb_sql::testing::MemoryDatabase;
use aerodb_sql::{JsonValue, SqlCaller, SqlLimits, SqlStatement, SqlValue};

use crate::{check, set_up};

const ADA: &str = "00000000-0000-4000-8000-00000000000a";
const BEN: &str = "00000000-0000-4000-8000-00000000000b";

fn is_caller(caller: &SqlCaller, user: &SqlValue) -> bool {
    caller.claims.as_ref().and_then(|claims| claims.get("sub")) == Some(&user.to_json().unwrap())
}

/// Lets each user read and write the rows whose second column is their id.
fn restrict_to_owner(database: &mut MemoryDatabase, table: &str) {
    database.host.policies.insert(table.to_owned(), |caller, _, row| is_caller(caller, &row[1]));
}

fn call(database: &mut MemoryDatabase, name: &str, arguments: &str) -> String {
    database.call(name, arguments).unwrap_or_else(|error| error.code.to_string())
}

#[test]
fn triggers_stamp_fill_and_guard_rows() {
    let db = &mut set_up(
        "create sequence invoice_numbers;
         create table invoices (id int generated always as identity primary key, issuer uuid default auth.uid(),
           title text, code text not null unique, is_paid bool default false, edited timestamptz, seen timestamp);
         create function number_invoice() returns trigger language plpgsql as $$ begin
           new.code = upper(regexp_replace(new.title, '\\W+', '_', 'g')) || lpad(nextval('invoice_numbers')::text, 3, '0');
           return new; end $$;
         create function guard_invoice() returns trigger language plpgsql as $$ begin
           if new.is_paid <> old.is_paid and auth.role() = 'authenticated' then raise 'ask billing'; end if;
           if new.title = 'gift' then new.issuer := gen_random_uuid(); end if;
           new.edited := now(); return new; end $$;
         create trigger a before insert on invoices for each row execute function number_invoice();
         create trigger b before update on invoices for each row execute procedure guard_invoice();
         create trigger c before update on invoices for each row execute function extensions.moddatetime(seen);",
    );
    restrict_to_owner(db, "invoices");
    db.host.sign_in(Some(ADA));
    check(
        db,
        "insert into invoices (title) values ('roof, east') returning id, code",
        "(1,ROOF_EAST001)",
    );
    check(
        db,
        "update invoices set edited = '2001-01-01' returning edited = now(), seen = now()",
        "(t,t)",
    );
    check(db, "update invoices set is_paid = true", "P0001");
    // The policy applies to the row as the trigger left it.
    check(db, "update invoices set title = 'gift'", "42501");
    check(db, "insert into invoices (id, title) values (5, 'x')", "428C9");
    db.host.sign_in(Some(BEN));
    check(
        db,
        "insert into invoices (title) values ('b') on conflict (code) do nothing returning id",
        "(2)",
    );
    check(
        db,
        "insert into invoices overriding system value values (1, default, 'c') on conflict (id) do update set title = 'mine'",
        "42501",
    );
}

#[test]
fn a_webhook_names_the_columns_that_it_omits() {
    let db = &mut set_up(
        "create table notes (id int primary key, title text, body text);
         create trigger hook after insert on notes for each row
           execute function supabase_functions.http_request('https://example.com', 'POST');",
    );
    let script =
        "insert into notes values (1, 'a', repeat('x', 300000)); select count(*) from notes";
    check(db, script, "(1)");
    let body = &db.host.requests[0].body;
    assert_eq!(body.get("omitted_columns").unwrap().to_string(), r#"["body"]"#);
    let record = body.get("record").unwrap();
    assert!(record.get("title").is_some() && record.get("body").is_none());
}

#[test]
fn an_insert_fires_definer_triggers_atomically() {
    let db = &mut set_up(
        "create table auth.users (id uuid primary key, email text, raw_user_meta_data jsonb);
         create table members (handle text unique, id uuid references auth.users on delete cascade);
         create function enroll() returns trigger language plpgsql security definer set search_path = '' as $$ begin
           perform net.http_post(url := 'https://example.com/joined', body := to_jsonb(new));
           insert into public.members values (coalesce(new.raw_user_meta_data->>'handle', split_part(new.email, '@', 1)), new.id);
           return null; end $$;
         create trigger enroll after insert on auth.users for each row execute function enroll();
         create trigger hook after delete on members for each row
           execute function supabase_functions.http_request('https://example.com/left', 'POST', '{}', '{}', '500');",
    );
    db.host.policies.insert("members".to_owned(), |_, operation, _| operation.is_none());
    db.host.sign_in(None);
    let sign_up = |id, email| {
        format!("insert into auth.users (id, email) values ('{id}', '{email}') returning email")
    };
    check(db, &sign_up(ADA, "ada@example.com"), "(ada@example.com)");
    check(db, &sign_up(BEN, "ada@example.org"), "23505");
    check(db, "select handle, (select count(*) from auth.users) from members", "(ada,1)");
    check(db, "delete from auth.users; select count(*) from members", "(0)");
    let sent: Vec<_> = db
        .host
        .requests
        .iter()
        .map(|it| (&*it.url, it.body.get("type").map(ToString::to_string)))
        .collect();
    assert_eq!(
        sent,
        [
            ("https://example.com/joined", None),
            ("https://example.com/left", Some("\"DELETE\"".to_owned()))
        ]
    );
}

const BOOKINGS: &str = "
    create table shows (id int primary key, seats int check (seats >= 0));
    create table bookings (show int references shows, guest uuid not null, primary key (show, guest));
    insert into shows values (1, 1), (2, 1000000);
    create function book(wanted int, guest uuid default auth.uid()) returns int language plpgsql security definer as $$
    declare free int; begin
      update shows set seats = seats - 1 where id = wanted and seats > 0 returning seats into free;
      if not found then raise exception 'sold out'; end if;
      insert into bookings values (wanted, guest);
      return free;
    exception when unique_violation then return -1; end $$;
    create function count_bookings() returns bigint language sql stable as 'select count(*) from bookings';
    create function count_all() returns bigint language sql security definer return count_bookings();";

#[test]
fn rpc_respects_definers_and_grants() {
    let db = &mut set_up(BOOKINGS);
    restrict_to_owner(db, "bookings");
    db.host.sign_in(Some(ADA));
    assert_eq!(call(db, "book", r#"{"wanted": "2"}"#), "999999");
    assert_eq!(call(db, "book", r#"{"wanted": 2}"#), "-1");
    assert_eq!(call(db, "book", r#"{"wanted": 1}"#), "0");
    db.host.sign_in(Some(BEN));
    assert_eq!(call(db, "book", r#"{"wanted": 1}"#), "P0001");
    assert_eq!(call(db, "book", r#"{"other": 1}"#), "42883");
    // Rights return to the caller's after a definer, also after its error.
    check(
        db,
        "select count_all(), count_bookings(), (select seats from shows where id = 2)",
        "(2,0,999999)",
    );
    check(
        db,
        "do $$ begin perform book(1); exception when others then assert count_bookings() = 0; end $$",
        "",
    );
    check(
        db,
        "revoke all on function count_bookings() from public, authenticated; select count_all()",
        "(2)",
    );
    check(
        db,
        "create or replace function count_bookings() returns bigint language sql return 1; select count_bookings()",
        "42501",
    );
    check(
        db,
        "grant execute on all functions in schema public to authenticated; select count_bookings()",
        "(1)",
    );
    db.host.allows_definers = false;
    assert_eq!(call(db, "count_all", "{}"), "42501");
}

#[test]
fn writes_are_inferred_from_the_call_graph() {
    let db = &mut set_up(BOOKINGS);
    db.run(
        "create sequence s;
         create function ping(n int) returns int language sql return pong(n);
         create function pong(n int) returns int language sql return ping(n) + missing(n);
         create function indirect() returns int language sql stable as 'select 1 from book(1)';
         create function by_default(n bigint default nextval('s')) returns bigint language sql return n;",
    )
    .unwrap();
    let writers = db.catalog.functions().filter(|it| db.catalog.can_call_write(it));
    assert_eq!(
        writers.map(|it| it.name().1).collect::<Vec<_>>(),
        ["book", "by_default", "indirect"]
    );
    assert_eq!(
        db.catalog.list_missing_calls(db.catalog.find_rpc("public", "pong", &["n"]).unwrap()),
        ["missing"]
    );
    let can_write = |source| db.catalog.can_statement_write(&SqlStatement::parse(source).unwrap());
    assert!(can_write("select net.http_post('u')") && !can_write("select * from shows for update"));
    db.limits = SqlLimits::READING;
    check(db, "select book(2, gen_random_uuid())", "54000");
}

#[test]
fn reading_functions_return_tables_and_nearest_rows() {
    let db = &mut set_up(
        "create table notes (id int, topic text, embedding vector(2));
         insert into notes values (1, 'a', '[1,0]'), (2, 'a', '[0,1]'), (3, 'b', array[3, 4]);
         create function similar_notes(query vector(2), topics text[], amount int = 2) returns table (id int, score numeric)
         language sql as $$ select id, round((1 - (embedding <=> query))::numeric, 1) from notes
           where topic = any(topics) order by embedding <=> query limit amount $$",
    );
    let rows = call(db, "similar_notes", r#"{"query": [1, 0], "topics": ["a", "b"]}"#);
    assert_eq!(rows, r#"[{"id": 1, "score": 1.0}, {"id": 3, "score": 0.6}]"#);
    check(
        db,
        "select embedding <-> '[0,0]', embedding <#> '[1,1]' from notes where id = 3",
        "(5,-7)",
    );
    check(db, "insert into notes values (4, 'c', '[1,2,3]')", "22000");
}

#[test]
fn schemaless_fields_are_dynamically_typed() {
    let db = &mut set_up(
        "create schemaless table docs (id text primary key, check (size is null or size <> 13));
         create function double_size() returns trigger language plpgsql as $$ begin new.twice := new.size * 2; return new; end $$;
         create trigger t before update on docs for each row execute function double_size();
         insert into docs (id, size, meta) values ('a', 1.5, '{\"k\": 1}'::jsonb), ('b', 4, null), ('c', 'large', null)",
    );
    check(
        db,
        "select id, size + 1, meta ->> 'k' from docs where size = 1.5 or size in (4, 5) order by size",
        "(a,2.5,1) (b,5,)",
    );
    check(db, "select upper(size), absent is null from docs where size = 'large'", "(LARGE,t)");
    check(db, "select sum(size) from docs where id < 'c'", "(5.5)");
    check(db, "select sum(size) from docs", "22P02");
    check(db, "update docs set size = 13 where id = 'b'", "23514");
    check(
        db,
        "update docs d set size = 5 where id = 'b' returning to_jsonb(d) = '{\"id\":\"b\",\"meta\":null,\"size\":5,\"twice\":10}'",
        "(t)",
    );
    check(db, "select size from docs a, docs b", "42702");
}

#[test]
fn rows_round_trip_through_documents() {
    let db = set_up(
        "create schemaless table t (a numeric, b numeric(30, 2), c timestamptz, d vector, e bytea, f float8[])",
    );
    let row_type = &db.catalog.table("public", "t").unwrap().row_type;
    let store = |text: &str| {
        let stored = row_type
            .read_document(&JsonValue::parse(text).unwrap(), &mut |_| Ok(()))
            .and_then(|row| row_type.write_document(&row));
        stored.map_or_else(|error| error.code.to_string(), |document| document.to_string())
    };
    assert_eq!(
        store(
            r#"{"a": 0.33333333333333333333, "b": "1.005", "c": "2026-03-01T10:00+01:00", "d": "[1,2]", "e": "\\x01", "f": [0.1, null], "z": 1}"#
        ),
        r#"{"a": 0.333333333333333, "b": 1.01, "c": "2026-03-01T09:00:00+00:00", "d": [1, 2], "e": "\\x01", "f": [0.1, null], "z": 1}"#
    );
    assert_eq!(store(r#"{"b": 1234567890123456.78}"#), "22003");
    assert_eq!(
        store(r#"{"a": "-Infinity", "f": ["NaN", "Infinity"]}"#),
        r#"{"a": "-Infinity", "b": null, "c": null, "d": null, "e": null, "f": ["NaN", "Infinity"]}"#
    );
}

#[test]
fn scans_reach_indexes() {
    let db = &mut set_up(
        "create table teams (id int primary key, name text);
         create table players (id int primary key, team int index, score int);
         insert into teams select g, 't' || g from generate_series(1, 20) g;
         insert into players select g, g % 20 + 1, g from generate_series(1, 100) g",
    );
    for (query, examined) in [
        ("select * from players where id = 7::bigint", 1),
        ("select * from players where 98 < id", 2),
        ("select * from players where id in (1, 2, 3)", 3),
        ("select * from players order by id desc limit 3", 3),
        ("select * from players p join teams t on t.id = p.team where t.id = 4", 6),
        (
            "select * from teams t left join players p on p.team = t.id where t.id between 1 and 2",
            12,
        ),
        ("select * from players p join teams t on t.name = p.score::text", 120),
        ("select * from (select team, count(*) from players group by team) v where team = 3", 5),
        ("select exists (select 1 from players)", 1),
        ("update players set score = 0 where team in (select id from teams where id = 1)", 6),
    ] {
        db.host.examined_rows = 0;
        db.run(query).unwrap();
        assert_eq!(db.host.examined_rows, examined, "{query}");
    }
}

#[test]
fn a_trigger_cannot_cause_a_lost_update() {
    let db = &mut set_up(
        "create table t (id int primary key, n int); insert into t values (1, 0), (2, 0);
         create function touch_other() returns trigger language plpgsql as $$
           begin update t set n = n + 10 where id = 2; return new; end $$;
         create trigger a before update on t for each row when (old.id = 1) execute function touch_other()",
    );
    check(db, "update t set n = n + 1", "27000");
    check(db, "update t set n = n + 1 where id = 1; select n from t order by id", "(1) (10)");
    check(db, "drop function touch_other", "2BP01");
    check(db, "drop function touch_other cascade; update t set n = 0 returning n", "(0) (0)");
    check(
        db,
        "with gone as (delete from t returning id) insert into t (id) select id from gone",
        "",
    );
}

#[test]
fn dynamic_sql_has_the_rights_and_limits_of_its_function() {
    let db = &mut set_up(BOOKINGS);
    db.run(&format!(
        "insert into bookings values (1, '{ADA}'), (2, '{BEN}');
         create function ask(source text) returns text language plpgsql stable as $$
           declare reply text; begin execute source into reply; return reply; end $$;
         create function spin() returns void language plpgsql as $$
           begin for i in 1..2000 loop execute 'select 1'; end loop; end $$"
    ))
    .unwrap();
    let can_write = |name| db.catalog.can_statement_write(&SqlStatement::parse(name).unwrap());
    assert!(can_write("select spin()") && !can_write("select ask('')"));
    restrict_to_owner(db, "bookings");
    db.host.sign_in(Some(ADA));
    check(db, "select ask('select count(*) from bookings')", "(1)");
    check(db, "select ask('delete from bookings returning 1')", "0A000");
    check(db, "select ask('drop table bookings')", "0A000");
    check(db, "select ask(repeat(' ', 70000))", "54001");
    check(db, "select spin()", "54000");
}

#[test]
fn an_administrative_statement_is_reported_and_fails_when_it_is_reached() {
    let db = &mut set_up(
        "create function reset(is_admin bool) returns void language plpgsql as $$ begin
           if not is_admin then raise insufficient_privilege; end if;
           alter table t add b int; execute format('drop table %I', 't');
         exception when feature_not_supported then null; end $$",
    );
    let function = db.catalog.find_rpc("public", "reset", &["is_admin"]).unwrap();
    assert_eq!(
        db.catalog.list_missing_calls(function),
        ["ALTER in a function", "DROP in a function"]
    );
    assert_eq!(call(db, "reset", r#"{"is_admin": false}"#), "42501");
    assert_eq!(call(db, "reset", r#"{"is_admin": true}"#), "0A000");
}

#[test]
fn deferred_triggers_fire_when_the_call_ends() {
    let db = &mut set_up(
        "create table entries (amount int);
         create function require_balance() returns trigger language plpgsql as $$ begin
           if (select sum(amount) from entries) <> 0 then raise check_violation; end if; return null; end $$;
         create constraint trigger balanced after insert on entries deferrable initially deferred
           for each row execute function require_balance()",
    );
    check(
        db,
        "do $$ begin insert into entries values (5); insert into entries values (-5); end $$",
        "",
    );
    check(
        db,
        "do $$ begin insert into entries values (1); exception when others then null; end $$",
        "23514",
    );
    check(db, "select count(*) from entries", "(2)");
}

#[test]
fn before_triggers_of_a_cascade_have_the_rights_of_the_owner() {
    let db = &mut set_up(
        "create table lists (id int primary key); create table archive (id int);
         create table cards (id int primary key, list int references lists on delete cascade);
         insert into lists values (1); insert into cards values (1, 1), (2, 1);
         create function archive_card() returns trigger language plpgsql as $$
           begin insert into archive values (old.id); return old; end $$;
         create trigger a before delete on cards for each row execute function archive_card()",
    );
    db.host.policies.insert("archive".to_owned(), |_, operation, _| operation.is_none());
    db.host.sign_in(Some(ADA));
    check(db, "delete from cards", "42501");
    check(db, "delete from lists; select count(*) from archive", "(2)");
}

#[test]
fn unsupported_syntax_is_refused_at_definition_with_a_position() {
    for statement in [
        "delete from t where current of c",
        "perform xmlelement(name a)",
        "perform 1 from t tablesample system (1)",
        "perform '1'::money",
        "delete from t limit 1",
    ] {
        let source = format!(
            "create function f() returns setof int language plpgsql as $$\nbegin\n  {statement};\nend $$"
        );
        let error = SqlStatement::parse(&source).unwrap_err();
        assert_eq!(
            (error.code.as_str(), error.position.map(|at| at.line), error.hint.is_some()),
            ("0A000", Some(3), true),
            "{statement}: {error}"
        );
    }
}
