//! Access to routes by callers.

use serde_json::json;

use super::*;
use crate::router::TABLE;

/// Any status but 401 and 403: the caller is let in.
const IN: u16 = 0;
/// The route asks for no credential.
const OPEN: u16 = 1;
/// Requests are signed, and these are not.
const SIGNED: u16 = 2;

/// Status of each route for anonymous callers, users, scoped keys, admins and the service key. The
/// named resources do not exist and no body is sent, so admitted callers get an error other than
/// 401 and 403.
const ROUTES: &[(&str, &str, [u16; 5])] = &[
    ("GET", "/api/{collection}", [401, IN, IN, IN, IN]),
    ("POST", "/api/{collection}", [401, IN, IN, IN, IN]),
    ("PATCH", "/api/{collection}", [401, IN, IN, IN, IN]),
    ("DELETE", "/api/{collection}", [401, IN, IN, IN, IN]),
    ("GET", "/api/{collection}/{id}", [401, IN, IN, IN, IN]),
    ("HEAD", "/api/{collection}/{id}", [401, IN, IN, IN, IN]),
    ("PUT", "/api/{collection}/{id}", [401, IN, IN, IN, IN]),
    ("PATCH", "/api/{collection}/{id}", [401, IN, IN, IN, IN]),
    ("DELETE", "/api/{collection}/{id}", [401, IN, IN, IN, IN]),
    ("GET", "/api/{collection}/query", [401, IN, IN, IN, IN]),
    ("GET", "/api/{collection}/query", [401, IN, IN, IN, IN]),
    ("PUT", "/api/{collection}/query", [401, IN, IN, IN, IN]),
    ("PATCH", "/api/{collection}/query", [401, IN, IN, IN, IN]),
    ("DELETE", "/api/{collection}/query", [401, IN, IN, IN, IN]),
    ("POST", "/api/{collection}/query", [401, IN, IN, IN, IN]),
    ("GET", "/api/{collection}/explain", [401, IN, IN, IN, IN]),
    ("GET", "/api/{collection}/explain", [401, IN, IN, IN, IN]),
    ("PUT", "/api/{collection}/explain", [401, IN, IN, IN, IN]),
    ("PATCH", "/api/{collection}/explain", [401, IN, IN, IN, IN]),
    ("DELETE", "/api/{collection}/explain", [401, IN, IN, IN, IN]),
    ("POST", "/api/{collection}/explain", [401, 403, IN, IN, IN]),
    ("GET", "/api/{collection}/{id}/_history", [401, IN, IN, IN, IN]),
    ("GET", "/api/{collection}/_changes", [401, IN, IN, IN, IN]),
    ("POST", "/transactions", [IN; 5]),
    ("GET", "/admin/collections", [401, 403, 403, IN, IN]),
    ("POST", "/admin/collections", [401, 403, 403, IN, IN]),
    ("GET", "/admin/collections/{collection}", [401, 403, 403, IN, IN]),
    ("PATCH", "/admin/collections/{collection}", [401, 403, 403, IN, IN]),
    ("DELETE", "/admin/collections/{collection}", [401, 403, 403, IN, IN]),
    ("GET", "/admin/collections/{collection}/stats", [401, 403, 403, IN, IN]),
    ("GET", "/admin/collections/{collection}/indexes", [401, 403, 403, IN, IN]),
    ("POST", "/admin/collections/{collection}/indexes", [401, 403, 403, IN, IN]),
    ("GET", "/admin/collections/{collection}/indexes/{index}", [401, 403, 403, IN, IN]),
    ("DELETE", "/admin/collections/{collection}/indexes/{index}", [401, 403, 403, IN, IN]),
    ("POST", "/admin/collections/{collection}/indexes/{index}/rebuild", [401, 403, 403, IN, IN]),
    ("GET", "/admin/collections/{collection}/policies", [401, 403, 403, IN, IN]),
    ("POST", "/admin/collections/{collection}/policies", [401, 403, 403, IN, IN]),
    ("GET", "/admin/collections/{collection}/policies/{policy}", [401, 403, 403, IN, IN]),
    ("PUT", "/admin/collections/{collection}/policies/{policy}", [401, 403, 403, IN, IN]),
    ("PATCH", "/admin/collections/{collection}/policies/{policy}", [401, 403, 403, IN, IN]),
    ("DELETE", "/admin/collections/{collection}/policies/{policy}", [401, 403, 403, IN, IN]),
    ("GET", "/admin/digest", [401, 403, 403, IN, IN]),
    ("GET", "/admin/rate-limits", [401, 403, 403, IN, IN]),
    ("PUT", "/admin/rate-limits/{name}", [401, 403, 403, IN, IN]),
    ("DELETE", "/admin/rate-limits/{name}", [401, 403, 403, IN, IN]),
    ("GET", "/admin/api-keys", [401, 403, 403, IN, IN]),
    ("POST", "/admin/api-keys", [401, 403, 403, IN, IN]),
    ("DELETE", "/admin/api-keys/{key}", [401, 403, 403, IN, IN]),
    ("GET", "/admin/connections", [401, 403, 403, IN, IN]),
    ("DELETE", "/admin/connections/{pid}", [401, 403, 403, IN, IN]),
    ("GET", "/admin/mails", [401, 403, 403, IN, IN]),
    ("POST", "/admin/mails", [401, 403, 403, IN, IN]),
    ("GET", "/admin/policies/templates", [401, 403, 403, IN, IN]),
    ("POST", "/admin/policies/test", [401, 403, 403, IN, IN]),
    ("GET", "/admin/audit", [401, 403, 403, IN, IN]),
    ("GET", "/admin/audit/verify", [401, 403, 403, IN, IN]),
    ("GET", "/admin/logs", [401, 403, 403, IN, IN]),
    ("GET", "/admin/logs/stream", [401, 403, 403, IN, IN]),
    ("GET", "/admin/log-level", [401, 403, 403, IN, IN]),
    ("PUT", "/admin/log-level", [401, 403, 403, IN, IN]),
    ("GET", "/admin/nodes/{node}/settings", [401, 403, 403, IN, IN]),
    ("PATCH", "/admin/nodes/{node}/settings", [401, 403, 403, IN, IN]),
    ("GET", "/admin/advisors", [401, 403, 403, IN, IN]),
    ("GET", "/admin/slow-queries", [401, 403, 403, IN, IN]),
    ("GET", "/admin/disk-use", [401, 403, 403, IN, IN]),
    ("GET", "/admin/alerts", [401, 403, 403, IN, IN]),
    ("PUT", "/admin/alerts/rules/{name}", [401, 403, 403, IN, IN]),
    ("DELETE", "/admin/alerts/rules/{name}", [401, 403, 403, IN, IN]),
    ("PUT", "/admin/alerts/receivers/{name}", [401, 403, 403, IN, IN]),
    ("DELETE", "/admin/alerts/receivers/{name}", [401, 403, 403, IN, IN]),
    ("POST", "/admin/alerts/receivers/{name}/test", [401, 403, 403, IN, IN]),
    ("PUT", "/admin/alerts/silences/{name}", [401, 403, 403, IN, IN]),
    ("DELETE", "/admin/alerts/silences/{name}", [401, 403, 403, IN, IN]),
    ("POST", "/admin/metrics", [401, 403, 403, IN, IN]),
    ("POST", "/admin/metrics/query", [401, 403, 403, IN, IN]),
    ("GET", "/admin/settings/auth", [401, 403, 403, IN, IN]),
    ("PATCH", "/admin/settings/auth", [401, 403, 403, IN, IN]),
    ("POST", "/admin/signing-keys", [401, 403, 403, IN, IN]),
    ("POST", "/admin/token-secret", [401, 403, 403, IN, IN]),
    ("GET", "/admin/backups", [401, 403, 403, IN, IN]),
    ("POST", "/admin/backups", [401, 403, 403, IN, IN]),
    ("POST", "/cluster/release", [401, 403, 403, IN, IN]),
    ("GET", "/admin/backups/stream", [401, 403, 403, IN, IN]),
    ("GET", "/admin/snapshots", [401, 403, 403, IN, IN]),
    ("POST", "/admin/snapshots", [401, 403, 403, IN, IN]),
    ("DELETE", "/admin/snapshots/{snapshot}", [401, 403, 403, IN, IN]),
    ("GET", "/admin/snapshots/{snapshot}/differences", [401, 403, 403, IN, IN]),
    ("POST", "/admin/snapshots/{snapshot}/restore", [401, 403, 403, IN, IN]),
    ("GET", "/admin/restores/{restore}", [401, 403, 403, IN, IN]),
    ("GET", "/admin/vacuum", [401, 403, 403, IN, IN]),
    ("POST", "/admin/vacuum", [401, 403, 403, IN, IN]),
    ("GET", "/admin/backups/schedule", [401, 403, 403, IN, IN]),
    ("PUT", "/admin/backups/schedule", [401, 403, 403, IN, IN]),
    ("DELETE", "/admin/backups/schedule", [401, 403, 403, IN, IN]),
    ("POST", "/admin/backups/documents", [401, 403, 403, IN, IN]),
    ("POST", "/admin/sql", [401, 403, 403, IN, IN]),
    ("GET", "/admin/sql/definitions", [401, 403, 403, IN, IN]),
    ("GET", "/admin/sql/migrations", [401, 403, 403, IN, IN]),
    ("POST", "/admin/sql/migrations", [401, 403, 403, IN, IN]),
    ("PUT", "/admin/sql/migrations", [401, 403, 403, IN, IN]),
    ("POST", "/admin/sql/restore", [401, 403, 403, IN, IN]),
    ("GET", "/admin/sql/failures", [401, 403, 403, IN, IN]),
    ("DELETE", "/admin/sql/failures", [401, 403, 403, IN, IN]),
    ("POST", "/admin/sql/failures/{id}/resend", [401, 403, 403, IN, IN]),
    ("GET", "/admin/backups/dump", [401, 403, 403, IN, IN]),
    ("POST", "/admin/sql/adopt", [401, 403, 403, IN, IN]),
    ("POST", "/admin/backups/now", [401, 403, 403, IN, IN]),
    ("DELETE", "/admin/backups/scheduled/{id}", [401, 403, 403, IN, IN]),
    ("GET", "/admin/storage", [401, 403, 403, IN, IN]),
    ("PATCH", "/admin/storage", [401, 403, 403, IN, IN]),
    ("GET", "/admin/storage/stores", [401, 403, 403, IN, IN]),
    ("PUT", "/admin/storage/stores/{name}", [401, 403, 403, IN, IN]),
    ("DELETE", "/admin/storage/stores/{name}", [401, 403, 403, IN, IN]),
    ("GET", "/admin/storage/signed-urls", [401, 403, 403, IN, IN]),
    ("DELETE", "/admin/storage/signed-urls", [401, 403, 403, IN, IN]),
    ("DELETE", "/admin/storage/signed-urls/{id}", [401, 403, 403, IN, IN]),
    ("GET", "/admin/s3-keys", [401, 403, 403, IN, IN]),
    ("POST", "/admin/s3-keys", [401, 403, 403, IN, IN]),
    ("DELETE", "/admin/s3-keys/{key}", [401, 403, 403, IN, IN]),
    ("GET", "/admin/revision", [401, 403, 403, IN, IN]),
    ("GET", "/admin/project", [401, 403, 403, IN, IN]),
    ("PUT", "/admin/project", [401, 403, 403, IN, IN]),
    ("GET", "/admin/saved-queries", [401, 403, 403, IN, IN]),
    ("PUT", "/admin/saved-queries/{name}", [401, 403, 403, IN, IN]),
    ("DELETE", "/admin/saved-queries/{name}", [401, 403, 403, IN, IN]),
    ("GET", "/admin/queries", [401, 403, 403, IN, IN]),
    ("PUT", "/admin/queries/{name}", [401, 403, 403, IN, IN]),
    ("DELETE", "/admin/queries/{name}", [401, 403, 403, IN, IN]),
    ("GET", "/admin/settings/dashboard", [401, 403, 403, IN, IN]),
    ("PUT", "/admin/settings/dashboard", [401, 403, 403, IN, IN]),
    ("GET", "/admin/settings/dashboard/deployment", [401, 403, 403, IN, IN]),
    ("POST", "/admin/sign-in-codes", [401, 403, 403, IN, IN]),
    ("GET", "/admin/functions", [401, 403, 403, IN, IN]),
    ("GET", "/admin/functions/{name}", [401, 403, 403, IN, IN]),
    ("PUT", "/admin/functions/{name}", [401, 403, 403, IN, IN]),
    ("PATCH", "/admin/functions/{name}", [401, 403, 403, IN, IN]),
    ("DELETE", "/admin/functions/{name}", [401, 403, 403, IN, IN]),
    ("PUT", "/admin/functions/{name}/draft", [401, 403, 403, IN, IN]),
    ("POST", "/admin/functions/{name}/rollback", [401, 403, 403, IN, IN]),
    ("GET", "/admin/functions/{name}/source", [401, 403, 403, IN, IN]),
    ("GET", "/admin/functions/{name}/logs", [401, 403, 403, IN, IN]),
    ("GET", "/admin/functions/{name}/invocations", [401, 403, 403, IN, IN]),
    ("GET", "/admin/functions/{name}/failures", [401, 403, 403, IN, IN]),
    ("POST", "/admin/functions/{name}/failures/{id}/resend", [401, 403, 403, IN, IN]),
    ("DELETE", "/admin/functions/{name}/failures/{id}", [401, 403, 403, IN, IN]),
    ("GET", "/admin/secrets", [401, 403, 403, IN, IN]),
    ("PATCH", "/admin/secrets", [401, 403, 403, IN, IN]),
    ("GET", "/admin/jobs", [401, 403, 403, IN, IN]),
    ("POST", "/admin/jobs", [401, 403, 403, IN, IN]),
    ("GET", "/admin/jobs/{target}/{key}", [401, 403, 403, IN, IN]),
    ("DELETE", "/admin/jobs/{target}/{key}", [401, 403, 403, IN, IN]),
    ("GET", "/admin/webhooks", [401, 403, 403, IN, IN]),
    ("PUT", "/admin/webhooks/{name}", [401, 403, 403, IN, IN]),
    ("DELETE", "/admin/webhooks/{name}", [401, 403, 403, IN, IN]),
    ("GET", "/admin/webhooks/{name}/deliveries", [401, 403, 403, IN, IN]),
    ("POST", "/admin/webhooks/{name}/test", [401, 403, 403, IN, IN]),
    ("POST", "/admin/webhooks/{name}/resend", [401, 403, 403, IN, IN]),
    // A code is the credential.
    ("POST", "/admin/sign-in-codes/exchange", [OPEN; 5]),
    ("GET", "/cluster", [401, 403, 403, IN, IN]),
    ("GET", "/cluster/events", [401, 403, 403, IN, IN]),
    ("GET", "/cluster/lag", [401, 403, 403, IN, IN]),
    ("GET", "/cluster/nodes/{node}", [401, 403, 403, IN, IN]),
    ("DELETE", "/cluster/nodes/{node}", [401, 403, 403, IN, IN]),
    ("POST", "/cluster/nodes/{node}/make-voter", [401, 403, 403, IN, IN]),
    ("POST", "/cluster/nodes/{node}/drain", [401, 403, 403, IN, IN]),
    ("POST", "/cluster/nodes/{node}/restart", [401, 403, 403, IN, IN]),
    ("POST", "/cluster/nodes/{node}/pause", [401, 403, 403, IN, IN]),
    ("POST", "/cluster/nodes/{node}/scrub", [401, 403, 403, IN, IN]),
    ("POST", "/cluster/nodes/{node}/resume", [401, 403, 403, IN, IN]),
    ("GET", "/cluster/nodes/{node}/promotion", [401, 403, 403, IN, IN]),
    ("POST", "/cluster/nodes/{node}/promote", [401, 403, 403, IN, IN]),
    ("POST", "/auth/v1/signup", [422, 422, 403, 422, 422]),
    ("POST", "/auth/v1/token", [400, 400, 403, 400, 400]),
    ("GET", "/auth/v1/settings", [200, 200, 200, 200, 200]),
    ("GET", "/auth/v1/user", [401, 200, 403, 200, 401]),
    ("PUT", "/auth/v1/user", [401, 200, 403, 200, 401]),
    ("GET", "/auth/v1/user/sessions", [401, 200, 403, 200, 401]),
    ("DELETE", "/auth/v1/user/sessions/{session}", [401, 404, 403, 404, 401]),
    ("GET", "/auth/v1/reauthenticate", [401, 422, 403, 422, 401]),
    ("GET", "/auth/v1/admin/users", [401, 403, 403, 200, 200]),
    ("POST", "/auth/v1/admin/users", [401, 403, 403, 200, 200]),
    ("POST", "/auth/v1/admin/users/import", [401, 403, 403, 200, 200]),
    ("GET", "/auth/v1/admin/users/{user}", [401, 403, 403, 404, 404]),
    ("PUT", "/auth/v1/admin/users/{user}", [401, 403, 403, 404, 404]),
    ("DELETE", "/auth/v1/admin/users/{user}", [401, 403, 403, 404, 404]),
    ("GET", "/auth/v1/admin/users/{user}/sessions", [401, 403, 403, 404, 404]),
    ("DELETE", "/auth/v1/admin/users/{user}/sessions", [401, 403, 403, 404, 404]),
    ("DELETE", "/auth/v1/admin/users/{user}/sessions/{id}", [401, 403, 403, 404, 404]),
    ("GET", "/auth/v1/admin/users/{user}/factors", [401, 403, 403, 404, 404]),
    ("DELETE", "/auth/v1/admin/users/{user}/factors/{factor}", [401, 403, 403, 404, 404]),
    ("POST", "/auth/v1/otp", [400, 400, 403, 400, 400]),
    ("POST", "/auth/v1/magiclink", [400, 400, 403, 400, 400]),
    ("POST", "/auth/v1/recover", [400, 400, 403, 400, 400]),
    ("POST", "/auth/v1/resend", [400, 400, 403, 400, 400]),
    ("POST", "/auth/v1/verify", [400, 400, 403, 400, 400]),
    ("GET", "/auth/v1/verify", [303, 303, 403, 303, 303]),
    ("POST", "/auth/v1/invite", [401, 403, 403, 400, 400]),
    ("POST", "/auth/v1/admin/generate_link", [401, 403, 403, 400, 400]),
    ("GET", "/auth/v1/authorize", [400, 400, 403, 400, 400]),
    ("GET", "/auth/v1/callback", [303, 303, 403, 303, 303]),
    ("POST", "/auth/v1/callback", [303, 303, 403, 303, 303]),
    ("GET", "/auth/v1/user/identities/authorize", [401, 400, 403, 400, 401]),
    ("DELETE", "/auth/v1/user/identities/{identity}", [401, 404, 403, 404, 401]),
    ("POST", "/auth/v1/factors", [401, 400, 403, 400, 400]),
    ("DELETE", "/auth/v1/factors/{factor}", [401, 404, 403, 404, 401]),
    ("POST", "/auth/v1/factors/{factor}/challenge", [401, 404, 403, 404, 401]),
    ("POST", "/auth/v1/factors/{factor}/verify", [401, 400, 403, 400, 400]),
    ("GET", "/auth/v1/passkeys", [401, 200, 403, 200, 401]),
    ("PATCH", "/auth/v1/passkeys/{passkey}", [401, 400, 403, 400, 400]),
    ("DELETE", "/auth/v1/passkeys/{passkey}", [401, 404, 403, 404, 401]),
    ("POST", "/auth/v1/passkeys/registration/options", [401, 200, 403, 200, 401]),
    ("POST", "/auth/v1/passkeys/registration/verify", [401, 400, 403, 400, 400]),
    ("POST", "/auth/v1/passkeys/authentication/options", [200, 200, 403, 200, 200]),
    ("POST", "/auth/v1/passkeys/authentication/verify", [400, 400, 403, 400, 400]),
    ("GET", "/auth/v1/admin/users/{user}/passkeys", [401, 403, 403, 404, 404]),
    ("DELETE", "/auth/v1/admin/users/{user}/passkeys/{passkey}", [401, 403, 403, 404, 404]),
    ("GET", "/rest/v1/", [401, 403, 403, IN, IN]),
    ("GET", "/rest/v1/{collection}", [IN; 5]),
    ("POST", "/rest/v1/{collection}", [401, IN, IN, IN, IN]),
    ("PATCH", "/rest/v1/{collection}", [401, IN, IN, IN, IN]),
    ("DELETE", "/rest/v1/{collection}", [401, IN, IN, IN, IN]),
    // Like tables, a collection that nothing opens to the caller is empty.
    ("POST", "/offline/v1/{collection}/pull", [IN; 5]),
    ("POST", "/offline/v1/{collection}/compare", [IN; 5]),
    ("POST", "/offline/v1/{collection}/push", [IN; 5]),
    ("POST", "/storage/v1/bucket", [400; 5]),
    ("GET", "/storage/v1/bucket", [200; 5]),
    ("GET", "/storage/v1/bucket/{bucket}", [400; 5]),
    ("PUT", "/storage/v1/bucket/{bucket}", [400; 5]),
    ("DELETE", "/storage/v1/bucket/{bucket}", [400; 5]),
    ("POST", "/storage/v1/bucket/{bucket}/empty", [400; 5]),
    ("POST", "/storage/v1/object/{bucket}/{*path}", [400; 5]),
    ("PUT", "/storage/v1/object/{bucket}/{*path}", [400; 5]),
    ("GET", "/storage/v1/object/{bucket}/{*path}", [400; 5]),
    ("DELETE", "/storage/v1/object/{bucket}/{*path}", [400; 5]),
    ("DELETE", "/storage/v1/object/{bucket}", [400; 5]),
    ("GET", "/storage/v1/object/authenticated/{bucket}/{*path}", [400; 5]),
    ("GET", "/storage/v1/object/public/{bucket}/{*path}", [400; 5]),
    ("POST", "/storage/v1/object/public/{bucket}/{*path}", [400; 5]),
    ("PUT", "/storage/v1/object/public/{bucket}/{*path}", [400; 5]),
    ("DELETE", "/storage/v1/object/public/{bucket}/{*path}", [400; 5]),
    ("GET", "/storage/v1/object/info/{bucket}/{*path}", [400; 5]),
    ("POST", "/storage/v1/object/copy", [400; 5]),
    ("POST", "/storage/v1/object/move", [400; 5]),
    ("POST", "/storage/v1/object/list/{bucket}", [400; 5]),
    ("POST", "/storage/v1/object/list-v2/{bucket}", [400; 5]),
    ("POST", "/storage/v1/folder/move", [400; 5]),
    ("POST", "/storage/v1/search/{bucket}", [400; 5]),
    ("POST", "/storage/v1/object/sign/{bucket}/{*path}", [400; 5]),
    ("GET", "/storage/v1/object/sign/{bucket}/{*path}", [400; 5]),
    ("POST", "/storage/v1/object/sign/{bucket}", [400; 5]),
    ("POST", "/storage/v1/object/upload/sign/{bucket}/{*path}", [400; 5]),
    ("PUT", "/storage/v1/object/upload/sign/{bucket}/{*path}", [400; 5]),
    ("GET", "/storage/v1/render/image/authenticated/{bucket}/{*path}", [400; 5]),
    ("GET", "/storage/v1/render/image/public/{bucket}/{*path}", [400; 5]),
    ("GET", "/storage/v1/render/image/sign/{bucket}/{*path}", [400; 5]),
    ("POST", "/storage/v1/upload/resumable", [400; 5]),
    ("HEAD", "/storage/v1/upload/resumable/{id}", [404; 5]),
    ("PATCH", "/storage/v1/upload/resumable/{id}", [415; 5]),
    ("DELETE", "/storage/v1/upload/resumable/{id}", [404; 5]),
    ("POST", "/storage/v1/upload/resumable/{id}", [405; 5]),
    ("POST", "/storage/v1/upload/resumable/sign", [400; 5]),
    ("HEAD", "/storage/v1/upload/resumable/sign/{id}", [400; 5]),
    ("PATCH", "/storage/v1/upload/resumable/sign/{id}", [400; 5]),
    ("DELETE", "/storage/v1/upload/resumable/sign/{id}", [400; 5]),
    ("POST", "/storage/v1/upload/resumable/sign/{id}", [400; 5]),
    ("GET", "/storage/v1/s3", [SIGNED; 5]),
    ("GET", "/storage/v1/s3/{*path}", [SIGNED; 5]),
    ("PUT", "/storage/v1/s3/{*path}", [SIGNED; 5]),
    ("POST", "/storage/v1/s3/{*path}", [SIGNED; 5]),
    ("DELETE", "/storage/v1/s3/{*path}", [SIGNED; 5]),
    ("POST", "/realtime/v1/api/broadcast", [IN, IN, 403, IN, IN]),
    ("POST", "/realtime/v1/api/broadcast/{topic}/events/{event}", [IN, IN, 403, IN, IN]),
    ("GET", "/admin/realtime/channels", [401, 403, 403, IN, IN]),
    ("GET", "/admin/realtime/channels/{topic}", [401, 403, 403, IN, IN]),
    ("GET", "/admin/realtime/connections", [401, 403, 403, IN, IN]),
    ("DELETE", "/admin/realtime/connections/{connection}", [401, 403, 403, IN, IN]),
    ("POST", "/admin/realtime/connections/{connection}/events/{event}", [401, 403, 403, IN, IN]),
    ("GET", "/admin/realtime/events", [401, 403, 403, IN, IN]),
    ("GET", "/admin/realtime/stats", [401, 403, 403, IN, IN]),
    ("GET", "/admin/realtime/subscriptions", [401, 403, 403, IN, IN]),
    ("GET", "/admin/realtime/topics", [401, 403, 403, IN, IN]),
    ("PUT", "/admin/realtime/topics/{topic}", [401, 403, 403, IN, IN]),
    ("DELETE", "/admin/realtime/topics/{topic}", [401, 403, 403, IN, IN]),
    // Open to all, whatever they bring.
    // Each function says itself which callers it is open to.
    ("POST", "/functions/v1/{name}", [OPEN; 5]),
    ("POST", "/rest/v1/rpc/{name}", [OPEN; 5]),
    ("POST", "/rest/v1/rpc/transaction", [IN; 5]),
    ("GET", "/client.js", [OPEN; 5]),
    ("GET", "/offline.js", [OPEN; 5]),
    ("GET", "/offline.d.ts", [OPEN; 5]),
    // Asked without a WebSocket.
    ("GET", "/realtime/v1/websocket", [OPEN; 5]),
    ("GET", "/auth/v1/health", [OPEN; 5]),
    ("GET", "/auth/v1/account", [OPEN; 5]),
    ("GET", "/auth/v1/account.js", [OPEN; 5]),
    ("GET", "/auth/v1/.well-known/jwks.json", [OPEN; 5]),
    ("GET", "/health/live", [OPEN; 5]),
    ("GET", "/health/ready", [OPEN; 5]),
    ("GET", "/health/startup", [OPEN; 5]),
    ("GET", "/metrics", [OPEN; 5]),
    ("GET", "/openapi.json", [OPEN; 5]),
    ("GET", "/llms.txt", [OPEN; 5]),
    ("GET", "/llms-full.txt", [OPEN; 5]),
    ("GET", "/docs/{*path}", [OPEN; 5]),
    // Last: they end the sessions of their callers.
    ("POST", "/auth/v1/logout", [401, 204, 403, 204, 401]),
];

/// The routes that admit read-only keys. All others that check credentials respond with 403.
const READ_ONLY_ROUTES: &[&str] = &[
    "GET /api/{collection}",
    "GET /api/{collection}/{id}",
    "HEAD /api/{collection}/{id}",
    "GET /api/{collection}/query",
    "POST /api/{collection}/query",
    "GET /api/{collection}/explain",
    "POST /api/{collection}/explain",
    "GET /api/{collection}/{id}/_history",
    "GET /api/{collection}/_changes",
    "GET /rest/v1/{collection}",
    "GET /admin/collections",
    "GET /admin/collections/{collection}",
    "GET /admin/collections/{collection}/stats",
    "GET /admin/collections/{collection}/indexes",
    "GET /admin/collections/{collection}/indexes/{index}",
    "GET /admin/collections/{collection}/policies",
    "GET /admin/collections/{collection}/policies/{policy}",
    "POST /admin/policies/test",
    "POST /admin/sql",
    "GET /admin/sql/definitions",
    "GET /admin/sql/migrations",
    "GET /admin/logs",
    "GET /admin/slow-queries",
    "GET /admin/advisors",
];

impl TestApi {
    /// Asks with this credential only.
    pub(super) async fn ask(
        &self,
        method: &str,
        path: &str,
        credential: Option<&str>,
        body: &str,
    ) -> TestResponse {
        let mut request = Request::builder()
            .method(method)
            .uri(path)
            .header("x-supabase-api-version", "2024-01-01");
        if let Some(credential) = credential {
            request = request.header("authorization", format!("Bearer {credential}"));
        }
        let answer = self.service.answer(request.body(Body::from(body.to_owned())).unwrap()).await;
        let (parts, body) = answer.into_parts();
        // Some answers go on for ever.
        let is_stream =
            parts.headers.get("content-type").is_some_and(|kind| kind == "text/event-stream");
        let body = if is_stream {
            Bytes::new()
        } else {
            axum::body::to_bytes(body, ANSWER_BYTES_MAX).await.unwrap()
        };
        TestResponse { status: parts.status, headers: parts.headers, body }
    }

    /// Result of a successful `ask`, as JSON.
    pub(super) async fn done(
        &self,
        method: &str,
        path: &str,
        credential: Option<&str>,
        body: &Value,
    ) -> Value {
        let answer = self.ask(method, path, credential, &body.to_string()).await;
        assert!(answer.status.is_success(), "{method} {path}: {answer:?}");
        if answer.body.is_empty() { Value::Null } else { answer.json() }
    }

    /// The access token of a new user with this role.
    pub(super) async fn sign_up(&self, email: &str, role: &str) -> String {
        let new = json!({
            "email": email, "password": "correct horse", "email_confirm": true,
            "role": role, "operator_role": (role == "admin").then_some("owner"),
        });
        self.done("POST", "/auth/v1/admin/users", Some(KEY), &new).await;
        let session = self.done("POST", "/auth/v1/token?grant_type=password", None, &new).await;
        session["access_token"].as_str().unwrap().to_owned()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn routes_admit_only_the_callers_they_declare() {
    let api = TestApi::start().await;
    let scoped = api
        .done("POST", "/admin/api-keys", Some(KEY), &json!({ "name": "all", "kind": "scoped" }))
        .await;
    let scoped = scoped["key"].as_str().unwrap().to_owned();
    let (user, admin) = (
        api.sign_up("u@x.example", "authenticated").await,
        api.sign_up("a@x.example", "admin").await,
    );
    let callers = [None, Some(&*user), Some(&*scoped), Some(&*admin), Some(KEY)];
    let read_only_key = api.create_read_only_key().await;
    // Those that never get in, and what they are told.
    let banned = api.sign_up("banned@x.example", "admin").await;
    let id = api.done("GET", "/auth/v1/user", Some(&banned), &json!({})).await["id"]
        .as_str()
        .unwrap()
        .to_owned();
    api.done(
        "PUT",
        &format!("/auth/v1/admin/users/{id}"),
        Some(KEY),
        &json!({ "ban_duration": "1h" }),
    )
    .await;
    let revoked = api.sign_up("revoked@x.example", "admin").await;
    api.done("POST", "/auth/v1/logout", Some(&revoked), &json!({})).await;
    let keys = api.state.token_keys().await.unwrap();
    let now = api.state.now_ms() / 1_000;
    let signed = |aud: &str, exp: u64| {
        keys.sign(&json!({ "session_id": "s", "aud": aud, "exp": exp }), api.state.now_ms())
            .unwrap()
    };
    let (expired, other) = (signed("authenticated", now - 60), signed("others", now + 60));
    let forged = format!("{}.AAAA", admin.rsplit_once('.').unwrap().0);
    let unsigned = format!("eyJhbGciOiJub25lIn0.{}.", admin.split('.').nth(1).unwrap());
    let refused = [
        (&banned, 403),
        (&revoked, 401),
        (&expired, 401),
        (&other, 401),
        (&forged, 401),
        (&unsigned, 401),
    ];

    for (path, method) in TABLE.routes() {
        // `HEAD` is as open as `GET`, where there is one.
        let is_same =
            |known: &str| known == method.as_str() || *method == Method::HEAD && known == "GET";
        let is_listed = ROUTES.iter().any(|(known, of, _)| is_same(known) && *of == path);
        assert!(is_listed, "{method} {path} has no row in ROUTES: say who may call it");
    }
    for (method, route, expected) in ROUTES {
        let path = [
            "{collection}",
            "{id}",
            "{index}",
            "{node}",
            "{user}",
            "{key}",
            "{identity}",
            "{factor}",
            "{passkey}",
            "{name}",
            "{session}",
            "{bucket}",
            "{*path}",
            "{policy}",
            "{function}",
            "{target}",
            "{topic}",
            "{event}",
            "{connection}",
            "{pid}",
        ]
        .iter()
        .fold((*route).to_owned(), |path, part| {
            path.replace(part, if *part == "{node}" { "9" } else { "nothing" })
        });
        let mut found = [0; 5];
        for (caller, found) in callers.iter().zip(&mut found) {
            *found = api.ask(method, &path, *caller, "").await.status.as_u16();
        }
        let is_as_expected = |(found, expected): (&u16, &u16)| match *expected {
            IN | OPEN => ![401, 403].contains(found),
            SIGNED => [400, 403].contains(found),
            status => *found == status,
        };
        let is_right = found.iter().zip(expected).all(is_as_expected);
        assert!(is_right, "{method} {route}: {found:?}, not {expected:?} (see ROUTES)");
        if [[OPEN; 5], [SIGNED; 5]].contains(expected) {
            continue;
        }
        let status = api.ask(method, &path, Some(&read_only_key), "").await.status.as_u16();
        if READ_ONLY_ROUTES.contains(&format!("{method} {route}").as_str()) {
            assert!(![401, 403].contains(&status), "{method} {route}: {status} to a read-only key");
        } else {
            assert_eq!(status, 403, "{method} {route} admits a read-only key");
        }
        for (credential, status) in refused {
            let answer = api.ask(method, &path, Some(credential), "").await;
            assert_eq!(
                answer.status.as_u16(),
                status,
                "{method} {route}: {answer:?} to {credential}"
            );
        }
    }
    api.end().await;
}

/// The fast path for gets uses the same access table, and a scoped key reaches what it is for.
#[tokio::test(flavor = "multi_thread")]
async fn scoped_keys_are_limited_to_their_collections_and_operations() {
    let api = TestApi::start().await;
    for name in ["notes", "other"] {
        api.create(name).await;
        api.write(Method::PUT, &format!("/api/{name}/a"), r#"{"n":1}"#).await;
    }
    let new = json!({ "name": "job", "kind": "scoped", "collections": ["notes"], "operations": ["select", "insert"] });
    let made = api.done("POST", "/admin/api-keys", Some(KEY), &new).await;
    let key = made["key"].as_str();
    let transaction = |operation: Value| json!({ "operations": [operation] }).to_string();
    for (method, path, body, status) in [
        ("GET", "/api/notes/a", String::new(), 200),
        ("GET", "/api/notes", String::new(), 200),
        ("POST", "/api/notes", r#"{"id":"b"}"#.into(), 201),
        ("GET", "/api/other/a", String::new(), 403),
        ("GET", "/api/other", String::new(), 403),
        ("GET", "/api/nowhere/a", String::new(), 403),
        ("GET", "/api/other/_changes", String::new(), 403),
        ("POST", "/api/other", "{}".into(), 403),
        ("PUT", "/api/notes/a", "{}".into(), 403),
        ("PATCH", "/api/notes/a", r#"{"n":2}"#.into(), 403),
        ("DELETE", "/api/notes/a", String::new(), 403),
        (
            "POST",
            "/transactions",
            transaction(json!({ "op": "get", "collection": "notes", "id": "a" })),
            200,
        ),
        (
            "POST",
            "/transactions",
            transaction(json!({ "op": "get", "collection": "other", "id": "a" })),
            403,
        ),
        (
            "POST",
            "/transactions",
            transaction(json!({ "op": "delete", "collection": "notes", "id": "a" })),
            403,
        ),
    ] {
        let headers = [
            ("authorization", &*format!("Bearer {}", key.unwrap())),
            ("content-type", "application/json"),
        ];
        let answer = api.send(method.parse().unwrap(), path, &headers, body.clone()).await;
        assert_eq!(answer.status.as_u16(), status, "{method} {path} {body}: {answer:?}");
    }
    let listed = api.done("GET", "/admin/api-keys", Some(KEY), &json!({})).await;
    assert_eq!(listed["items"].as_array().unwrap().len(), 2, "{listed}");
    assert!(!listed.to_string().contains(key.unwrap()));
    let web = json!({ "name": "web", "kind": "publishable" });
    let web = api.done("POST", "/admin/api-keys", Some(KEY), &web).await;
    let all = api.done("GET", "/admin/api-keys", Some(KEY), &json!({})).await;
    assert!(all.to_string().contains(web["key"].as_str().unwrap()), "it is public: {all}");
    api.done(
        "DELETE",
        &format!("/admin/api-keys/{}", made["id"].as_str().unwrap()),
        Some(KEY),
        &json!({}),
    )
    .await;
    assert_eq!(api.ask("GET", "/api/notes/a", key, "").await.status, StatusCode::UNAUTHORIZED);
    let service = listed["items"][0]["id"].as_str().unwrap();
    let last = api.ask("DELETE", &format!("/admin/api-keys/{service}"), Some(KEY), "").await;
    last.refused(409, "last_service_key");
    api.end().await;
}
