//! Copies of a collection on devices, by `/offline.js`, while networks come and go and leaders die.

use std::time::Duration;

use cluster_tests::{Cluster, Options};

use crate::script_dialog::ScriptDialog;
use crate::supabase::client;

/// Longer than the script waits for anything.
const PATIENCE: Duration = Duration::from_secs(120);

#[tokio::test(flavor = "multi_thread")]
async fn devices_agree_with_the_cluster_after_they_were_offline() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let Some(command) = client(&cluster, "offline.cjs").await else { return };
    let mut script = ScriptDialog::start(command);
    while let Some(line) = script.read_line(PATIENCE).await {
        assert_eq!(line, "kill the leader");
        let leader = cluster.wait_leader(PATIENCE).await.unwrap();
        cluster.node(leader.id).kill().unwrap();
        cluster.wait_leader_after(leader.term, PATIENCE).await.unwrap();
        cluster.node(leader.id).start().unwrap();
        script.reply_done().await;
    }
    script.assert_success().await;
}
