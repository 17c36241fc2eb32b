//! The state of a cluster as a table.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use aerodb_api::responses::{ClusterNode, Topology};
use serde_json::Value;

use super::items;
use crate::shared::client::decode;
use crate::shared::exit::UserError;
use crate::shared::output::{Align, TextTable, cell};
use crate::shared::units;

/// A clock that is further from the majority's counts for nothing.
const CLOCK_AHEAD_MS_MAX: i64 = 2_000;
/// How far cluster time may be from this machine's clock, which may not be synchronized.
const CLUSTER_AHEAD_MS_MAX: i64 = 300_000;
const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// The summary and the table of `aerodb cluster status`.
pub(crate) fn render(response: &Value) -> Result<String, UserError> {
    let (cluster, raw_nodes) = (decode::<Topology>(response)?, items(response, "nodes"));
    // Without TLS there is nothing to renew.
    let has_tls = cluster.nodes.iter().any(|node| node.certificate_expires_ms.is_some());
    let has_https = cluster.nodes.iter().any(|node| node.https_certificate_expires_ms.is_some());
    // Unreachable nodes report no scrubs.
    let has_scrubs = raw_nodes.iter().any(|node| node["integrity"].is_object());
    let has_zones = cluster.nodes.iter().any(|node| !node.zone.is_empty());
    let columns = [
        ("id", Align::Right),
        ("role", Align::Left),
        ("state", Align::Left),
        ("http", Align::Left),
        ("applied", Align::Right),
        ("lag", Align::Right),
        ("version", Align::Left),
        ("last contact", Align::Right),
    ];
    let optional = [
        (has_tls, "certificate"),
        (has_https, "https"),
        (has_scrubs, "last scrub"),
        (has_zones, "zone"),
    ];
    let optional = optional.map(|(is_shown, title)| is_shown.then_some((title, Align::Right)));
    let mut table = TextTable::new(columns.into_iter().chain(optional.into_iter().flatten()));
    for (node, raw) in cluster.nodes.iter().zip(raw_nodes) {
        let last_contact = node.last_contact_ms.map(|ms| units::millis(ms as f64) + " ago");
        let cells = [
            node.id.to_string(),
            node.role.clone(),
            node.state.clone(),
            node.http_addr.clone(),
            node.applied_index.map(units::count).unwrap_or_default(),
            lag_entries(&raw["lag"]),
            node.version.clone(),
            last_contact.unwrap_or_default(),
        ];
        let optional = [
            has_tls.then(|| certificate_left(node.certificate_expires_ms)),
            has_https.then(|| certificate_left(node.https_certificate_expires_ms)),
            has_scrubs.then(|| describe_last_scrub(node)),
            has_zones.then(|| describe_zone(node)),
        ];
        table.row(cells.into_iter().chain(optional.into_iter().flatten()));
    }
    Ok(format!("{}\n{}\n{table}", summary(&cluster), notes(&cluster)))
}

fn describe_zone(node: &ClusterNode) -> String {
    format!("{}{}", node.zone, if node.preferred_leader { " (preferred)" } else { "" })
}

/// Tasks for the operator, one per line.
fn notes(cluster: &Topology) -> String {
    let mut notes = String::new();
    if let Some(upgrade) = &cluster.upgrade {
        let waits_for: Vec<_> = upgrade.waits_for.iter().map(|id| format!("node {id}")).collect();
        notes +=
            &format!("upgrade incomplete: install the newer version on {}\n", waits_for.join(", "));
    }
    let unoptimized = cluster.nodes.iter().filter(|node| node.optimized == Some(false));
    let unoptimized: Vec<_> = unoptimized.map(|node| format!("node {}", node.id)).collect();
    if !unoptimized.is_empty() {
        notes += &format!(
            "development build on {}: it is slower, so use a package or deploy/build in production\n",
            unoptimized.join(", ")
        );
    }
    let problems =
        cluster.nodes.iter().flat_map(|node| [describe_problems(node), describe_repairs(node)]);
    for line in problems.flatten().chain(describe_cluster_time(cluster)) {
        notes += &format!("{line}\n");
    }
    notes
}

/// Lists what fails `--check` on a node, apart from its state and its certificates.
fn describe_problems(node: &ClusterNode) -> Vec<String> {
    let id = node.id;
    let mut problems = describe_data_problems(node);
    problems.extend(describe_mismatches(node));
    if let Some(reason) = &node.unreachable_reason {
        problems.push(format!("node {id}: {reason}"));
    }
    if node.disk_full {
        let free = units::bytes(node.disk_free_bytes.unwrap_or(0));
        problems.push(format!("the disk of node {id} is full: {free} free"));
    }
    if let Some(offset) = describe_offset(node.clock_ahead_ms.unwrap_or(0), CLOCK_AHEAD_MS_MAX) {
        problems.push(format!("the clock of node {id} is {offset}; check NTP"));
    }
    problems
}

/// Compares cluster time with this machine's clock, because the nodes cannot detect an error that
/// most of them share.
fn describe_cluster_time(cluster: &Topology) -> Option<String> {
    let ahead_ms = cluster.time_ms? as i64 - now_ms() as i64;
    let offset = describe_offset(ahead_ms, CLUSTER_AHEAD_MS_MAX)?;
    Some(format!("the cluster's clock is {offset}, compared with this machine; check NTP on both"))
}

/// Describes a clock offset that exceeds the limit, such as `3.0 s behind`.
fn describe_offset(ahead_ms: i64, limit_ms: i64) -> Option<String> {
    let direction = if ahead_ms > 0 { "ahead" } else { "behind" };
    (ahead_ms.abs() > limit_ms)
        .then(|| format!("{} {direction}", format_duration(ahead_ms.unsigned_abs())))
}

/// The table of `aerodb cluster lag`: what each replica lacks.
pub(crate) fn render_lag(nodes: &[Value]) -> String {
    let mut table = TextTable::new([
        ("id", Align::Right),
        ("role", Align::Left),
        ("entries", Align::Right),
        ("bytes", Align::Right),
        ("time", Align::Right),
    ]);
    for node in nodes {
        // The figures stand in `lag`, as in /cluster, or in the node itself.
        let lag = if node["lag"].is_object() { &node["lag"] } else { node };
        let seconds = lag["seconds"].as_f64();
        table.row([
            cell(node.get("id").or(node.get("node"))),
            cell(node.get("role")),
            lag_entries(lag),
            lag["bytes"].as_u64().map(units::bytes).unwrap_or_default(),
            seconds.map(|seconds| units::millis(seconds * 1e3)).unwrap_or_default(),
        ]);
    }
    table.to_string()
}

fn summary(cluster: &Topology) -> String {
    let Topology { cluster_id, term, leader, revision, quorum, nodes, .. } = cluster;
    let health = match leader {
        _ if !quorum.ok => "QUORUM LOST",
        Some(_) => "quorum ok",
        None => "WRITES UNAVAILABLE",
    };
    let leader = leader.map_or_else(|| "no leader".to_owned(), |id| format!("node {id} leads"));
    let (voters, revision) = (count_voters(nodes), units::count(*revision));
    format!(
        "cluster {cluster_id}: {leader} in term {term}, {health} ({voters}), revision {revision}"
    )
}

/// Counts the voters by state, such as `1 of 3 healthy, 2 recovering`.
fn count_voters(nodes: &[ClusterNode]) -> String {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for voter in nodes.iter().filter(|node| node.role != "learner") {
        *counts.entry(voter.state.as_str()).or_default() += 1;
    }
    let voters: usize = counts.values().sum();
    let healthy = format!("{} of {voters} healthy", counts.remove("healthy").unwrap_or(0));
    let others = counts.iter().map(|(state, count)| format!("{count} {state}"));
    std::iter::once(healthy).chain(others).collect::<Vec<_>>().join(", ")
}

/// Implements `--check`: fails unless the cluster has a leader and every node is healthy.
pub(crate) fn check_health(response: &Value) -> Result<(), UserError> {
    let cluster: Topology = decode(response)?;
    let outage = if !cluster.quorum.ok {
        Some("there is no quorum")
    } else {
        cluster.leader.is_none().then_some("there is no leader")
    };
    let mut problems: Vec<String> = outage.iter().map(ToString::to_string).collect();
    for node in &cluster.nodes {
        if node.state != "healthy" {
            problems.push(format!("node {} is {}", node.id, node.state));
        }
        problems.extend(describe_problems(node));
        let expiries = [node.certificate_expires_ms, node.https_certificate_expires_ms];
        if expiries.into_iter().flatten().any(|expires_ms| expires_ms < now_ms()) {
            problems.push(format!("a certificate of node {} has expired", node.id));
        }
    }
    problems.extend(describe_cluster_time(&cluster));
    if problems.is_empty() {
        return Ok(());
    }
    let error = if outage.is_some() {
        UserError::unavailable("the cluster is unavailable")
    } else {
        UserError::failed("the cluster is degraded")
    };
    Err(error.why(problems.join("; ")))
}

/// Lists what is wrong with a node's data.
pub(crate) fn describe_data_problems(node: &ClusterNode) -> Vec<String> {
    let (id, mut problems) = (node.id, Vec::new());
    if let Some(damage) = &node.integrity.damage {
        problems.push(format!("node {id} has corrupted data: {damage}"));
    }
    if node.diverged {
        problems.push(format!("the state of node {id} differs from the other replicas"));
    }
    if node.chunks_missing > 0 {
        let missing = units::plural(node.chunks_missing, "file chunk");
        problems.push(format!("node {id} is missing {missing}"));
    }
    problems
}

/// Names the settings that must be the same on all nodes but differ on this one.
fn describe_mismatches(node: &ClusterNode) -> Option<String> {
    if node.mismatched_settings.is_empty() {
        return None;
    }
    let names = node.mismatched_settings.join(", ");
    Some(format!(
        "node {} has mismatched settings ({names}): restart it with the cluster's values",
        node.id
    ))
}

/// Explains a node's recovery, and describes its last repair.
fn describe_repairs(node: &ClusterNode) -> Vec<String> {
    let (id, integrity, mut lines) = (node.id, &node.integrity, Vec::new());
    if let Some(reason) = node.recovery.as_ref().filter(|_| node.state == "recovering") {
        lines.push(format!("node {id} is recovering: {reason}"));
    }
    lines.extend(describe_catch_up(node));
    if let Some(repair_ms) = integrity.last_repair_ms {
        let repairs = units::plural(integrity.repairs, "repair");
        let (age, what) = (format_age(repair_ms), integrity.last_repair.as_deref().unwrap_or(""));
        lines.push(format!("node {id} has had {repairs}, most recently {age}: {what}"));
    }
    lines
}

/// Describes what a node that is behind still lacks, and how long that will take.
fn describe_catch_up(node: &ClusterNode) -> Option<String> {
    let missing = match &node.snapshot_transfer {
        Some(transfer) => {
            let sent = units::bytes(transfer.sent_bytes);
            format!("has received {sent} of a snapshot of {}", units::bytes(transfer.total_bytes))
        }
        None if node.state == "lagging" && node.lag.entries > 0 => {
            format!("lacks {} of the log", units::bytes(node.lag.bytes))
        }
        None => return None,
    };
    let remaining = match node.catch_up_seconds {
        Some(seconds) => format!("about {} left", format_duration((seconds * 1e3) as u64)),
        None => "no progress measured yet".to_owned(),
    };
    Some(format!("node {} {missing}; {remaining}", node.id))
}

fn describe_last_scrub(node: &ClusterNode) -> String {
    let integrity = &node.integrity;
    if integrity.is_scrubbing && node.state != "unreachable" {
        return "running".to_owned();
    }
    match integrity.last_scrub_ms {
        Some(scrub_ms) => format_age(scrub_ms),
        // A node that is down or starting may not have reported its scrubs.
        None if matches!(node.state.as_str(), "unreachable" | "recovering") => String::new(),
        None => "never".to_owned(),
    }
}

fn format_age(time_ms: u64) -> String {
    format!("{} ago", format_duration(now_ms().saturating_sub(time_ms)))
}

fn format_duration(duration_ms: u64) -> String {
    match duration_ms / HOUR_MS {
        0 => units::millis(duration_ms as f64),
        hours @ 1..48 => units::plural(hours, "hour"),
        _ => units::plural(duration_ms / DAY_MS, "day"),
    }
}

pub(super) fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}

fn lag_entries(lag: &Value) -> String {
    lag["entries"].as_u64().map(units::count).unwrap_or_default()
}

/// How long a certificate is still valid.
fn certificate_left(expires_ms: Option<u64>) -> String {
    let Some(expires_ms) = expires_ms else { return String::new() };
    match expires_ms.checked_sub(now_ms()) {
        Some(left_ms) => units::plural(left_ms / DAY_MS, "day"),
        None => "EXPIRED".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::exit::{Exit, code_of};

    #[test]
    fn cluster_status_reports_the_real_state() {
        let check = |leader: Option<u64>, ok: bool, states: [&str; 3], text: &str, exit| {
            let node = |(id, state)| serde_json::json!({"id": id, "state": state});
            let nodes: Vec<_> = (1..).zip(states).map(node).collect();
            let cluster = serde_json::json!({"leader":leader,"quorum":{"ok":ok},"nodes":nodes});
            let summary = summary(&decode(&cluster).unwrap());
            assert!(summary.contains(text), "{summary}");
            assert_eq!(check_health(&cluster).err().map(|error| code_of(&error.into())), exit);
        };
        let (up, degraded, down) = ("healthy", Some(Exit::Failed), Some(Exit::Unavailable));
        check(Some(1), true, [up; 3], "quorum ok (3 of 3 healthy)", None);
        check(Some(1), true, [up, up, "lagging"], "ok (2 of 3 healthy, 1 lagging)", degraded);
        check(None, true, [up; 3], "WRITES UNAVAILABLE (3 of 3 healthy)", down);
        let recovering = [up, "recovering", "recovering"];
        check(None, false, recovering, "QUORUM LOST (1 of 3 healthy, 2 recovering)", down);
        assert!(check_health(&serde_json::json!({})).is_err());
    }

    #[test]
    fn check_fails_on_an_expired_certificate() {
        let cluster = serde_json::json!({"leader":1,"quorum":{"ok":true},
            "nodes":[{"id":1,"state":"healthy","https_certificate_expires_ms":1}]});
        let error = check_health(&cluster).unwrap_err().to_string();
        assert!(error.contains("a certificate of node 1 has expired"), "{error}");
    }

    #[test]
    fn cluster_status_is_shown_as_a_table() {
        let cluster = serde_json::json!({"cluster_id":"c-1","term":4,"leader":2,"revision":1234,
            "quorum":{"size":3,"healthy":2,"ok":true},
            "nodes":[
              {"id":2,"role":"leader","state":"healthy","http_addr":"127.0.0.1:7402","version":"0.1.0","applied_index":1500,
               "lag":{"entries":0,"bytes":0,"seconds":0.0}},
              {"id":3,"role":"follower","state":"unreachable","http_addr":"127.0.0.1:7403","version":"0.1.0","applied_index":12,
               "lag":{"entries":1488,"bytes":90000,"seconds":12.5},"last_contact_ms":12500}]});
        let expected = "\
cluster c-1: node 2 leads in term 4, quorum ok (1 of 2 healthy, 1 unreachable), revision 1,234

ID  ROLE      STATE        HTTP            APPLIED    LAG  VERSION  LAST CONTACT
 2  leader    healthy      127.0.0.1:7402    1,500      0  0.1.0
 3  follower  unreachable  127.0.0.1:7403       12  1,488  0.1.0      12.5 s ago";
        assert_eq!(render(&cluster).unwrap(), expected);
        let lag = render_lag(cluster["nodes"].as_array().unwrap());
        assert_eq!(lag.lines().last().unwrap(), " 3  follower    1,488  87.9 KiB  12.5 s");
    }

    #[test]
    fn cluster_status_says_what_has_to_be_done() {
        let cluster = serde_json::json!({"upgrade":{"feature_level":6,"waits_for":[2,3]},
            "nodes":[{"id":1,"clock_ahead_ms":-90000},{"id":2,"clock_ahead_ms":900,"optimized":true},
                {"id":3,"optimized":false}]});
        let text = render(&cluster).unwrap();
        let notes: Vec<_> = text.lines().skip(1).take(4).collect();
        let expected = [
            "upgrade incomplete: install the newer version on node 2, node 3",
            "development build on node 3: it is slower, so use a package or deploy/build in production",
            "the clock of node 1 is 90.0 s behind; check NTP",
            "",
        ];
        assert_eq!(notes, expected, "{text}");
    }

    #[test]
    fn cluster_status_has_a_column_for_certificates() {
        let text =
            render(&serde_json::json!({"nodes":[{"id":1,"certificate_expires_ms":1},{"id":2}]}))
                .unwrap();
        let rows: Vec<_> =
            text.lines().skip(2).map(|line| line.split_whitespace().last().unwrap()).collect();
        assert_eq!(rows, ["CERTIFICATE", "EXPIRED", "2"]);
        let text = render(
            &serde_json::json!({"nodes":[{"id":1,"certificate_expires_ms":1,"https_certificate_expires_ms":u64::MAX},
                                         {"id":2,"https_certificate_expires_ms":1}]}),
        ).unwrap();
        let rows: Vec<_> = text.lines().skip(2).collect();
        assert!(rows[0].ends_with("HTTPS"), "{text}");
        assert!(rows[1].contains("EXPIRED") && rows[1].ends_with("days"), "{text}");
        assert!(rows[2].ends_with("EXPIRED"), "{text}");
    }

    #[test]
    fn cluster_status_leaves_missing_values_blank() {
        let text = render(&serde_json::json!({"leader":null,"nodes":[{"id":1}]})).unwrap();
        assert!(text.starts_with("cluster : no leader"), "{text}");
    }

    #[test]
    fn cluster_status_shows_scrubs_repairs_and_damage() {
        let at_ms = now_ms() - 3 * DAY_MS;
        let cluster = serde_json::json!({"leader":1,"quorum":{"ok":true},"nodes":[
            {"id":1,"state":"healthy","integrity":
                {"repairs":2,"last_repair_ms":at_ms,"last_repair":"log","last_scrub_ms":at_ms}},
            {"id":2,"state":"healthy","integrity":{"damage":"bad block","is_scrubbing":true}},
            {"id":3,"state":"healthy","diverged":true,"integrity":{}},
            {"id":4,"state":"recovering","recovery":"waiting for node 5","integrity":{}}]});
        let text = render(&cluster).unwrap();
        let lines: Vec<_> = text.lines().skip(1).collect();
        let notes = [
            "node 1 has had 2 repairs, most recently 3 days ago: log",
            "node 2 has corrupted data: bad block",
            "the state of node 3 differs from the other replicas",
            "node 4 is recovering: waiting for node 5",
        ];
        assert_eq!(lines[..4], notes);
        for (line, end) in lines[5..].iter().zip(["LAST SCRUB", "3 days ago", "running", "never"]) {
            assert!(line.ends_with(end), "{text}");
        }
        let error = check_health(&cluster).unwrap_err().to_string();
        assert!(error.contains(notes[1]) && error.contains(notes[2]), "{error}");
        assert!(!error.contains("node 1"), "a completed repair is not a problem: {error}");
    }
}
