//! How a cluster is told to back itself up: tried first, and changed without the target's keys.

use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use serde_json::json;

use super::*;
use aerodb_api_backups::ArchiveDelay;

const PATH: &str = "/admin/backups/schedule";
const FIRST_BACKUP_TIME_MAX: Duration = Duration::from_secs(90);
const PUBLIC_KEY: &str = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";

#[tokio::test(flavor = "multi_thread")]
async fn backup_schedule_is_tried_and_changed_without_its_target() {
    let api = TestApi::start().await;
    let folder = TempDir::new().unwrap();
    let trial = format!("{PATH}?dry_run=true");
    let target = |path: &std::path::Path| json!({ "type": "folder", "path": path });
    let body = json!({ "target": target(&folder.path().join("missing/too")) }).to_string();
    let refused = api.ask("PUT", &trial, Some(KEY), &body).await;
    let detail = refused.refused(400, "invalid_parameter")["detail"].to_string();
    assert!(detail.contains("cannot create backup directory"), "{detail}");
    let none = json!({ "target": target(folder.path()), "keep": { "last": 0 } }).to_string();
    api.ask("PUT", &trial, Some(KEY), &none).await.refused(400, "invalid_parameter");
    let file = folder.path().join("file");
    std::fs::write(&file, "").unwrap();
    let body = json!({ "target": target(&file) }).to_string();
    let refused = api.ask("PUT", &trial, Some(KEY), &body).await;
    let detail = refused.refused(400, "invalid_parameter")["detail"].to_string();
    assert!(detail.contains(file.to_str().unwrap()), "{detail}");
    let made = folder.path().join("made");
    api.done("PUT", &trial, Some(KEY), &json!({ "target": target(&made) })).await;
    assert!(made.is_dir(), "a missing folder is made in its parent");
    api.ask("PUT", PATH, Some(KEY), "{}").await.refused(400, "invalid_parameter");

    let new = json!({
        "target": target(folder.path()), "schedule": "0 4 * * *", "keep": { "last": 3 },
        "recipients": [PUBLIC_KEY],
    });
    let tried = api.done("PUT", &trial, Some(KEY), &new).await;
    assert!(tried["schedule"]["next_at"].as_str().unwrap().contains("T04:00:00"), "{tried}");
    assert_eq!(api.done("GET", PATH, Some(KEY), &json!({})).await["schedule"], Value::Null);

    api.done("PUT", PATH, Some(KEY), &new).await;
    let changed = api.done("PUT", PATH, Some(KEY), &json!({ "schedule": "0 5 * * *" })).await;
    let schedule = &changed["schedule"];
    assert_eq!(schedule["schedule"], "0 5 * * *");
    assert_eq!(schedule["target"], target(folder.path()));
    assert_eq!(schedule["recipients"], json!([PUBLIC_KEY]), "what is left out stays");
    assert_eq!(schedule["keep"]["last"], 3);
    assert_eq!(changed["outside_effects_held"], false);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_schedule_tells_until_when_the_log_is_archived() {
    let api = TestApi::start().await;
    let folder = TempDir::new().unwrap();
    let new = json!({ "target": { "type": "folder", "path": folder.path() } });
    let set = api.done("PUT", PATH, Some(KEY), &new).await;
    assert_eq!(set["archived_until"], Value::Null);
    let hours = |count: u64| Some(Duration::from_secs(count * 3_600));
    ArchiveDelay::note(&api.state, hours(2)).await.unwrap();
    // There is no recovery point until the first backup completes.
    aerodb_api_backups::start(&api.state);
    let deadline = tokio::time::Instant::now() + FIRST_BACKUP_TIME_MAX;
    let mut status = api.done("GET", PATH, Some(KEY), &json!({})).await;
    while status["recovery"] == "no_backup" {
        assert_eq!(status["archived_until"], Value::Null);
        assert!(tokio::time::Instant::now() < deadline, "{status}");
        tokio::time::sleep(Duration::from_millis(100)).await;
        status = api.done("GET", PATH, Some(KEY), &json!({})).await;
    }
    assert_eq!(status["recovery"], "available");
    let mut shown = Vec::new();
    // The archive of this node is up to date, and may say so in between: every ten seconds.
    for _ in 0..3 {
        ArchiveDelay::note(&api.state, None).await.unwrap();
        ArchiveDelay::note(&api.state, hours(2)).await.unwrap();
        // Another leader knows less.
        ArchiveDelay::note(&api.state, hours(1)).await.unwrap();
        let answer = api.done("GET", PATH, Some(KEY), &json!({})).await;
        shown.extend(answer["archived_until"].as_str().map(str::to_owned));
    }
    let latest = aerodb_engine::rfc3339(api.state.now_ms() - 90 * 60_000);
    assert!(shown.iter().any(|until| *until < latest), "{shown:?}");
    ArchiveDelay::note(&api.state, None).await.unwrap();
    let answer = api.done("GET", PATH, Some(KEY), &json!({})).await;
    assert_eq!(answer["archived_until"], Value::Null);
    api.end().await;
}

impl TestApi {
    /// Waits until `count` backups have completed, and returns them, newest first.
    async fn wait_for_backups(&self, count: usize) -> Vec<Value> {
        let deadline = tokio::time::Instant::now() + FIRST_BACKUP_TIME_MAX;
        loop {
            let status = self.done("GET", PATH, Some(KEY), &json!({})).await;
            let backups = status["backups"].as_array().unwrap();
            if backups.len() == count && backups.iter().all(|backup| backup["state"] == "done") {
                return backups.clone();
            }
            assert!(tokio::time::Instant::now() < deadline, "{status}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_are_deleted_unless_recovery_needs_them() {
    // The records and manifests of three backups, of which the first is verified. The backup task
    // does not run, because verification needs the `aerodb` binary.
    let jobs = SystemCollection { name: "_backups", indexes: &[], history_seconds: 0 };
    let (api, folder) = (TestApi::start().await, TempDir::new().unwrap());
    let new =
        json!({ "target": { "type": "folder", "path": folder.path() }, "keep": { "last": 2 } });
    api.done("PUT", PATH, Some(KEY), &new).await;
    let place = folder.path().join("aerodb-backups").join(&*api.handle.cluster_id());
    std::fs::create_dir_all(place.join("backups")).unwrap();
    let manifest = |id: u64| place.join(format!("backups/{id:020}-{id}-{id}"));
    for id in 1..=3_u64 {
        let name = json!({ "index": id, "revision": id, "time_ms": id });
        let job = json!({
            "due_ms": id, "proof": (id == 1).then(|| json!({ "at_ms": id })),
            "made": { "name": name, "content_bytes": 1, "sent_bytes": 1, "is_continuous": true },
        });
        let write = SystemWrite::new().put(&jobs, &format!("{id:010}"), &job).unwrap();
        api.state.write_as_service(write, None).await.unwrap();
        std::fs::write(manifest(id), "manifest").unwrap();
    }
    let delete = async |id: u64| {
        api.ask("DELETE", &format!("/admin/backups/scheduled/{id}"), Some(KEY), "").await
    };
    let listed = api.wait_for_backups(3).await;
    for (id, reason) in [(1, "latest verified"), (2, "point-in-time"), (3, "latest backup")] {
        let refused = delete(id).await.refused(409, "conflict");
        assert!(refused["detail"].as_str().unwrap().contains(reason), "{refused}");
        let backup = listed.iter().find(|backup| backup["id"] == id).unwrap();
        assert!(backup["protected_reason"].as_str().unwrap().contains(reason), "{backup}");
        assert!(manifest(id).exists());
    }

    api.done("PUT", PATH, Some(KEY), &json!({ "keep": { "last": 1 } })).await;
    assert_eq!(delete(2).await.status, 204);
    assert_eq!([1, 2, 3].map(|id| manifest(id).exists()), [true, false, true]);
    assert_eq!(api.wait_for_backups(2).await[1]["id"], 1);
    delete(2).await.refused(404, "backup_not_found");
    let audit = api.get("/admin/audit?action=backup_deleted").await.json();
    assert_eq!(audit["items"].as_array().unwrap().len(), 1, "{audit}");
    api.end().await;
}
