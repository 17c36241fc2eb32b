//! Limits end every call, cannot be caught, and leave nothing behind. No input overflows the stack.

use aerodb_sql::{ErrorKind, SqlStatement, fuzzing};

use crate::differential::CaseGenerator;
use crate::{check, set_up};

/// Runs `test` on a stack that is far smaller than any of the server's.
fn run_on_small_stack(test: fn()) {
    std::thread::Builder::new().stack_size(128 << 10).spawn(test).unwrap().join().unwrap();
}

#[test]
fn runaway_work_fails_uncatchably() {
    run_on_small_stack(|| {
        let db = &mut set_up(
            "create table t (n int); create table echo (n int);
             create function deep(n int) returns int language sql return deep(n + 1);
             create function selfish(n int default selfish()) returns int language sql return n;
             create function again() returns trigger language plpgsql as $$ begin insert into echo values (1); return new; end $$;
             create trigger again after insert on echo for each row execute function again()",
        );
        db.limits.steps_max = 50_000;
        for body in [
            "loop end loop",
            "loop begin perform 1 / 0; exception when others then null; end; end loop",
            "loop begin perform missing; exception when others then null; end; end loop",
            "perform deep(0)",
            "perform selfish()",
            "insert into echo values (1)",
            "loop insert into t values (1); end loop",
            "loop perform net.http_post('u'); end loop",
            "perform count(*) from generate_series(1, 999) a, generate_series(1, 999) b",
            "perform generate_series(1, 2000000000)",
            "perform (with recursive c as (select 1 union all select 1 from c) select count(*) from c)",
            "perform repeat('ab', 2000000000)",
            "perform lpad('', 2000000000)",
            "perform replace(repeat('a', 9000), 'a', repeat('b', 9000))",
            "perform regexp_replace(repeat('a', 300), '', repeat('b', 9000), 'g')",
            "perform repeat('a', 9000) like '%' || repeat('a', 900) || 'b'",
            "perform repeat('a', 9000) ~ '(a{1,30}){1,30}b'",
            "perform repeat('a', 301) ~ '^(a*)(a*)(a*)\\1\\2\\3$'",
            "loop s := s || s; end loop",
            "loop j := jsonb_build_array(j); end loop",
            "loop j := jsonb_build_array(j, j); end loop",
            "select 1 into r; loop select r as a, r as b into r; end loop",
            "loop s := row(s, '\"')::text; end loop",
            "a[1] := 1; a[2000000000] := 1",
        ] {
            let script = format!(
                "do $$ declare s text := 'x'; j jsonb; r record; a int[];
                 begin insert into t values (0); {body}; exception when others or sqlstate '54000' then null; end $$"
            );
            let error = db.run(&script).expect_err(body);
            assert_eq!(error.kind, ErrorKind::Limit, "{body}: {error}");
            check(db, "select count(*) from t", "(0)");
        }
        assert!(db.host.requests.is_empty());
    });
}

#[test]
fn memory_and_rows_have_their_own_limits() {
    let db = &mut set_up("create table t (n int); insert into t select generate_series(1, 500)");
    db.limits.memory_bytes_max = 20_000;
    check(db, "select n from t order by -n limit 1", "(500)");
    check(db, "select count(*) from (select n from t order by -n) sorted", "53200");
    check(
        db,
        "do $$ declare s text; begin for i in 1..50 loop s := repeat('x', 5000); end loop; end $$",
        "",
    );
    db.limits.read_rows_max = 499;
    check(db, "select count(*) from t", "54000");
}

#[test]
fn deep_and_long_input_is_refused() {
    run_on_small_stack(|| {
        let nest = |open: &str, core: &str, close: &str, count| {
            format!("{}{core}{}", open.repeat(count), close.repeat(count))
        };
        for count in [12, 45, 95, 900, 5_000] {
            for source in [
                format!("select {}", nest("(", "1", ")", count)),
                format!("select {}", nest("(select ", "1", ")", count)),
                format!("select {}", nest("not ", "true", "", count)),
                format!("select {}", nest("", "1", " + 1", count)),
                format!("select {}", nest("", "1", "::int", count)),
                format!("select 1::int{}", "[]".repeat(count)),
                format!("select {}", nest("case when true then ", "1", " end", count)),
                format!("select {}", nest("case ", "", "", count)),
                format!("select {}", nest("position(", "", "", count)),
                format!("select {}", nest("nullif(", "1", ", 2)", count)),
                format!("select '{}'::jsonb", nest("[", "", "]", count)),
                format!("select 1 from {}", nest("(", "t", ")", count)),
                format!("select 1 from {}", nest("t join ", "t", " on true", count)),
                format!("select 1 from t{}", ", (select 1)".repeat(count)),
                nest("", "select 1, 2", " union select 1, 2", count),
                format!("do $$ {} $$", nest("begin ", "", "end; ", count)),
            ] {
                fuzzing::fuzz_interpreter(source.as_bytes());
            }
        }
        let error = SqlStatement::parse(&format!("select 1{}", " + 1".repeat(5_000))).unwrap_err();
        assert_eq!(error.code, "54001");
    });
}

#[test]
fn a_panic_fails_only_the_call() {
    let db = &mut set_up("create table t (n int); create table broken (n int)");
    db.host.policies.insert("broken".to_owned(), |_, _, _| panic!("a bug in the host"));
    db.host.sign_in(None);
    let script = "do $$ begin insert into t values (1); insert into broken values (1); exception when others then null; end $$";
    assert_eq!(db.run(script).unwrap_err().kind, ErrorKind::Panic);
    check(db, "select count(*) from t", "(0)");
}

#[test]
fn work_units_do_not_depend_on_caches() {
    let db = &mut set_up(
        "create function f(s text) returns bool language plpgsql as $$ begin return s ~ '^[a-z]+$'; end $$",
    );
    let units = [(); 2].map(|()| db.call("f", r#"{"s": "abc"}"#).map(|_| db.last_units).unwrap());
    assert_eq!(units[0], units[1]);
}

/// Generated statements with swapped, dropped and extreme tokens must fail with ordinary errors.
#[test]
fn mutated_statements_never_panic() {
    const EXTREMES: [&str; 12] = [
        "null",
        "2147483647",
        "-2147483648",
        "9223372036854775807",
        "1e308::float8",
        "'NaN'::float8",
        "''",
        "'é'",
        "row(1, 'a')",
        "array[]::int[]",
        "samples",
        "*",
    ];
    let mut database = aerodb_sql::testing::MemoryDatabase::default();
    let schema = aerodb_sql::split_script(include_str!("differential/cases.sql")).unwrap();
    database.run(&schema[..8].join(";")).unwrap();
    database.limits.steps_max = 20_000;
    let mut generator =
        CaseGenerator::new(crate::differential::read_setting("AERODB_SQL_SEED", 1) as u64);
    for number in 0..crate::differential::read_setting("AERODB_SQL_CASES", 1_000) {
        let templates = [
            "select «any» from samples",
            "select «any» from samples",
            "«query»",
            "«write»",
            "«function»; select f()",
        ];
        let source = generator
            .expand(templates[number % templates.len()], 2)
            .replace('(', " ( ")
            .replace(')', " ) ")
            .replace(',', " , ");
        let mut words: Vec<_> = source.split_whitespace().collect();
        let names: Vec<_> =
            (0..words.len()).filter(|at| words[*at].len() == 1 && words[*at] >= "a").collect();
        let at = if names.is_empty() || number % 3 == 0 {
            generator.draw(words.len())
        } else {
            names[generator.draw(names.len())]
        };
        words[at] = if generator.draw(3) == 0 {
            words[generator.draw(words.len())]
        } else {
            EXTREMES[generator.draw(EXTREMES.len())]
        };
        let source = words.join(" ");
        fuzzing::fuzz_parser(source.as_bytes());
        assert!(
            database.run(&source).err().is_none_or(|error| error.kind != ErrorKind::Panic),
            "{source}"
        );
    }
}
