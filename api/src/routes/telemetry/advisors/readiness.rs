//! The production readiness list: the checks of each service, and those of the nodes.

use aerodb_ddl::{SchemaAdvisor, SchemaFinding};
use aerodb_engine::StateView;

use crate::routes::cluster::ClusterNode;
use aerodb_api_core::readiness::{ReadinessIssue, ReadinessKind};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// Lists what the cluster lacks for production, most important first.
pub(super) fn list_issues(
    state: &ApiState,
    view: &StateView,
    advisor: &SchemaAdvisor<'_>,
    nodes: &[ClusterNode],
) -> Result<Vec<ReadinessIssue>, Problem> {
    let mut issues = aerodb_api_functions::list_readiness_issues(view, state.now_ms())?;
    issues.extend(super::access::list_issues(view, advisor)?);
    issues.extend(check_history(view));
    issues.extend(advisor.list_dormant_access().into_iter().map(describe_dormant_access));
    // A local node or a fork never becomes a production cluster.
    if state.options().local_mode.is_none() && !state.options().is_fork {
        issues.extend(aerodb_api_auth::list_readiness_issues(view)?);
        issues.extend(aerodb_api_backups::find_readiness_issue(state, view)?);
        issues.extend(check_tls(state, view, nodes)?);
        issues.extend(check_builds(nodes));
    }
    // `ReadinessKind` declares its variants in order of importance.
    issues.sort_by_key(|issue| issue.kind);
    Ok(issues)
}

/// Lists the collections whose history is open although nobody has chosen that. Without a policy,
/// clients can read nothing of a collection.
fn check_history(view: &StateView) -> Option<ReadinessIssue> {
    let collections = view.collections();
    let open = collections.iter().filter(|it| {
        !it.is_sql_table()
            && it.client_history() == aerodb_proto::ClientHistory::Inherited
            && !it.policies.is_empty()
    });
    let names: Vec<&str> = open.map(|it| it.name.as_str()).collect();
    (!names.is_empty()).then(|| {
        ReadinessIssue::new(
            ReadinessKind::OpenHistory,
            format!("Clients can read old values in {}", names.join(", ")),
            "Their policies also admit overwritten and deleted documents. Run \
             `aerodb collection update NAME --client-history false`, or `true` if clients use \
             offline sync, the change feed or `as_of`.",
        )
    })
}

fn describe_dormant_access(finding: SchemaFinding) -> ReadinessIssue {
    ReadinessIssue::new(
        ReadinessKind::DormantAccess,
        format!("The {} is not in force", finding.object),
        format!(
            "It had no effect before the upgrade, which has set it aside so that nothing opens. \
             If clients need this access, run `{};`",
            finding.sql.unwrap_or_default()
        ),
    )
}

fn check_tls(
    state: &ApiState,
    view: &StateView,
    nodes: &[ClusterNode],
) -> Result<Option<ReadinessIssue>, Problem> {
    // Nothing is known about the certificate of a node that has not reported its uptime.
    let lacks_certificate = |node: &ClusterNode| {
        node.uptime_ms.is_some() && node.https_certificate_expires_ms.is_none()
    };
    let Some(names) = name_nodes(nodes, lacks_certificate) else { return Ok(None) };
    let has_proxy = !state.options().trusted_proxies.is_empty();
    if has_proxy && aerodb_api_auth::has_https_public_url(view)? {
        return Ok(None);
    }
    Ok(Some(ReadinessIssue::new(
        ReadinessKind::Tls,
        format!("No HTTPS certificate on {names}"),
        "Set https_domain, or https_cert and https_key, to protect passwords and keys in transit. \
         If a proxy terminates TLS, set trusted_proxies and an HTTPS public_url instead.",
    )))
}

fn check_builds(nodes: &[ClusterNode]) -> Option<ReadinessIssue> {
    let names = name_nodes(nodes, |node| node.optimized == Some(false))?;
    Some(ReadinessIssue::new(
        ReadinessKind::DevelopmentBuild,
        format!("Development build on {names}"),
        "It is slower than a release. Install a package, or build with `deploy/build`.",
    ))
}

/// Names the nodes that pass `test`, as in `nodes 1, 3`. `None` if there are none.
fn name_nodes(nodes: &[ClusterNode], test: impl Fn(&ClusterNode) -> bool) -> Option<String> {
    let ids: Vec<_> = nodes.iter().filter(|node| test(node)).map(|it| it.id.to_string()).collect();
    match &ids[..] {
        [] => None,
        [id] => Some(format!("node {id}")),
        _ => Some(format!("nodes {}", ids.join(", "))),
    }
}
