//! Output of `aerodb cluster up` once its nodes run.

use std::path::Path;

use serde_json::{Value, json};

use super::events::NodeHistory;
use super::key::ServiceKeySource;
use super::plan::{self, ClusterLayout};
use crate::server::admin::FirstAdmin;
use crate::shared::output::{Align, TextTable};
use crate::shared::secret::Secret;
use crate::shared::units;
use crate::shared::version;

/// The ports at which client commands look by themselves.
const HTTP_PORT_DEFAULT: u16 = 7401;

/// Data for the output.
pub(super) struct Banner<'a> {
    pub(super) plan: &'a ClusterLayout,
    pub(super) dir: &'a Path,
    pub(super) key: &'a ServiceKeySource,
    pub(super) fates: &'a [NodeHistory],
    /// The URLs of nodes that are not ready, and what they said last.
    pub(super) missing: &'a [(String, String)],
    /// Whether the cluster starts for the first time.
    pub(super) first: bool,
    /// Whether the cluster takes the key, if that is known.
    pub(super) key_works: Option<bool>,
    /// The first admin, if one was created now.
    pub(super) admin: Option<FirstAdmin>,
}

impl Banner<'_> {
    /// For programs. The key is in it only if it was made now: this is the one time that it is
    /// shown.
    pub(super) fn value(&self) -> Value {
        let nodes: Vec<Value> = self.plan.ids().zip(self.fates).map(|(id, fate)| {
            let node_dir = plan::node_dir(self.dir, id);
            json!({
                "id": id, "pid": fate.pid, "url": format!("http://{}", self.plan.http_addr(id)),
                "peer_addr": self.plan.peer_addr(id), "data_dir": plan::data_dir(&node_dir), "log": plan::log_file(&node_dir),
                "postgres_addr": self.plan.postgres_addr(id),
            })
        }).collect();
        let mut value = json!({
            "event": if self.missing.is_empty() { "ready" } else { "not_ready" },
            "dir": self.dir, "first_start": self.first, "nodes": nodes,
            "not_ready": self.missing.iter().map(|(url, why)| json!({"url": url, "why": why})).collect::<Vec<_>>(),
        });
        if let ServiceKeySource::Generated(key) = self.key {
            value["service_key"] = key.expose().into();
        }
        if let Some(admin) = &self.admin {
            let password = admin.password.as_ref().map(Secret::expose);
            value["admin"] = json!({ "email": admin.email, "password": password });
        }
        value
    }

    /// For people.
    pub(super) fn text(&self) -> String {
        let count = units::plural(u64::from(self.plan.nodes), "node");
        let mut text = match self.missing {
            [] => format!("\nAeroDB {} is ready: {count} on this machine.\n\n", version::NUMBER),
            missing => {
                let list: String =
                    missing.iter().map(|(url, why)| format!("  {url}: {why}\n")).collect();
                format!("\nNot all of the {count} are ready yet; still waiting.\n{list}\n")
            }
        };
        text.push_str(&indent(&self.nodes().to_string()));
        text.push_str(&format!("\n\n  data  {}  (logs: node-N/server.log)\n", self.dir.display()));
        text.push_str(&format!("  key   {}\n", self.key_line()));
        if let Some(admin) = &self.admin {
            text.push_str(&format!(
                "  admin {}\n        for the dashboard: http://{}/_/\n",
                admin.summary_line(),
                self.plan.http_addr(1)
            ));
        }
        text.push_str(&format!(
            "\n{}\n\nPress Ctrl-C to stop the cluster. Run the same command to start it again.",
            self.next_steps()
        ));
        text
    }

    fn nodes(&self) -> TextTable {
        let mut table = TextTable::new([
            ("node", Align::Right),
            ("http", Align::Left),
            ("peer", Align::Left),
            ("pid", Align::Right),
        ]);
        for fate in self.fates {
            table.row([
                fate.id.to_string(),
                format!("http://{}", self.plan.http_addr(fate.id)),
                self.plan.peer_addr(fate.id),
                fate.pid.map_or_else(|| "-".to_owned(), |pid| pid.to_string()),
            ]);
        }
        table
    }

    fn key_line(&self) -> String {
        if self.key_works == Some(false) {
            return "the cluster in this directory uses a different key from an earlier start; use \
                 that key, or start over in another directory (--dir)"
                .to_owned();
        }
        match self.key {
            ServiceKeySource::Given(_) => "the service key is set by AERODB_SERVICE_KEY".to_owned(),
            ServiceKeySource::Generated(key) => {
                format!(
                    "{}\n        this service key grants full access and is shown only once",
                    key.expose()
                )
            }
            ServiceKeySource::Kept => {
                "the service key is unchanged since the first start".to_owned()
            }
        }
    }

    fn next_steps(&self) -> String {
        let mut steps = Vec::new();
        match self.key {
            ServiceKeySource::Generated(key) if self.key_works != Some(false) => {
                steps.push(format!("export AERODB_SERVICE_KEY={}", key.expose()));
            }
            _ => steps.push("export AERODB_SERVICE_KEY=…  (the service key)".to_owned()),
        }
        if self.plan.http_port != HTTP_PORT_DEFAULT {
            steps.push(format!("export AERODB_URL={}", self.plan.urls().join(",")));
        }
        steps.push("aerodb cluster status".to_owned());
        steps.push("aerodb collection create notes".to_owned());
        steps.push(format!(
            "curl -H \"Authorization: Bearer $AERODB_SERVICE_KEY\" -H 'Content-Type: application/json' \\\n         \
             -d '{{\"text\": \"hello\"}}' http://{}/api/notes",
            self.plan.http_addr(1)
        ));
        steps.push("aerodb query notes".to_owned());
        if let Some(url) = self.plan.postgres_url("app") {
            steps.push("aerodb api-key create app --kind service --database-user app".to_owned());
            steps.push(format!("psql '{url}'  (the password is that key)"));
        }
        if self.plan.nodes >= 3 {
            steps.push(
                "kill -9 PID  (any node: the others keep serving, no data is lost, and the node \
                 restarts)"
                    .to_owned(),
            );
        }
        format!("Try next, in another terminal:\n  {}", steps.join("\n  "))
    }
}

fn indent(text: &str) -> String {
    text.lines().map(|line| format!("  {line}")).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(key: &ServiceKeySource, key_works: Option<bool>) -> (String, String) {
        let plan = ClusterLayout {
            nodes: 3,
            http_port: 8401,
            peer_port: 8501,
            postgres_port: None,
            initialised: true,
        };
        let fates: Vec<NodeHistory> = plan
            .ids()
            .map(|id| NodeHistory { id, pid: Some(100 + u32::from(id)), deaths: 0 })
            .collect();
        let dir = Path::new("/data/c");
        let admin = Some(FirstAdmin {
            email: "ada@example.com".into(),
            password: Some(Secret::new("once")),
        });
        let banner = Banner {
            plan: &plan,
            dir,
            key,
            fates: &fates,
            missing: &[],
            first: true,
            key_works,
            admin,
        };
        (banner.text(), banner.value().to_string())
    }

    #[test]
    fn a_generated_key_is_shown_and_a_given_one_is_not() {
        let (text, value) =
            check(&ServiceKeySource::Generated(Secret::new("aero_sk_new")), Some(true));
        assert!(
            text.contains("aero_sk_new")
                && text.contains("http://127.0.0.1:8403")
                && text.contains("/data/c"),
            "{text}"
        );
        assert!(
            text.contains("AERODB_URL=http://127.0.0.1:8401,"),
            "ports that commands would not find: {text}"
        );
        assert!(value.contains("aero_sk_new"));
        assert!(
            text.contains("ada@example.com, password once")
                && value.contains(r#""password":"once""#),
            "{text}"
        );
        let (text, value) = check(&ServiceKeySource::Given(Secret::new("aero_sk_mine")), None);
        assert!(!text.contains("aero_sk_mine") && !value.contains("aero_sk_mine"));
    }

    #[test]
    fn a_key_that_does_not_fit_is_not_recommended() {
        let (text, _) =
            check(&ServiceKeySource::Generated(Secret::new("aero_sk_new")), Some(false));
        assert!(text.contains("a different key") && !text.contains("aero_sk_new"), "{text}");
    }
}
