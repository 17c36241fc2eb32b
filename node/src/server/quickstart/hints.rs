//! What a new user can try, as commands to copy.

use std::fmt;
use std::path::{Path, PathBuf};

use super::login::PASSWORD_FILE;
use crate::shared::units;

/// Data for the hints.
pub(super) struct QuickstartHints<'a> {
    /// Whether the nodes were not started now.
    pub(super) ran_before: bool,
    /// The folder of the cluster.
    pub(super) dir: &'a Path,
    /// The file with the service key.
    pub(super) key_file: &'a Path,
    /// The base URLs of the nodes.
    pub(super) urls: &'a [String],
    /// How many cities there are.
    pub(super) documents: u64,
    /// The node that leads, if that is known.
    pub(super) leader: Option<u64>,
    /// A link to the dashboard.
    pub(super) link: &'a str,
    /// The connection string for all nodes, if their PostgreSQL ports are open.
    pub(super) postgres_url: Option<&'a str>,
}

impl fmt::Display for QuickstartHints<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = self.urls.len() as u64;
        let leads = self.leader.unwrap_or(1);
        let (next, second) = (leads % nodes + 1, self.urls.get(1).unwrap_or(&self.urls[0]));
        let (aerodb, dir) = (program(), short(self.dir));
        let folder = match dir.as_str() {
            "aerodb-quickstart" => String::new(),
            _ => format!(" --dir {dir}"),
        };
        let psql = self.postgres_url.map_or_else(String::new, |url| {
            let file = short(&self.dir.join(PASSWORD_FILE));
            format!("\n   PGPASSWORD=$(cat {file}) psql '{url}' -c 'select count(*) from cities'")
        });
        write!(
            f,
            "
{state}: {count} with {documents} of the world's cities, at {urls}

Dashboard (one-time sign-in link). For a new link: {aerodb} quickstart link{folder}
   {link}

First, set the service key and node URLs in each terminal:
   export AERODB_TOKEN=$(cat {key})
   export AERODB_URL={urls}

1. Query any node, such as the second:
   {aerodb} query cities --url {second} --filter '{{\"country\":\"NO\"}}' --order population.desc --limit 5
   curl -H \"Authorization: Bearer $AERODB_TOKEN\" {second}/api/cities/3143244{psql}

2. Watch the cluster from a second terminal (Ctrl-C to stop):
   while sleep 1; do clear; {aerodb} cluster status; done

3. Transfer leadership. No acknowledged write is lost, and in-flight requests continue:
   {aerodb} cluster promote {next}

4. Kill the leader. Another node takes over in about a second, and the killed node restarts:
   kill -9 $({aerodb} quickstart leader-pid{folder})
   Then repeat step 1: all data is still there.

To stop:        {aerodb} quickstart stop{folder}      (keeps the data; restart with {aerodb} quickstart{folder})
To start over:  stop, then rm -r {dir}

The cities are from GeoNames, under CC BY 4.0.",
            state = if self.ran_before { "AeroDB is already running" } else { "AeroDB is running" },
            count = units::plural(nodes, "node"),
            documents = units::count(self.documents),
            urls = self.urls.join(","),
            link = self.link,
            key = short(self.key_file),
        )
    }
}

/// This program as a shell finds it: by its name where that leads here.
fn program() -> String {
    let Ok(own) = std::env::current_exe() else { return "aerodb".to_owned() };
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found =
        std::env::split_paths(&path).map(|dir| dir.join("aerodb")).find(|file| file.is_file());
    match found.and_then(|found| found.canonicalize().ok()) {
        Some(found) if found == own => "aerodb".to_owned(),
        _ => {
            let own = short(&own);
            if own.contains('/') { own } else { format!("./{own}") }
        }
    }
}

/// A path as a shell takes it, as short as it can be said from here.
pub(super) fn short(path: &Path) -> String {
    let here = std::env::current_dir().unwrap_or_default();
    let path: PathBuf = path.strip_prefix(&here).unwrap_or(path).components().collect();
    match path.as_os_str().is_empty() {
        true => ".".to_owned(),
        false => quoted(&path.to_string_lossy()),
    }
}

fn quoted(text: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "-_./+:=,@%".contains(c);
    match text.chars().all(is_plain) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_short_and_safe_for_a_shell() {
        let here = std::env::current_dir().unwrap();
        assert_eq!([short(&here.join("a/b")), short(&here)], ["a/b", "."]);
        assert_eq!(short(Path::new("/x/my data")), "'/x/my data'");
        assert_eq!(quoted("it's"), r"'it'\''s'");
    }

    #[test]
    fn hints_name_the_folder_unless_it_is_the_usual_one() {
        let urls: Vec<String> = (1..=3).map(|n| format!("http://127.0.0.1:740{n}")).collect();
        let text = |dir: &Path| {
            let (key_file, link) = (&dir.join("service-key"), "http://link");
            let leader = Some(3);
            QuickstartHints {
                ran_before: false,
                dir,
                key_file,
                urls: &urls,
                documents: 27_394,
                leader,
                link,
                postgres_url: None,
            }
            .to_string()
        };
        let usual = text(&std::env::current_dir().unwrap().join("aerodb-quickstart"));
        assert!(usual.contains("cat aerodb-quickstart/service-key") && !usual.contains("--dir"));
        assert!(usual.contains("cluster promote 1"), "{usual}");
        let other = text(Path::new("/data/try"));
        assert!(other.contains("quickstart stop --dir /data/try"), "{other}");
    }
}
