//! The routes that each admin role can use. Owners and the service key can use every route.

use aerodb_engine::credential::OperatorRole::{self, Developer, Support, Viewer};
use http::Method;

/// Path prefixes with the roles that can read them and the roles that can write them. The longest
/// prefix wins.
const ROUTES: &[(&str, &[OperatorRole], &[OperatorRole])] = &[
    ("/cluster", &[Developer, Support, Viewer], &[]),
    ("/admin/audit", &[Support, Viewer], &[]),
    ("/admin/logs", &[Developer, Support, Viewer], &[]),
    ("/admin/log-level", &[Developer, Support, Viewer], &[Developer]),
    ("/admin/metrics", &[], &[Developer]),
    // Only owners can change nodes.
    ("/admin/nodes", &[Developer, Support, Viewer], &[]),
    ("/admin/slow-queries", &[Developer, Support, Viewer], &[]),
    ("/admin/advisors", &[Developer, Support, Viewer], &[]),
    ("/admin/alerts", &[Developer, Support, Viewer], &[Developer]),
    ("/admin/disk-use", &[Developer, Support, Viewer], &[]),
    // A read, although it uses POST.
    ("/admin/metrics/query", &[], &[Developer, Support, Viewer]),
    ("/admin/revision", &[Developer, Support, Viewer], &[]),
    ("/admin/settings/dashboard", &[Developer, Support, Viewer], &[Developer]),
    ("/admin/collections", &[Developer, Support], &[Developer]),
    ("/admin/policies", &[Developer], &[Developer]),
    ("/admin/rate-limits", &[Developer, Support, Viewer], &[Developer]),
    ("/admin/snapshots", &[Developer], &[Developer]),
    ("/admin/vacuum", &[Developer], &[Developer]),
    ("/admin/restores", &[Developer], &[]),
    ("/admin/backups/documents", &[], &[Developer]),
    ("/admin/sql", &[Developer, Support, Viewer], &[Developer]),
    ("/admin/connections", &[Developer], &[]),
    ("/admin/saved-queries", &[Developer, Support], &[Developer]),
    ("/admin/queries", &[Developer, Support], &[Developer]),
    ("/api/{collection}/explain", &[Developer, Support], &[Developer, Support]),
    ("/rest/v1/", &[Developer, Support], &[]),
    ("/admin/functions", &[Developer, Viewer], &[]),
    ("/admin/functions/{name}", &[Developer], &[Developer]),
    ("/admin/functions/{name}/logs", &[Developer, Viewer], &[]),
    ("/admin/functions/{name}/invocations", &[Developer, Viewer], &[]),
    // Secrets steer the functions of owners too.
    ("/admin/secrets", &[Developer], &[]),
    ("/admin/webhooks", &[Developer], &[Developer]),
    ("/admin/jobs", &[Developer], &[Developer]),
    ("/admin/sql/failures", &[Developer], &[Developer]),
    ("/admin/storage", &[Developer], &[]),
    ("/admin/storage/signed-urls", &[Developer], &[Developer]),
    ("/admin/realtime", &[Developer], &[Developer]),
    ("/auth/v1/admin", &[Support], &[Support]),
    ("/auth/v1/invite", &[], &[Support]),
];

/// The admin roles that can use a route, in addition to owners.
pub(super) fn roles(path: &str, method: &Method) -> &'static [OperatorRole] {
    let lies_under = |known: &str| {
        path.strip_prefix(known).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    let covering = ROUTES.iter().filter(|(known, ..)| lies_under(known));
    match covering.max_by_key(|(known, ..)| known.len()) {
        Some((_, read, _)) if method.is_safe() => read,
        Some((_, _, change)) => change,
        None => &[],
    }
}

/// Whether a route reports cluster status, and therefore serves admins even without a leader.
pub(super) fn is_without_leader(path: &str, method: &Method) -> bool {
    match path {
        "/cluster"
        | "/cluster/events"
        | "/cluster/lag"
        | "/cluster/nodes/{node}"
        | "/admin/logs"
        | "/admin/logs/stream"
        | "/admin/log-level"
        | "/admin/nodes/{node}/settings"
        | "/admin/slow-queries"
        | "/admin/disk-use" => method.is_safe(),
        // A read, although it uses POST.
        "/admin/metrics/query" => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operator_roles_cover_the_routes_of_their_work() {
        for (method, path, expected) in [
            (Method::GET, "/cluster", &[Developer, Support, Viewer][..]),
            (Method::POST, "/cluster/nodes/{node}/promote", &[]),
            (Method::GET, "/admin/functions/{name}/logs", &[Developer, Viewer]),
            (Method::PUT, "/admin/functions/{name}", &[Developer]),
            (Method::GET, "/admin/storage/stores", &[Developer]),
            (Method::PUT, "/admin/storage/stores/{name}", &[]),
            (Method::PATCH, "/admin/storage", &[]),
            (Method::PUT, "/auth/v1/admin/users/{user}", &[Support]),
            (Method::GET, "/admin/settings/auth", &[]),
            (Method::GET, "/admin/api-keys", &[]),
            (Method::GET, "/admin/mails", &[]),
            (Method::GET, "/admin/collectionsx", &[]),
            (Method::GET, "/rest/v1/", &[Developer, Support]),
            (Method::GET, "/rest/v1/{collection}", &[]),
            (Method::POST, "/admin/metrics", &[Developer]),
            (Method::POST, "/admin/metrics/query", &[Developer, Support, Viewer]),
        ] {
            assert_eq!(roles(path, &method), expected, "{method} {path}");
        }
    }
}
