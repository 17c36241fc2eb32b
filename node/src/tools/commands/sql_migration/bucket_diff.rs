//! Compares storage buckets for `aerodb db diff`: those of a cluster with those that the project's
//! migrations and configuration create.

use aerodb_engine::sql::quote_string;
use serde_json::{Value, json};

use super::project::MigrationProject;
use super::replay::ReplayedProject;
use super::session::{BUCKETS, MigrationSession};
use crate::tools::admin_requests::read_optional;
use crate::tools::fork::until_stopped;
use crate::tools::supabase_config::SupabaseConfig;

/// The columns of `storage.buckets` that a migration can set.
const SETTINGS: [&str; 3] = ["public", "file_size_limit", "allowed_mime_types"];

/// The statements that reproduce the cluster's buckets, and what the user must review.
#[derive(Default)]
pub(super) struct BucketDiff {
    pub(super) script: String,
    pub(super) warnings: Vec<String>,
}

/// Returns the SQL that turns the buckets of the project's migrations into those of the cluster. If
/// they cannot be compared, the result has only a warning.
pub(super) async fn compare_buckets(
    session: &MigrationSession<'_>,
    project: &MigrationProject,
) -> anyhow::Result<BucketDiff> {
    // A native project needs no SQL for buckets, because deploying it replaces them with those of
    // its `buckets/` directory.
    if project.is_native() {
        return Ok(BucketDiff::default());
    }
    let Value::Array(live) = read_optional(session.client, BUCKETS).await? else {
        return Ok(BucketDiff::skip("the token cannot list them"));
    };
    let mut migrated: Vec<Value> = Vec::new();
    // Replay the migrations only if they mention buckets, because that starts a node, which is
    // slow. A plain string search also finds dynamic SQL.
    if project.files.iter().any(|file| file.sql.to_lowercase().contains("buckets")) {
        let replay = ReplayedProject::replay(&project.files, session.output);
        let Some(replayed) = until_stopped(Box::pin(replay)).await? else {
            anyhow::bail!("the comparison was interrupted");
        };
        if !replayed.report.refused.is_empty() {
            return Ok(BucketDiff::skip(
                "the migrations fail on an empty node; run `aerodb check`",
            ));
        }
        migrated = serde_json::from_value(replayed.list_buckets().await?)?;
    }

    let config = project.read_config(session.output)?;
    let mut diff = BucketDiff::default();
    for bucket in &live {
        let old = migrated.iter().find(|it| it["id"] == bucket["id"]);
        diff.add_changes(old, bucket, config.as_ref());
    }
    for bucket in &migrated {
        if live.iter().all(|it| it["id"] != bucket["id"]) {
            diff.add_deletion(bucket["id"].as_str().unwrap_or_default());
        }
    }
    Ok(diff)
}

impl BucketDiff {
    fn skip(reason: &str) -> Self {
        let warning = format!("buckets were not compared, because {reason}");
        Self { script: String::new(), warnings: vec![warning] }
    }

    /// Adds an upsert if the `live` bucket is new, or differs from the one that the migrations
    /// create. A differing setting that the project's configuration controls gets a warning
    /// instead, because the configuration would override the migration.
    fn add_changes(
        &mut self,
        migrated: Option<&Value>,
        live: &Value,
        config: Option<&SupabaseConfig>,
    ) {
        let id = live["id"].as_str().unwrap_or_default();
        let configured = config.and_then(|it| it.find_bucket_settings(id)).unwrap_or_default();
        let is_new = migrated.is_none() && configured.is_null();
        let defaults = json!({ "public": false });
        let old = migrated.unwrap_or(&defaults);
        let mut changed = Vec::new();
        let mut values = Vec::new();
        for name in SETTINGS {
            if configured[name].is_null() {
                values.push(render_literal(&live[name]));
                if is_new || live[name] != old[name] {
                    changed.push(format!("{name} = excluded.{name}"));
                }
            } else {
                values.push(render_literal(&configured[name]));
                if live[name] != configured[name] {
                    self.warnings.push(format!(
                        "bucket {id} has {name} = {}; to keep that, change storage.buckets.{id} \
                         in the project's configuration",
                        live[name]
                    ));
                }
            }
        }
        if changed.is_empty() {
            return;
        }
        let id = quote_string(id);
        self.script.push_str(&format!(
            "insert into storage.buckets (id, name, {})\n  values ({id}, {id}, {})\n  \
             on conflict (id) do update set {};\n",
            SETTINGS.join(", "),
            values.join(", "),
            changed.join(", ")
        ));
    }

    fn add_deletion(&mut self, id: &str) {
        self.warnings.push(format!("bucket {id} is deleted; empty it before you deploy"));
        let id = quote_string(id);
        self.script.push_str(&format!("delete from storage.buckets where id = {id};\n"));
    }
}

fn render_literal(value: &Value) -> String {
    match value {
        Value::String(text) => quote_string(text),
        Value::Array(items) => {
            let items: Vec<_> = items.iter().map(render_literal).collect();
            format!("array[{}]::text[]", items.join(", "))
        }
        _ => value.to_string(),
    }
}
