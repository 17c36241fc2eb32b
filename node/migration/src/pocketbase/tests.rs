//! Projects with the tables that PocketBase makes, before and since 0.23.

use std::fs;
use std::path::Path;

use rusqlite::Connection;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::damage_tests::random_positions;
use crate::{ProjectPlan, SourceProject, SourceUser};

/// Tables of the system, and a project with users and posts.
struct VersionTables {
    sql: &'static str,
    fields: &'static str,
    /// Users: their fields and columns beside those of all versions.
    hash: &'static str,
    options: fn(Value) -> Value,
}

const OLD: VersionTables = VersionTables {
    sql: "CREATE TABLE _admins (id TEXT PRIMARY KEY NOT NULL, email TEXT UNIQUE NOT NULL);
          CREATE TABLE _externalAuths (id TEXT PRIMARY KEY NOT NULL, collectionId TEXT NOT NULL,
            recordId TEXT NOT NULL, provider TEXT NOT NULL, providerId TEXT NOT NULL);
          INSERT INTO _admins VALUES ('a1', 'root@example.com');
          INSERT INTO _externalAuths VALUES ('e1', '_pb_users_auth_', 'ann000000000000', 'github', '77');",
    fields: "schema",
    hash: "passwordHash",
    options: |options| json!({ "options": options }),
};

const NEW: VersionTables = VersionTables {
    sql: "CREATE TABLE _superusers (id TEXT PRIMARY KEY NOT NULL, email TEXT DEFAULT '' NOT NULL);
          CREATE TABLE _externalAuths (collectionRef TEXT DEFAULT '' NOT NULL,
            id TEXT PRIMARY KEY NOT NULL, provider TEXT DEFAULT '' NOT NULL,
            providerId TEXT DEFAULT '' NOT NULL, recordRef TEXT DEFAULT '' NOT NULL);
          INSERT INTO _superusers VALUES ('a1', 'root@example.com');
          INSERT INTO _externalAuths VALUES ('_pb_users_auth_', 'e1', 'github', '77', 'ann000000000000');",
    fields: "fields",
    hash: "password",
    options: |options| options,
};

fn project(version: &VersionTables) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    let database = Connection::open(folder.path().join("data.db")).unwrap();
    let VersionTables { sql, fields, hash, .. } = version;
    let users = |name: &str| {
        format!(
            "CREATE TABLE {name} (avatar TEXT DEFAULT '' NOT NULL, created TEXT DEFAULT '' NOT NULL,
               email TEXT DEFAULT '' NOT NULL, emailVisibility BOOLEAN DEFAULT FALSE NOT NULL,
               id TEXT PRIMARY KEY NOT NULL, name TEXT DEFAULT '' NOT NULL,
               {hash} TEXT DEFAULT '' NOT NULL, tokenKey TEXT DEFAULT '' NOT NULL,
               updated TEXT DEFAULT '' NOT NULL, username TEXT DEFAULT '' NOT NULL,
               verified BOOLEAN DEFAULT FALSE NOT NULL);"
        )
    };
    let tables = format!(
        "PRAGMA journal_mode=WAL;
         CREATE TABLE _collections (id TEXT PRIMARY KEY NOT NULL, system BOOLEAN DEFAULT FALSE NOT NULL,
           type TEXT DEFAULT 'base' NOT NULL, name TEXT UNIQUE NOT NULL,
           {fields} JSON DEFAULT '[]' NOT NULL, indexes JSON DEFAULT '[]' NOT NULL,
           listRule TEXT DEFAULT NULL, viewRule TEXT DEFAULT NULL, createRule TEXT DEFAULT NULL,
           updateRule TEXT DEFAULT NULL, deleteRule TEXT DEFAULT NULL,
           options JSON DEFAULT '{{}}' NOT NULL, created TEXT DEFAULT '' NOT NULL,
           updated TEXT DEFAULT '' NOT NULL);
         {sql} {} {}
         CREATE TABLE posts (created TEXT DEFAULT '' NOT NULL, day TEXT DEFAULT '' NOT NULL,
           extra JSON DEFAULT NULL, id TEXT PRIMARY KEY NOT NULL, live BOOLEAN DEFAULT FALSE NOT NULL,
           owner TEXT DEFAULT '' NOT NULL, papers JSON DEFAULT '[]' NOT NULL,
           photo TEXT DEFAULT '' NOT NULL, title TEXT DEFAULT '' NOT NULL,
           updated TEXT DEFAULT '' NOT NULL, views NUMERIC DEFAULT 0 NOT NULL);",
        users("users"),
        users("staff"),
    );
    database.execute_batch(&tables).unwrap();
    let field = |name: &str, kind: &str, required: bool, options: Value| {
        let mut field = (version.options)(options);
        field["name"] = name.into();
        field["type"] = kind.into();
        field["required"] = required.into();
        field
    };
    let mut posts = vec![
        field("title", "text", true, json!({ "max": 5 })),
        field("live", "bool", false, json!({})),
        field("views", "number", false, json!({})),
        field("day", "date", false, json!({})),
        field("extra", "json", false, json!({})),
        field("photo", "file", false, json!({ "maxSelect": 1 })),
        field("papers", "file", false, json!({ "maxSelect": 5, "protected": true })),
        field(
            "owner",
            "relation",
            false,
            json!({ "collectionId": "_pb_users_auth_", "maxSelect": 1, "cascadeDelete": true }),
        ),
    ];
    let mut profile = vec![
        field("name", "text", false, json!({})),
        field("avatar", "file", false, json!({ "maxSelect": 1 })),
    ];
    if version.fields == "fields" {
        for fields in [&mut posts, &mut profile] {
            fields.push(field("id", "text", true, json!({})));
            fields.push(field("created", "autodate", false, json!({ "onCreate": true })));
            fields.push(field("updated", "autodate", false, json!({ "onUpdate": true })));
        }
        profile.push(field("username", "text", false, json!({})));
        profile.push(field("email", "email", false, json!({})));
        profile.push(field("password", "password", true, json!({ "hidden": true })));
    }
    let add = |id: &str, kind: &str, name: &str, fields: &[Value], rule: Option<&str>| {
        let sql = format!(
            "INSERT INTO _collections (id, type, name, {}, indexes, listRule, viewRule, created) \
             VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?6, ?1)",
            version.fields
        );
        let indexes = match name {
            "posts" => r#"["CREATE UNIQUE INDEX `x` ON `posts` (`title`)"]"#,
            _ => "[]",
        };
        let fields = json!(fields).to_string();
        database.execute(&sql, (id, kind, name, fields, indexes, rule)).unwrap();
    };
    add("_pb_users_auth_", "auth", "users", &profile, Some("id = @request.auth.id"));
    add("pbc_posts", "base", "posts", &posts, Some("live = true || owner = @request.auth.id"));
    add("pbc_staff", "auth", "staff", &profile, None);
    let options = r#"UPDATE _collections SET options = '{"authRule":null}' WHERE name = 'staff'"#;
    database.execute_batch(options).unwrap();
    add("pbc_view", "view", "counts", &[], None);
    let hash_text = "$2a$10$ieYrHzo9xitxm7KuS9HaOO2K3pC5/aRbjTuIsP1XoIec1b5VucgOm";
    let records = format!(
        "INSERT INTO users (id, email, emailVisibility, verified, name, {hash}, created) VALUES
           ('ann000000000000', 'ann@example.com', 1, 1, 'Ann', '{hash_text}', '2024-01-02 03:04:05.123Z'),
           ('bob000000000000', 'bob@example.com', 0, 0, 'Bob', '{hash_text}', '2024-01-02 03:04:05.123Z');
         INSERT INTO staff (id, email, verified, {hash}) VALUES ('ann111111111111', 'Ann@example.com', 1, '');
         INSERT INTO posts (id, title, live, views, day, extra, photo, papers, owner) VALUES
           ('one000000000000', 'One', 1, 5, '2024-01-02 03:04:05.123Z',
            '{{\"n\": 12345678901234567890123, \"a.b\": 1}}', 'cat.txt', '[\"a.txt\",\"gone.txt\"]',
            'ann000000000000'),
           ('two000000000000', 'Two', 0, 0.5, '', NULL, '', '[]', '');"
    );
    database.execute_batch(&records).unwrap();
    let storage = folder.path().join("storage/pbc_posts/one000000000000");
    fs::create_dir_all(&storage).unwrap();
    fs::write(storage.join("cat.txt"), "meow").unwrap();
    fs::write(storage.join("a.txt"), "a").unwrap();
    fs::write(storage.join("cat.txt.attrs"), r#"{"user.content_type":"text/plain"}"#).unwrap();
    // As after a crash: the database stays open, and its log beside it.
    std::mem::forget(database);
    folder
}

fn notes(plan: &ProjectPlan) -> Vec<String> {
    let of_collections = plan.collections.iter().flat_map(|collection| &collection.notes);
    of_collections.chain(&plan.notes).map(|note| note.subject.to_string()).collect()
}

#[test]
fn projects_of_both_forms_are_read() {
    for version in [&OLD, &NEW] {
        let folder = project(version);
        let mut project = super::open(folder.path()).unwrap();
        let plan = project.plan().unwrap();
        let names: Vec<&str> = plan.collections.iter().map(|one| one.name.as_str()).collect();
        assert_eq!(names, ["users", "posts", "staff"]);
        let posts = &plan.collections[1];
        assert_eq!(posts.documents, Some(2));
        assert_eq!(
            posts.references,
            [json!({ "field": "owner", "collection": "users", "on_delete": "cascade" })]
        );
        assert_eq!(posts.indexes[0]["unique"], true);
        let title = json!({ "type": "string", "minLength": 1, "maxLength": 5 });
        assert_eq!(posts.definition["schema"]["properties"]["title"], title);
        assert_eq!(posts.policies.len(), 2, "{:?}", posts.policies);
        assert_eq!(plan.users, Some(3));
        let sizes: Vec<_> = plan.buckets.iter().map(|one| (one.files, one.bytes)).collect();
        assert_eq!(sizes, [(Some(1), Some(4)), (Some(1), Some(1))]);
        let found = notes(&plan);
        for expected in [
            "view `counts`",
            "superusers",
            "user email addresses",
            "files",
            "field `a.b`",
            "numbers",
        ] {
            assert!(found.iter().any(|one| one == expected), "{expected}: {found:?}");
        }

        let documents = project.documents("posts").unwrap();
        let documents: Vec<Value> = documents
            .map(|document| serde_json::from_str(&document.unwrap().json).unwrap())
            .collect();
        let created = documents[0]["created"].clone();
        assert_eq!(
            documents[0],
            json!({
                "id": "one000000000000", "title": "One", "live": true, "views": 5,
                "day": "2024-01-02T03:04:05.123Z", "owner": "ann000000000000",
                "extra": { "n": "12345678901234567890123", "a_b": 1 },
                "photo": "posts/photo/one000000000000/cat.txt",
                "papers": ["posts/papers/one000000000000/a.txt", "posts/papers/one000000000000/gone.txt"],
                "created": created, "updated": created,
            })
        );
        assert_eq!((&documents[1]["owner"], &documents[1]["views"]), (&Value::Null, &json!(0.5)));
        let profiles: Vec<_> = project.documents("users").unwrap().map(Result::unwrap).collect();
        assert!(profiles[0].json.contains("ann@example.com"), "{}", profiles[0].json);
        assert!(!profiles[1].json.contains("bob@example.com") && !profiles[1].json.contains("$2a"));

        let users: Vec<SourceUser> = project.users().unwrap().map(Result::unwrap).collect();
        assert_eq!(users[0].email.as_deref(), Some("ann@example.com"));
        assert_eq!(users[0].email_confirmed_at.as_deref(), Some("2024-01-02T03:04:05.123Z"));
        assert!(users[0].password_hash.as_ref().is_some_and(|hash| hash.starts_with("$2a$10$")));
        assert_eq!(users[0].identities[0].subject, "77");
        assert_eq!((&users[1].email_confirmed_at, users[1].identities.len()), (&None, 0));
        assert_eq!((&users[2].email, &*users[2].id), (&None, "ann111111111111"));
        // No user of the collection `staff` could sign in.
        let banned: Vec<_> = users.iter().map(|user| user.banned_until.is_some()).collect();
        assert_eq!(banned, [false, false, true]);

        let files: Vec<_> = project.files().unwrap().map(Result::unwrap).collect();
        assert_eq!(files.len(), 2);
        assert_eq!(files[0].content_type.as_deref(), Some("text/plain"));
        let mut content = String::new();
        project.open_file(&files[0]).unwrap().unwrap().read_to_string(&mut content).unwrap();
        assert_eq!(content, "meow");
    }
}

#[test]
fn sign_in_differences_are_reported_and_emails_can_be_confirmed() {
    let folder = project(&NEW);
    let database = Connection::open(folder.path().join("data.db")).unwrap();
    let check = |options: Value, confirms: bool, expected: &[&str], is_confirmed: bool| {
        let sql = "UPDATE _collections SET options = ?1 WHERE name = 'users'";
        database.execute(sql, [options.to_string()]).unwrap();
        let mut project = super::open(folder.path()).unwrap().with_confirmed_emails(confirms);
        let notes = project.plan().unwrap().notes;
        for text in expected {
            assert!(notes.iter().any(|note| note.text.contains(*text)), "{text}: {notes:#?}");
        }
        let bob = project.users().unwrap().nth(1).unwrap().unwrap();
        assert_eq!(bob.email_confirmed_at.is_some(), is_confirmed, "{options}");
    };
    check(json!({ "authRule": "" }), false, &["(1) could sign in", "github (1)"], false);
    check(json!({ "authRule": "" }), true, &["(1) are migrated as verified"], true);
    check(json!({ "authRule": "verified = true" }), true, &[], false);
    check(json!({ "onlyVerified": true }), true, &[], false);
    let options = json!({
        "passwordAuth": { "enabled": false, "identityFields": ["email", "username"] },
        "mfa": { "enabled": true },
        "otp": { "enabled": true },
    });
    check(options, false, &["not with `username`", "was disabled, but", "MFA", "`otp`"], false);
}

#[test]
fn truncated_databases_are_refused() {
    let folder = project(&NEW);
    let path = folder.path().join("data.db");
    Connection::open(&path).unwrap().execute_batch("PRAGMA wal_checkpoint(TRUNCATE)").unwrap();
    let content = fs::read(&path).unwrap();
    let page_boundaries = (0..content.len()).step_by(4096);
    for length in page_boundaries.chain(random_positions(0..content.len())).chain([content.len()]) {
        let copy = tempfile::tempdir().unwrap();
        fs::write(copy.path().join("data.db"), &content[..length]).unwrap();
        assert_eq!(super::open(copy.path()).is_ok(), length == content.len(), "{length}");
    }
}

#[test]
fn other_files_are_named() {
    let folder = tempfile::tempdir().unwrap();
    let check = |path: &Path, problem: &str| {
        let error = super::open(path).err().unwrap().to_string();
        assert!(error.contains(problem), "{error}");
    };
    check(folder.path(), "no data.db");
    let path = folder.path().join("data.db");
    fs::write(&path, "PK\u{3}\u{4} and so on, for a while").unwrap();
    check(folder.path(), "extract the backup");
    fs::remove_file(&path).unwrap();
    Connection::open(&path).unwrap().execute_batch("CREATE TABLE a(b)").unwrap();
    check(&path, "not a PocketBase database");
}
