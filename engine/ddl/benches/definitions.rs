//! Benchmarks the planning of DDL statements on a catalog of a given size. `deploy/checks/counts`
//! runs it under Valgrind to count instructions. The count of each statement includes loading the
//! catalog that the previous one has left, but no commit.
//!
//! Usage: `definitions add_column|create_policy TABLES`

use aerodb_ddl::{StoredCatalog, apply_plan, classify_script, plan_statements};
use aerodb_proto::FEATURE_LEVEL_12;

/// The number of statements that warm up the planner's cache. As many are then measured.
const STATEMENTS: usize = 10;

/// Runs the work to be measured. Valgrind finds this function by its name, and counts only inside
/// it.
#[unsafe(no_mangle)]
#[inline(never)]
#[allow(unsafe_code, reason = "a name that is not mangled; nothing else has it")]
fn measured(work: &mut dyn FnMut()) {
    work();
}

fn apply(stored: &mut StoredCatalog, script: &str) {
    let statements = classify_script(script).expect("valid SQL");
    let plan = plan_statements(stored, &statements).expect("valid definitions");
    assert!(!plan.collections.is_empty(), "no table has changed");
    *stored = apply_plan(stored, &plan);
}

fn render_table(number: usize) -> String {
    format!(
        "create table t{number} (
           id bigint generated always as identity primary key,
           author uuid not null references auth.users,
           title text not null check (title <> ''),
           created_at timestamptz not null default now());
         create index on t{number} (created_at);
         alter table t{number} enable row level security;
         create policy own on t{number} to authenticated using (author = (select auth.uid()));"
    )
}

fn main() {
    // `cargo bench` adds `--bench`.
    let mut arguments = std::env::args().skip(1).filter(|argument| argument != "--bench");
    let template = match arguments.next().as_deref() {
        None | Some("add_column") => "alter table $table add column $name text",
        Some("create_policy") => "create policy $name on $table for select using (title = '$name')",
        Some(other) => panic!("unknown statement {other:?}: expected add_column or create_policy"),
    };
    let tables: usize = arguments.next().map_or(10, |it| it.parse().expect("a number of tables"));
    let schema: String = (0..tables).map(render_table).collect();
    let mut stored = StoredCatalog { feature_level: FEATURE_LEVEL_12, ..StoredCatalog::default() };
    apply(&mut stored, &schema);

    let mut run = |name: &str| {
        for step in 0..STATEMENTS {
            let table = format!("t{}", step * tables / STATEMENTS);
            apply(&mut stored, &template.replace("$table", &table).replace("$name", name));
        }
    };
    run("warmup");
    measured(&mut || run("counted"));
}
