//! Channels over all nodes, with unmodified clients.

use std::time::Duration;

use cluster_tests::{Cluster, Options};

use crate::script_dialog::ScriptDialog;
use crate::supabase::client;

/// Longer than the script waits for anything.
const PATIENCE: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn channels_connect_clients_at_all_nodes_and_report_lost_nodes() {
    let cluster = Cluster::start(3, Options::default()).await.unwrap();
    let Some(command) = client(&cluster, "channels.cjs").await else { return };
    let mut script = ScriptDialog::start(command);
    while let Some(line) = script.read_line(PATIENCE).await {
        match &*line {
            "cut off 3" => cluster.partition(3),
            "heal" => cluster.heal(),
            "kill 2" => cluster.node(2).kill().unwrap(),
            figure => {
                eprintln!("{figure}");
                continue;
            }
        }
        script.reply_done().await;
    }
    script.assert_success().await;
}
