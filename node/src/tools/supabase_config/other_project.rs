//! Detects that a cluster already serves another project. Clusters store no project ID, so this
//! compares the local project with what earlier deployments have left: migrations, the site URL,
//! functions and tables, in that order. The first one that can be compared decides.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value;

use super::AUTH_SETTINGS;
use super::remote_changes::has_local_url;
use crate::shared::client::{ClusterClient, Error};
use crate::tools::admin_requests::{DEFINITIONS, read_optional};

/// What identifies the local project.
pub(super) struct ProjectTraits<'a> {
    pub(super) root: &'a Path,
    pub(super) migrations: &'a Path,
    /// The `auth.site_url` for production.
    pub(super) site_url: Option<&'a str>,
}

impl ProjectTraits<'_> {
    /// Describes what suggests that the cluster belongs to another project, if anything does.
    pub(super) async fn find_other_project(
        &self,
        client: &ClusterClient,
    ) -> anyhow::Result<Option<String>> {
        let files = list_file_stems(self.migrations);
        let versions: BTreeSet<_> = files.iter().filter_map(|name| read_version(name)).collect();
        let status = read_optional(client, "/admin/sql/migrations").await?;
        let applied = list_items(&status["applied"]).chain([&status["current"]]);
        let applied: BTreeSet<_> =
            applied.filter_map(|it| read_version(it["version"].as_str()?)).collect();
        if let Some(version) = applied.first() {
            return Ok(applied.is_disjoint(&versions).then(|| format!("the migration {version}")));
        }

        let settings = read_optional(client, AUTH_SETTINGS).await?;
        // Ignore a local site URL, because that is the default of a new cluster.
        let site_url = settings["site_url"].as_str().filter(|url| !has_local_url(url));
        if let Some((current, own)) = site_url.zip(self.site_url) {
            let differs = current.trim_end_matches('/') != own.trim_end_matches('/');
            return Ok(differs.then(|| format!("the site URL {current}")));
        }

        let deployed = list_functions(client).await?;
        if let Some(name) = deployed.first() {
            let own = list_file_stems(&self.root.join("functions"));
            return Ok(deployed.is_disjoint(&own).then(|| format!("the function {name}")));
        }

        // If the project has migrations or a site URL, an earlier deployment of it would have left
        // them, so existing tables belong to another project. If it has neither, the tables may be
        // its own, created by an ORM.
        let is_first = !versions.is_empty() || self.site_url.is_some_and(|url| !has_local_url(url));
        let definitions = read_optional(client, DEFINITIONS).await?;
        let is_in_use = is_first && list_items(&definitions["tables"]).count() > 0;
        Ok(is_in_use.then(|| "tables".to_owned()))
    }
}

fn list_items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

async fn list_functions(client: &ClusterClient) -> Result<BTreeSet<String>, Error> {
    let functions = read_optional(client, "/admin/functions").await?;
    let names = list_items(&functions["items"]).filter_map(|it| it["name"].as_str());
    Ok(names.map(str::to_owned).collect())
}

/// Lists the names in `directory` without their extensions. A directory that cannot be read counts
/// as empty, so it matches nothing in the cluster.
fn list_file_stems(directory: &Path) -> BTreeSet<String> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| Some(entry.path().file_stem()?.to_str()?.to_owned())).collect()
}

/// The leading digits of a migration's name. Seeds and scripts have none.
fn read_version(name: &str) -> Option<&str> {
    name.split(|it: char| !it.is_ascii_digit()).next().filter(|digits| !digits.is_empty())
}
