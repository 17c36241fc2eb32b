//! Database changes over WebSockets, with the unmodified client, while nodes restart and die.

use std::time::Duration;

use cluster_tests::{Cluster, Options};

use crate::script_dialog::ScriptDialog;
use crate::supabase::client;

/// Longer than the script waits for anything.
const PATIENCE: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn change_feed_clients_miss_nothing_when_their_node_restarts_or_dies() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let Some(command) = client(&cluster, "changes.cjs").await else { return };
    let mut script = ScriptDialog::start(command);
    while let Some(line) = script.read_line(PATIENCE).await {
        let (what, node) = line.split_once(' ').unwrap();
        let node = cluster.node(node.parse().unwrap());
        match what {
            "restart" => {
                node.terminate(PATIENCE).await.unwrap();
                node.start().unwrap();
                cluster.wait_ready(PATIENCE).await.unwrap();
            }
            "kill" => node.kill().unwrap(),
            other => panic!("{other}"),
        }
        script.reply_done().await;
    }
    script.assert_success().await;
}
