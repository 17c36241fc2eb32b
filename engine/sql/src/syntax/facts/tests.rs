//! Tests that [`CodeFacts`] come from parsed syntax, so keywords in comments, ordinary strings and
//! column names do not count.

use super::{CodeFacts, CodeFeature};

#[test]
fn a_copy_writes_its_table() {
    for script in ["copy t (a) from stdin", "copy t from rows '1' ()"] {
        assert_eq!(CodeFacts::of_script(script).writes.len(), 1, "{script}");
    }
}

#[test]
fn only_written_tables_are_targets() {
    for (script, expected) in [
        ("insert into public.a select * from b; -- update c", "public.a"),
        ("select 'update notes set a = 1' from t for update nowait", ""),
        ("with gone as (delete from a using b returning 1) select 1", "a"),
        ("do $$ begin delete from only \"D\" using e; truncate table f, g; end $$", "D f g"),
        ("do $$ begin raise notice 'delete from a'; end $$", ""),
        ("do $$ declare q text := 'update a set ' || f(); begin execute q; end $$", "a"),
        ("do $$ begin execute format('delete from s.%1$I', f()); end $$", "s.aerodb_computed"),
        ("create function f() returns void language sql as 'delete from a'", "a"),
    ] {
        let writes = CodeFacts::of_script(script).writes;
        let names: Vec<_> = writes.iter().map(ToString::to_string).collect();
        assert_eq!(names.join(" "), expected, "{script}");
    }
}

#[test]
fn an_assignment_to_a_part_assigns_its_column() {
    let facts = CodeFacts::of_script("update t set a = x, b[x] = 1, c.x = 2, d[1].x = 3");
    assert_eq!(Vec::from_iter(facts.assigned_columns), ["a", "b", "c", "d"]);
}

#[test]
fn only_relations_are_read() {
    assert!(CodeFacts::of_expression("extract(day from a) is distinct from b").reads.is_empty());
    assert!(CodeFacts::of_script("update a set b = 1, a = 2").reads.is_empty());
    assert_eq!(CodeFacts::of_script("select from a, (b cross join c), f()").reads.len(), 3);
}

#[test]
fn a_definition_is_a_statement() {
    for (body, expected) in [
        ("perform case when true then drop else 0 end from prices", false),
        ("raise notice 'drop table a'; execute 'select 1'", false),
        ("if true then drop table a; end if", true),
        ("execute '/* first */ drop table ' || f()", true),
    ] {
        let facts = CodeFacts::of_script(&format!("do $$ begin {body}; end $$"));
        assert_eq!(facts.has(CodeFeature::Definition), expected, "{body}");
    }
}

#[test]
fn the_names_of_settings_are_evaluated() {
    let facts = CodeFacts::of_script(
        "create policy p on t using (current_setting('Request.' || 'path') = 'request.method')
         with check (current_setting('app.' || name) = '')",
    );
    assert_eq!(Vec::from_iter(facts.read_settings), [None, Some("request.path".to_owned())]);
}

#[test]
fn the_last_change_of_a_role_setting_counts() {
    for (script, expected) in [
        ("select 1 /* alter role a set b.c = 1 */", None),
        ("alter role a in database d set \"B.c\" to '--'", Some(true)),
        ("do $$ begin alter role a set b.c = 1; alter role a reset b.c; end $$", Some(false)),
        ("do $$ begin execute format('alter role a set b.c = %L', f()); end $$", Some(true)),
    ] {
        let settings = CodeFacts::of_script(script).role_settings;
        assert_eq!(settings.get("b.c").copied(), expected, "{script}");
    }
}

#[test]
fn literal_arguments_name_sequences_and_configurations() {
    let facts = CodeFacts::of_expression(r#"'nextval(a)' || NEXTVAL ('s."a_b"'::regclass)"#);
    assert!(facts.can_advance("s", "a_b") && !facts.can_advance("s", "a"));
    for source in [
        "setweight(to_tsvector('german', a), 'A') || to_tsvector('simple', b)",
        r#"to_tsvector(a || b) || "to_tsvector"('german'::"regconfig", (c)::text)"#,
        "pg_catalog.to_tsvector('german'::regconfig, a)",
    ] {
        let configuration = CodeFacts::of_expression(source).search_configuration;
        assert_eq!(configuration.as_deref(), Some("german"), "{source}");
    }
}
