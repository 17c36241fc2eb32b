//! What a project in Supabase becomes, as `pg_dump` prints it and as people write it.

use aerodb_ddl::{AccessOptions, ColumnKind, SourceKind, SqlStatement, read_source};
use serde_json::{Value, json};
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::tokenizer::{Token, Tokenizer};

use super::*;
use crate::{CollectionPlan, ProjectPlan};

/// A schema of statements between which a line is empty.
fn schema(sql: &str) -> SourceDatabase {
    read(sql, SourceKind::Files)
}

fn read(sql: &str, kind: SourceKind) -> SourceDatabase {
    let mut line = 1;
    let statements = sql.split("\n\n").map(|text| {
        let place = format!("schema.sql:{line}");
        line += text.matches('\n').count() + 2;
        SqlStatement { text: text.trim_end().trim_end_matches(';').to_owned(), place }
    });
    read_source(statements.collect(), kind, &AccessOptions::default()).unwrap()
}

fn project() -> ProjectPlan {
    plan_fallback(&read(include_str!("tests/project.sql"), SourceKind::Dump)).plan
}

fn collection<'p>(plan: &'p ProjectPlan, name: &str) -> &'p CollectionPlan {
    plan.collections.iter().find(|collection| collection.name == name).unwrap()
}

/// The policies that `policy` on a table of teams and members becomes, without their names, and the
/// first note about it.
fn translated(policy: &str) -> (Vec<Value>, String) {
    let tables = "create table todos (id bigint primary key, team_id bigint references teams, owner uuid, title text not null,
          open boolean, tags text[], done_at timestamptz, n int, email text, data jsonb,
          many boolean generated always as (n > 3) stored)

create table teams (id bigint primary key, name text)

create table members (id uuid primary key, team_id bigint not null references teams, user_id uuid not null, role text, mail citext)

create table blocks (who uuid, host uuid, mail citext)

alter table todos enable row level security

alter table todos force row level security";
    let schema = schema(&format!("{tables}\n\ncreate policy p on todos {policy}"));
    let plan = plan_fallback(&schema).plan;
    let todos = collection(&plan, "todos");
    let body = |body: &Value| {
        let mut body = body.clone();
        body.as_object_mut().unwrap().remove("name");
        body
    };
    let notes = todos.notes.iter().chain(&plan.notes);
    let note = notes
        .filter(|note| note.subject.to_string() == "policy \"p\"")
        .map(|note| note.text.clone())
        .next();
    (todos.policies.iter().map(body).collect(), note.unwrap_or_default())
}

#[test]
fn tables_of_a_dump_become_collections() {
    let plan = project();
    let names: Vec<_> = plan.collections.iter().map(|it| it.name.as_str()).collect();
    assert_eq!(names, ["codes", "logs", "profiles", "teams", "members", "todos"]);
    let todos = collection(&plan, "todos");
    assert_eq!(
        Value::Object(todos.definition.clone()),
        json!({
            "ids": "integer",
            "schema": {
                "type": "object",
                "properties": {
                    "team_id": { "type": ["string", "null"] },
                    "user_id": { "type": ["string", "null"], "format": "uuid" },
                    "title": { "type": "string" },
                    "state": { "type": "string", "enum": ["draft", "open", "done"] },
                    "price": { "type": ["number", "null"], "minimum": 0, "exclusiveMaximum": 1000 },
                    "tags": { "type": ["array", "null"], "items": { "type": ["string", "null", "array"] } },
                    "is_public": { "type": ["boolean", "null"] },
                    "due": { "type": ["string", "null"], "format": "date" },
                    "seats": { "type": ["integer", "null"], "exclusiveMinimum": 0 },
                    "inserted_at": { "type": "string", "format": "date-time" },
                    "updated": { "type": ["string", "null"] },
                    "deleted_at": { "type": ["string", "null"], "format": "date-time" },
                    "score": { "type": ["integer", "null"], "minimum": 1, "maximum": 5 },
                    "total": { "type": ["number", "null"] },
                    "editors": { "type": ["array", "null"], "items": { "type": ["string", "null", "array"], "format": "uuid" } },
                },
                "required": ["title", "state", "inserted_at"],
            },
            "defaults": {
                "user_id": "$auth.uid", "state": "draft", "tags": [], "is_public": false, "inserted_at": "$now",
            },
        })
    );
    assert_eq!(
        todos.references,
        [
            json!({ "field": "team_id", "collection": "teams", "on_delete": "set_null" }),
            json!({ "field": "user_id", "collection": "_users", "on_delete": "restrict" }),
        ]
    );
    let field = |path: &str, order: &str| json!({ "path": path, "order": order });
    assert_eq!(
        todos.indexes,
        [
            json!({
                "name": "todos_live", "fields": [field("team_id", "asc"), field("title", "asc")], "unique": true,
                "filter": { "deleted_at": null },
            }),
            json!({ "name": "todos_title", "fields": [field("title.$lower", "asc")], "unique": true }),
            json!({ "name": "todos_state", "fields": [field("state", "asc"), field("inserted_at", "desc")] }),
            json!({ "name": "todos_tags", "fields": [field("tags", "asc")] }),
        ]
    );
    let members = collection(&plan, "members");
    assert_eq!(members.indexes[0]["name"], "members_pkey");
    assert_eq!(collection(&plan, "codes").definition["id_name"], "Code");
    let notes: Vec<_> = todos.notes.iter().map(|note| note.subject.to_string()).collect();
    assert_eq!(notes, ["column total"]);
    assert!(
        collection(&plan, "logs").notes.iter().any(|note| note.text.contains("SECURITY IS OFF"))
    );
    let others: Vec<_> = plan.notes.iter().map(|note| note.subject.to_string()).collect();
    assert_eq!(
        others,
        ["function is_admin", "view or function open_todos", "trigger touch on todos"]
    );
    let query = json!({ "query": "todos?select=id,title&state=eq.open" });
    assert_eq!(plan.queries, [("open_todos".to_owned(), query)]);
}

/// Statements of a dump as `--quote-all-identifiers` writes them. Keywords are in capitals there,
/// and of the other words only these have no quotes.
fn quoted(sql: &str) -> String {
    const UNQUOTED: [&str; 17] = [
        "bigint",
        "boolean",
        "character",
        "double",
        "false",
        "integer",
        "numeric",
        "precision",
        "real",
        "smallint",
        "time",
        "timestamp",
        "true",
        "varying",
        "with",
        "without",
        "zone",
    ];
    let tokens = Tokenizer::new(&PostgreSqlDialect {}, sql).with_unescape(false).tokenize();
    let written = |token: &Token| match token {
        Token::Word(word)
            if word.quote_style.is_none()
                && word.value.starts_with(|first: char| first.is_ascii_lowercase())
                && !UNQUOTED.contains(&&*word.value) =>
        {
            format!("\"{}\"", word.value)
        }
        other => other.to_string(),
    };
    tokens.unwrap().iter().map(written).collect()
}

#[test]
fn quoted_names_change_nothing() {
    let more = include_str!("tests/project.sql").to_owned()
        + "
CREATE TABLE public.kinds (
    id uuid DEFAULT gen_random_uuid() NOT NULL,
    color character(7) DEFAULT '#336699'::bpchar,
    data json,
    raw bytea,
    net inet,
    at time without time zone,
    long interval,
    words tsvector,
    flags jsonb[] DEFAULT '{}'::jsonb[],
    CONSTRAINT kinds_color_check CHECK ((color ~ '^#'::text)),
    CONSTRAINT kinds_net_check CHECK (((net)::text <> ''::text))
);

CREATE FUNCTION public.names() RETURNS SETOF text
    LANGUAGE sql STABLE
    AS $$ select name from public.teams $$;

CREATE INDEX kinds_words ON public.kinds USING gin (words);
";
    let plan =
        |sql: &str| serde_json::to_value(plan_fallback(&read(sql, SourceKind::Dump)).plan).unwrap();
    let quoted = quoted(&more);
    assert!(quoted.contains("\"meta\" \"jsonb\" DEFAULT '{}'::\"jsonb\""), "{quoted}");
    assert_eq!(plan(&quoted), plan(&more));
}

#[test]
fn views_with_aggregates_become_stored_queries() {
    let table = "create table reviews (id int primary key, product_id int, stars int, body text)";
    let query = |view: &str| {
        let schema = schema(&format!("{table}\n\ncreate view v as {view}"));
        let plan = plan_fallback(&schema).plan;
        assert_eq!(
            plan.queries.is_empty(),
            plan.notes[0].text.contains("not available to `from"),
            "{view}"
        );
        plan.queries.first().map(|(_, query)| query["query"].as_str().unwrap().to_owned())
    };
    assert_eq!(
        query(
            "select r.product_id, avg(r.stars) as stars, count(*) as n from reviews r \
             group by r.product_id"
        ),
        Some("reviews?select=product_id,stars:stars.avg(),n:count()".to_owned())
    );
    for other in [
        "select product_id, max(body) from reviews group by product_id",
        "select avg(stars) from reviews group by product_id",
        "select product_id, count(distinct stars) from reviews group by product_id",
        "select product_id, count(*) from reviews group by product_id having count(*) > 1",
        "select product_id, count(*) from reviews group by product_id order by count(*)",
        "select product_id from reviews group by product_id",
        "select lower(body) from reviews",
    ] {
        assert_eq!(query(other), None, "{other}");
    }
}

#[test]
fn notes_say_what_stands_in_the_place_of_code() {
    let notes = |statements: &str| {
        let tables = "create table t (id int primary key, at timestamptz)";
        let schema = schema(&format!("{tables}\n\n{statements}"));
        let notes = plan_fallback(&schema).plan.notes;
        let texts = notes.iter().map(|note| format!("{} {}", note.text, note.advice));
        texts.collect::<Vec<_>>().join("\n")
    };
    let touch = "create function touch() returns trigger language plpgsql as \
                 $$ begin new.at = now(); return new; end $$";
    let trigger = "create trigger a before update on t for each row execute function touch()";
    let sign_up = "create trigger b after insert on auth.users for each row execute function f()";
    let times = "create trigger c before update on t for each row \
                 execute function extensions.moddatetime('at')";
    let more = touch.replace("return new", "perform f(); return new");
    for (statements, wanted) in [
        (format!("{touch}\n\n{trigger}"), "`_updated_at`"),
        (times.to_owned(), "`_updated_at`"),
        (format!("{more}\n\n{trigger}"), "after the change"),
        (sign_up.to_owned(), "\"profiles\""),
    ] {
        let notes = notes(&statements);
        assert!(notes.contains(wanted), "{statements}: {notes}");
    }
    let plan = project();
    let admin =
        plan.notes.iter().find(|note| note.subject.to_string() == "function is_admin").unwrap();
    assert!(admin.text.contains("inlined into the policies"), "{admin:?}");
}

#[test]
fn columns_say_what_documents_have() {
    let schema = read(include_str!("tests/project.sql"), SourceKind::Dump);
    let table = schema.tables.iter().find(|table| table.key.name == "todos").unwrap();
    let kinds: Vec<_> = table.fields.iter().take(3).cloned().map(|it| (it.name, it.kind)).collect();
    let column = |name: &str, kind| (name.to_owned(), kind);
    assert_eq!(
        kinds,
        [
            column("id", ColumnKind::IntegerId),
            column("team_id", ColumnKind::IntegerId),
            column("user_id", ColumnKind::Text),
        ]
    );
}

#[test]
fn policies_of_a_dump_keep_their_meaning() {
    let plan = project();
    let by_team = |field: &str, more: Value| {
        let mut conditions = json!({ "user_id": "$auth.uid" });
        conditions.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        json!({ "team_id": { "$in": { "$from": "members", "field": field, "where": conditions } } })
    };
    let admins = json!({ "$auth.uid": { "$in": {
        "$from": "profiles", "field": "id", "where": { "id": "$auth.uid", "is_admin": true },
    } } });
    let user = ["authenticated"];
    assert_eq!(
        collection(&plan, "todos").policies,
        [
            json!({ "name": "Public or mine", "operation": "select", "roles": ["anon"], "using": { "is_public": true } }),
            json!({ "name": "Public or mine 2", "operation": "select", "roles": user, "using": { "$or": [
                { "is_public": true }, { "user_id": "$auth.uid" }, { "editors": "$auth.uid" },
            ] } }),
            json!({ "name": "admins", "operation": "all", "roles": user, "using": admins }),
            json!({ "name": "claim", "operation": "select", "roles": user,
                "using": { "$auth.claims.app_metadata.role": { "$eq": "auditor", "$not": { "$type": "array" } } } }),
            json!({ "name": "member fn", "operation": "insert", "roles": user, "check": by_team("team_id", json!({})) }),
            json!({ "name": "mfa", "operation": "update", "roles": user, "kind": "restrictive",
                "using": { "$auth.aal": "aal2" } }),
            json!({ "name": "my teams", "operation": "delete", "roles": user, "using": by_team("team_id", json!({})) }),
            json!({ "name": "not done", "operation": "update", "roles": ["anon", "authenticated"], "kind": "restrictive",
                "using": { "state": { "$ne": "done" }, "deleted_at": null } }),
            json!({ "name": "own", "operation": "all", "roles": user, "using": { "user_id": "$auth.uid" },
                "check": { "user_id": "$auth.uid", "state": { "$ne": "done" } } }),
            json!({ "name": "team", "operation": "select", "roles": user, "using": by_team("team_id", json!({})) }),
            json!({ "name": "team in", "operation": "update", "roles": user,
                "using": by_team("team_id", json!({ "role": { "$in": ["owner", "editor"] } })) }),
        ]
    );
    let teams = collection(&plan, "teams");
    assert_eq!(
        teams.policies,
        [
            json!({ "name": "mail", "operation": "select", "roles": ["anon"], "using": { "name": { "$startsWith": "public" } } }),
            json!({ "name": "mail 2", "operation": "select", "roles": user, "using": { "name": { "$startsWith": "public" } } }),
            json!({ "name": "mail 3", "operation": "select", "roles": user, "using": { "name": "$auth.email" } }),
        ]
    );
    let lost =
        teams.notes.iter().find(|note| note.subject.to_string() == "policy \"unlike\"").unwrap();
    assert!(lost.text.contains("created_at") && lost.place.starts_with("schema.sql:"), "{lost:?}");
    assert_eq!(
        plan.file_policies,
        [
            json!({ "name": "avatars", "operation": "select", "roles": ["anon", "authenticated"],
                "using": { "bucket_id": "avatars" } }),
            json!({ "name": "folder", "operation": "all", "roles": user,
                "using": { "bucket_id": "photos", "folders.0": "$auth.uid" } }),
        ]
    );
}

#[test]
fn conditions_hold_for_the_same_documents() {
    let listed = |field: &str| json!({ "$from": "members", "field": field, "where": { "user_id": "$auth.uid" } });
    let signed_up = json!({ "$auth.claims.is_anonymous": { "$nin": [true, "true"] } });
    for (sql, filter) in [
        ("true", json!({})),
        ("owner = auth.uid()", json!({ "owner": "$auth.uid" })),
        ("owner::text = (select auth.jwt() ->> 'sub')", json!({ "owner": "$auth.uid" })),
        (
            "owner = (current_setting('request.jwt.claims', true)::json ->> 'sub')::uuid",
            json!({ "owner": "$auth.uid" }),
        ),
        ("not (owner = auth.uid())", json!({ "owner": { "$nin": ["$auth.uid", null] } })),
        ("title <> 'a' and not open", json!({ "title": { "$ne": "a" }, "open": false })),
        ("open is not true", json!({ "open": { "$ne": true } })),
        ("owner is null or n > 3", json!({ "$or": [{ "owner": null }, { "n": { "$gt": 3 } }] })),
        (
            "not (n between 1 and 3)",
            json!({ "$or": [{ "n": { "$lt": 1 } }, { "n": { "$gt": 3 } }] }),
        ),
        ("n not in (1, 2)", json!({ "n": { "$nin": [1, 2, null] } })),
        ("title in ('$a', 'b')", json!({ "title": { "$in": ["$$a", "b"] } })),
        (
            "auth.role() = 'authenticated' and done_at < now()",
            json!({ "done_at": { "$lt": "$now" } }),
        ),
        ("team_id = 5", json!({ "team_id": "0000000000000005" })),
        (
            "(auth.jwt() -> 'app_metadata' -> 'roles') ? 'chief'",
            json!({ "$auth.claims.app_metadata.roles": "chief" }),
        ),
        ("(auth.jwt() ->> 'is_anonymous')::boolean is false", signed_up.clone()),
        // As Supabase's guide to anonymous users writes it.
        (
            "(( SELECT ((auth.jwt() ->> 'is_anonymous'::text))::boolean AS bool) IS FALSE)",
            signed_up.clone(),
        ),
        ("coalesce((auth.jwt() ->> 'is_anonymous')::boolean, false) is false", signed_up.clone()),
        ("coalesce((auth.jwt() ->> 'is_anonymous')::boolean, false) = false", signed_up.clone()),
        (
            "(select coalesce((auth.jwt() ->> 'is_anonymous')::boolean, false)) is not true",
            signed_up,
        ),
        (
            "coalesce(auth.jwt() -> 'app_metadata' ->> 'role', '') = 'chief'",
            json!({ "$auth.claims.app_metadata.role":
                { "$eq": "chief", "$not": { "$type": "array" } } }),
        ),
        ("coalesce(open, false)", json!({ "open": true })),
        ("coalesce(open, true)", json!({ "open": { "$ne": false } })),
        (
            "coalesce(email, '') <> 'a'",
            json!({ "$or": [{ "email": null }, { "email": { "$nin": ["a", null] } }] }),
        ),
        (
            "not (auth.jwt() -> 'app_metadata' ->> 'blocked')::boolean",
            json!({ "$auth.claims.app_metadata.blocked":
                { "$in": [false, "false"], "$not": { "$type": "array" } } }),
        ),
        ("auth.role() <> 'suspended'", json!({ "$auth.role": { "$nin": ["suspended"] } })),
        (
            "team_id = (select team_id from members where id = auth.uid() limit 1)",
            json!({ "team_id": { "$in": { "$from": "members", "field": "team_id",
                "where": { "id": "$auth.uid" } } } }),
        ),
        (
            "team_id in (select t.id from teams t join members m on m.team_id = t.id \
             where m.user_id = auth.uid() and t.name <> 'x')",
            json!({ "team_id": { "$in": { "$from": "teams", "field": "id", "where": {
                "name": { "$nin": ["x", null] }, "id": { "$in": listed("team_id") } } } } }),
        ),
        // As `pg_dump` writes it.
        (
            "(team_id IN ( SELECT t.id FROM (public.teams t JOIN public.members m \
             ON ((m.team_id = t.id))) WHERE (m.user_id = auth.uid())))",
            json!({ "team_id": { "$in": { "$from": "teams", "field": "id", "where": {
                "id": { "$in": listed("team_id") } } } } }),
        ),
        (
            "exists (select * from members m, teams t where t.id = m.team_id \
             and t.id = todos.team_id and m.user_id = auth.uid())",
            json!({ "team_id": { "$in": { "$from": "teams", "field": "id", "where": {
                "id": { "$in": listed("team_id") } } } } }),
        ),
        (
            "owner in (select b.user_id from members a join members b on b.team_id = a.team_id \
             where a.user_id = auth.uid())",
            json!({ "owner": { "$in": { "$from": "members", "field": "user_id",
                "where": { "team_id": { "$in": listed("team_id") } } } } }),
        ),
        ("'red' = any (tags)", json!({ "tags": "red" })),
        ("tags @> array['a', 'b']", json!({ "tags": { "$all": ["a", "b"] } })),
        ("title like 'a%'", json!({ "title": { "$startsWith": "a" } })),
        (
            "auth.uid() in (select user_id from members where members.team_id = todos.team_id)",
            json!({ "team_id": { "$in": listed("team_id") } }),
        ),
        (
            "team_id = (select team_id from members where user_id = auth.uid())",
            json!({ "team_id": { "$in": listed("team_id") } }),
        ),
        (
            "not exists (select 1 from blocks b where b.who = owner and b.host = auth.uid())",
            json!({ "owner": { "$nin": { "$from": "blocks", "field": "who", "where": { "host": "$auth.uid" } } } }),
        ),
        (
            "(select role from members where user_id = auth.uid()) = 'chief'",
            json!({ "$auth.uid": { "$in": { "$from": "members", "field": "user_id",
                "where": { "role": "chief", "user_id": "$auth.uid" } } } }),
        ),
    ] {
        let (policies, note) = translated(&format!("for select to authenticated using ({sql})"));
        let wanted = json!({ "operation": "select", "roles": ["authenticated"], "using": filter });
        assert_eq!(policies, [wanted], "{sql}: {note}");
    }
}

#[test]
fn what_cannot_mean_the_same_stays_closed() {
    for (sql, reason) in [
        ("title = email", "another field"),
        ("title > 'm'", "sort differently"),
        ("done_at > now() - interval '1 day'", "no policy equivalent"),
        ("owner not in (select who from blocks)", "null"),
        ("unknown_function(title)", "not a single query"),
        (
            "exists (select 1 from members m join teams t on t.id = m.team_id)",
            "depends on neither the document",
        ),
        (
            "team_id in (select t.id from teams t left join members m on m.team_id = t.id)",
            "one other collection",
        ),
        (
            "team_id in (select team_id from members full join todos t using (team_id))",
            "one other collection",
        ),
        (
            "team_id in (select t.id from teams t join members m on m.team_id = t.id \
             where t.name = 'x' or m.role = 'x')",
            "no policy equivalent",
        ),
        ("team_id in (select team_id from members as m (team_id, id))", "no policy equivalent"),
        (
            "not exists (select 1 from blocks b join members m on m.mail = b.mail where b.who = owner)",
            "different in AeroDB",
        ),
        ("exists (select 1 from members where role = 'x')", "depends on neither the document"),
        ("nothing = 1", "no policy equivalent"),
        ("many", "no policy equivalent"),
        ("session_user = 'authenticated'", "no policy equivalent"),
        ("tags = '{a}'", "array elements"),
        ("exists (select count(*) from members)", "no row"),
        (
            "team_id = (select team_id from members where user_id = auth.uid() limit 1)",
            "one of several rows",
        ),
    ] {
        let (policies, note) = translated(&format!("using ({sql})"));
        assert!(policies.is_empty() && note.contains(reason), "{sql}: {note} {policies:?}");
        let (policies, _) = translated(&format!("as restrictive to anon using ({sql})"));
        assert_eq!(
            policies,
            [
                json!({ "operation": "all", "roles": ["anon"], "kind": "restrictive", "using": { "id": { "$in": [] } } })
            ],
            "{sql}"
        );
    }
    let blocked = "coalesce((auth.jwt() -> 'app_metadata' ->> 'blocked')::boolean, false) = false";
    for (kind, consequence) in [
        ("", "As a result, users can read only what other policies allow"),
        ("as restrictive ", "As a result, users can read nothing in this collection"),
    ] {
        let (_, note) = translated(&format!("{kind}for select to authenticated using ({blocked})"));
        assert!(
            note.contains("whether this claim is missing") && note.ends_with(consequence),
            "{note}"
        );
    }
    // Callers who are not signed in have no id: null equals nothing, also under `not`.
    for sql in ["owner = auth.uid()", "owner <> auth.uid()", "not (owner = auth.uid())"] {
        assert_eq!(
            translated(&format!("to anon using ({sql})")),
            (Vec::new(), String::new()),
            "{sql}"
        );
    }
}

#[test]
fn functions_are_those_that_the_last_statement_made() {
    let open = "create function f(who uuid) returns boolean language sql as $$ select true $$";
    let calls = |statements: &str| {
        translated(&format!("for select to anon using (f(owner))\n\n{statements}")).0.len()
    };
    assert_eq!(calls(open), 1);
    assert_eq!(calls(&format!("{open}\n\nalter function f(uuid) rename to g")), 1);
    let overload = "create function f(who text) returns boolean language sql as $$ select false $$";
    assert_eq!(calls(&format!("{open}\n\n{overload}")), 1);
    for later in [
        "create or replace function f(who uuid) returns boolean language plpgsql as $$ begin perform 1; return false; end $$",
        "create or replace function f(who uuid) returns boolean ??? as $$ select false $$",
        "drop function f(uuid)",
    ] {
        assert_eq!(calls(&format!("{open}\n\n{later}")), 0, "{later}");
    }
    assert_eq!(calls(&open.replace("f(who", "private.f(who")), 0);
    // Nobody is told of callers for whom there is no row anyway.
    let role = "create function my_role() returns text language sql security definer as $$ select role from members where id = auth.uid() $$";
    let (policies, note) = translated(&format!("using (my_role() = 'chief')\n\n{role}"));
    assert_eq!((policies.len(), &*note), (1, ""));
    // Of several rows, a function takes the first.
    let team = "create function team() returns bigint language sql security definer as $$ select team_id from members where user_id = auth.uid() $$";
    let (policies, note) = translated(&format!("using (team_id = team())\n\n{team}"));
    assert!(policies.is_empty() && note.contains("one of several rows"), "{note} {policies:?}");
}

#[test]
fn joins_in_functions_are_linked_by_their_arguments() {
    let function = "create function f(team bigint) returns boolean language sql security definer as $$ select exists \
                    (select 1 from members m join teams t on t.id = m.team_id where t.id = $1 and m.user_id = auth.uid()) $$";
    let (policies, note) =
        translated(&format!("for select to authenticated using (f(team_id))\n\n{function}"));
    let mine =
        json!({ "$from": "members", "field": "team_id", "where": { "user_id": "$auth.uid" } });
    let teams = json!({ "$from": "teams", "field": "id", "where": { "id": { "$in": mine } } });
    assert_eq!(policies[0]["using"], json!({ "team_id": { "$in": teams } }), "{note}");
}

#[test]
fn restrictive_policies_that_cannot_be_read_close_the_table() {
    let (policies, _) = translated(
        "for select using (true)\n\ncreate policy q on todos as restrictive using (is ??? this)",
    );
    let closed = json!({
        "operation": "all", "roles": ["anon", "authenticated"], "kind": "restrictive",
        "using": { "id": { "$in": [] } },
    });
    assert!(policies.contains(&closed), "{policies:?}");
    let (policies, _) =
        translated("for select using (true)\n\nalter policy p on todos using (is ??? this)");
    assert_eq!(policies, [] as [Value; 0]);
}

#[test]
fn restrictive_policies_for_other_roles_bind_all_users() {
    let (policies, note) = translated("as restrictive to \"Trial\" using (open)");
    assert_eq!(
        policies,
        [json!({ "operation": "all", "roles": ["authenticated"], "kind": "restrictive",
            "using": { "open": true } })]
    );
    assert!(note.contains("Trial"), "{note}");
}

#[test]
fn policies_for_all_users_leave_out_those_with_another_role() {
    let editor = "create policy e on todos for insert to editor with check (true)";
    let others = json!({ "$auth.role": { "$nin": ["editor"] } });
    let own = json!({ "owner": "$auth.uid", "$auth.role": { "$nin": ["editor"] } });
    for (policy, roles, using) in [
        ("to authenticated using (true)", json!(["authenticated"]), others.clone()),
        ("to authenticated using (owner = auth.uid())", json!(["authenticated"]), own),
        ("to authenticated, editor using (true)", json!(["authenticated", "editor"]), json!({})),
        ("using (true)", json!(["anon", "authenticated"]), json!({})),
        ("using (auth.role() = 'authenticated')", json!(["authenticated"]), others),
    ] {
        let (policies, note) = translated(&format!("for select {policy}\n\n{editor}"));
        let wanted = json!({ "operation": "select", "roles": roles, "using": using });
        assert_eq!(policies[0], wanted, "{policy}: {note}");
    }
}

#[test]
fn changed_documents_stay_readable() {
    let own = json!({ "owner": "$auth.uid" });
    let update = "create policy u on todos for update to authenticated using (owner = auth.uid())";
    let select = "for select to authenticated using (owner = auth.uid())";
    let (policies, _) = translated(&format!("{select}\n\n{update} with check (true)"));
    assert_eq!(
        policies[2],
        json!({ "operation": "update", "roles": ["authenticated"], "kind": "restrictive",
            "using": {}, "check": own })
    );
    // What the policy for updates asks for says it already.
    for check in ["", " with check (owner = auth.uid() and n > 3)"] {
        let (policies, _) = translated(&format!("{select}\n\n{update}{check}"));
        assert_eq!(policies.len(), 2, "{check}: {policies:?}");
    }
}

#[test]
fn policies_open_what_is_granted() {
    let policies = |table: &str, before: &str, after: &str| {
        let mut schema = schema(&format!(
            "grant usage on schema app to public\n\n{before}\n\ncreate table {table} (id uuid primary key)\n\nalter table {table} enable row level \
             security\n\ncreate policy p on {table} using (true)\n\n{after}"
        ));
        schema.settings.exposed_schemas = vec!["app".to_owned()];
        let plan = plan_fallback(&schema).plan;
        let policies = plan.collections[0].policies.iter();
        let short = policies.map(|one| json!([one["operation"], one["roles"]]));
        Value::from(short.collect::<Vec<_>>())
    };
    let everybody = json!([["all", ["anon", "authenticated"]]]);
    let users = json!([["all", ["authenticated"]]]);
    assert_eq!(policies("notes", "", ""), everybody);
    let revoke = "revoke all on tables from anon";
    let defaults = format!("alter default privileges in schema public {revoke}");
    assert_eq!(policies("notes", &defaults, ""), users);
    let renamed = "revoke all on notes from anon\n\nalter table notes rename to texts";
    assert_eq!(policies("notes", "", renamed), users);
    // A block of code can turn on row-level security in all tables.
    let open = "create table a (id uuid primary key)\n\ngrant all on a to anon";
    let block = "do $$ declare t text; begin for t in select tablename from pg_tables loop
        execute format('alter table %I enable row level  security', t); end loop; end $$";
    for (statements, count) in [(open.to_owned(), 1), (format!("{open}\n\n{block}"), 0)] {
        let plan = plan_fallback(&schema(&statements)).plan;
        assert_eq!(plan.collections[0].policies.len(), count);
    }
    // Supabase grants nothing in other schemas by itself.
    assert_eq!(policies("app.notes", "", ""), json!([]));
    let granted = policies("app.notes", "", "grant select on app.notes to anon");
    assert_eq!(granted, json!([["select", ["anon"]]]));
    let defaults = "alter default privileges in schema app grant all on tables to authenticated";
    assert_eq!(policies("app.notes", defaults, ""), users);
}

#[test]
fn tables_that_a_dump_does_not_grant_are_closed() {
    let tables = "create table notes (id uuid primary key, owner uuid)

create table blocks (who uuid)

alter table notes enable row level security

create policy p on notes to authenticated using (true)

create policy q on notes for delete to authenticated using (owner in (select who from blocks))";
    let policies = |has_all_grants: bool, grants: &str| {
        let kind = if has_all_grants { SourceKind::Database } else { SourceKind::Files };
        let schema = read(&format!("{tables}{grants}"), kind);
        let plan = plan_fallback(&schema).plan;
        let names = collection(&plan, "notes").policies.iter().map(|one| one["name"].clone());
        names.collect::<Vec<_>>()
    };
    assert_eq!(policies(false, ""), ["p", "q"], "migrations have no grants");
    assert_eq!(policies(true, ""), [] as [Value; 0]);
    let notes = "\n\ngrant all on notes to authenticated";
    assert_eq!(policies(true, notes), ["p"], "the other policy fails there, too");
    let both = format!("{notes}\n\ngrant select on blocks to authenticated");
    assert_eq!(policies(true, &both), ["p", "q"]);
}

#[test]
fn a_part_that_cannot_be_read_does_not_take_its_table_along() {
    let schema = schema(
        "create table rooms (id int primary key, \"a, (b\" text default 'x,(', what is ??? this, name text)",
    );
    let columns: Vec<_> =
        schema.tables[0].columns.iter().map(|column| column.name.as_str()).collect();
    assert_eq!(columns, ["id", "a, (b", "what", "name"]);
    let mut notes = plan_fallback(&schema).plan.collections.remove(0).notes;
    notes.retain(|note| !matches!(note.subject, crate::NoteSubject::Table(_)));
    assert!(matches!(&notes[..], [only] if only.subject.to_string() == "column what"), "{notes:?}");
}

#[test]
fn migrations_are_read_in_their_order() {
    let schema = schema(
        "-- Posts
create table if not exists posts (id uuid default gen_random_uuid() primary key, state text check (state in ('a')), old int)

ALTER TABLE posts DROP CONSTRAINT posts_state_check, ADD CONSTRAINT posts_state_check CHECK (state in ('a', 'b'))

alter table posts drop column old, add column author uuid not null references auth.users on delete cascade

alter table posts rename to articles

create table gone (id int)

drop table if exists gone cascade

do $$ begin
 create type \"public\".\"mood\" as enum('ok', 'bad');
exception when duplicate_object then null;
end $$

alter table articles add column mood mood

create table broken (id int primary key, what ((( )

create policy \"read\" on articles for select using (true)

drop policy if exists \"read\" on articles",
    );
    let plan = plan_fallback(&schema).plan;
    assert_eq!(plan.collections.len(), 1);
    let articles = &plan.collections[0];
    assert_eq!(articles.name, "articles");
    assert_eq!(
        articles.definition["schema"]["properties"]["state"]["enum"],
        json!(["a", "b", null])
    );
    assert_eq!(
        articles.definition["schema"]["properties"]["mood"]["enum"],
        json!(["ok", "bad", null])
    );
    assert_eq!(articles.references[0]["on_delete"], "cascade");
    assert!(articles.policies.is_empty());
    let note = &plan.notes[0];
    assert!(
        note.subject.to_string().contains("broken") && note.place == "schema.sql:21",
        "{note:?}"
    );
}
