//! What the compiler cannot say of crates: services do not know each other, some read documents
//! only where policies apply, and all are optimised in the program that people run.

use std::path::Path;

/// The crates of services.
const SERVICES: [&str; 9] = [
    "alerts",
    "auth",
    "backups",
    "functions",
    "postgres",
    "postgrest",
    "realtime",
    "sql",
    "storage",
];

/// Sources that see documents only through `aerodb_api_core::access`, where policies apply.
const THROUGH_ACCESS: [&str; 3] = ["postgrest/src", "realtime/src", "src/routes/documents"];
/// Reads that go around it.
const RAW_READS: [&str; 6] =
    ["view::View", "read_collection(", "read_table(", ".local()", ".fresh(", ".handle()"];

fn api() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Services that `manifest`, the one of `service`, depends on.
fn services_in<'a>(manifest: &str, service: &str) -> Vec<&'a str> {
    let others = SERVICES.into_iter().filter(|other| *other != service);
    others.filter(|other| manifest.contains(&format!("aerodb-api-{other}."))).collect()
}

/// How `text` reads documents around `access`.
fn raw_reads(text: &str) -> Vec<&'static str> {
    RAW_READS.into_iter().filter(|read| text.contains(read)).collect()
}

fn check(dir: &Path, wrong: &mut Vec<String>) {
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            check(&path, wrong);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = std::fs::read_to_string(&path).unwrap();
            wrong.extend(raw_reads(&text).iter().map(|read| format!("{}: {read}", path.display())));
        }
    }
}

#[test]
fn services_do_not_depend_on_each_other() {
    for service in SERVICES {
        let manifest = std::fs::read_to_string(api().join(service).join("Cargo.toml")).unwrap();
        assert_eq!(services_in(&manifest, service), [""; 0], "{service}");
    }
    assert_eq!(services_in("aerodb-api-auth.workspace = true", "storage"), ["auth"]);
}

#[test]
fn services_read_documents_where_policies_apply() {
    let mut wrong = Vec::new();
    THROUGH_ACCESS.iter().for_each(|dir| check(&api().join(dir), &mut wrong));
    assert!(wrong.is_empty(), "use aerodb_api_core::access instead:\n{}", wrong.join("\n"));
    assert_eq!(raw_reads("let view = state.local()?;"), [".local()"]);
}
