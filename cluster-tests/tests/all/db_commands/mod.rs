//! `aerodb db dump`, `db diff`, `migration new`, `gen types` and `test db`, on one awkward project.

mod daily;
mod dump;

use anyhow::{Context, Result, ensure};
use cluster_tests::{Cluster, Options};

use crate::backups::aerodb;

const PROJECT: &str = include_str!("project.sql");

/// A repository whose one migration is `project.sql`, and a node.
struct ProjectNode {
    cluster: Cluster,
    root: tempfile::TempDir,
}

impl ProjectNode {
    async fn start() -> Result<Self> {
        let cluster = Cluster::start(1, Options::unproxied()).await?;
        cluster.define_sql("select 1").await?;
        let node = Self { cluster, root: tempfile::tempdir()? };
        node.write("supabase/config.toml", "")?;
        node.write("supabase/migrations/20260101000000_project.sql", PROJECT)?;
        Ok(node)
    }

    fn write(&self, path: &str, content: &str) -> Result<()> {
        let path = self.root.path().join(path);
        std::fs::create_dir_all(path.parent().context("no parent")?)?;
        Ok(std::fs::write(path, content)?)
    }

    /// Returns standard output, followed by standard error.
    async fn run(&self, line: &str, exit_code: i32) -> Result<String> {
        let args: Vec<&str> = line.split(' ').collect();
        let output = aerodb(&self.cluster, &args).current_dir(self.root.path()).output().await?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(output.status.code() == Some(exit_code), "{line}: {text}");
        Ok(text)
    }
}

#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is not in:\n{text}");
    }
}
