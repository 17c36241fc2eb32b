//! Classifies every key that the Supabase CLI reads. A key that is not listed is reported.

use super::unenforced::list_unenforced_keys;
use super::values::ConfigValues;
use KeyClass::{Applied, Deployment, Irrelevant, Reported};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KeyClass {
    Applied,
    /// It configures Supabase's containers, PostgreSQL or the CLI itself.
    Irrelevant,
    /// It is not applied, and usually has a value for local development.
    Deployment,
    /// It is not applied, so the app needs work unless it has the CLI's default.
    Reported,
}

/// A table, a class, and keys of that table. `*` stands for any name, `**` for anything below the
/// table, and `=` precedes the CLI's default. The first match counts.
const KEYS: &[(&str, KeyClass, &str)] = &[
    ("", Irrelevant, "project_id $schema"),
    ("analytics", Irrelevant, "enabled port backend vector_port"),
    ("analytics", Irrelevant, "gcp_project_id gcp_project_number gcp_jwt_path"),
    ("api", Applied, "enabled schemas max_rows auto_expose_new_tables"),
    ("api", Irrelevant, "port db_pool external_url tls.enabled tls.cert_path tls.key_path"),
    ("api", Reported, "extra_search_path=public,extensions"),
    ("auth", Applied, "enabled enable_signup enable_anonymous_sign_ins enable_manual_linking"),
    ("auth", Applied, "jwt_expiry minimum_password_length password_requirements"),
    ("auth", Deployment, "site_url additional_redirect_urls external_url jwt_issuer"),
    ("auth", Irrelevant, "publishable_key secret_key jwt_secret anon_key service_role_key"),
    ("auth", Irrelevant, "signing_keys_path"),
    ("auth", Reported, "passkey.enabled"),
    ("auth", Reported, "enable_refresh_token_rotation=true refresh_token_reuse_interval=10"),
    ("auth.captcha", Reported, "enabled=false provider secret"),
    ("auth.email", Applied, "enabled enable_signup enable_confirmations double_confirm_changes"),
    ("auth.email", Applied, "secure_password_change max_frequency"),
    ("auth.email", Reported, "otp_length=6 otp_expiry=3600 require_current_password=false"),
    ("auth.email.notification.*", Deployment, "enabled subject content content_path"),
    ("auth.email.smtp", Deployment, "enabled host port user pass admin_email sender_name"),
    ("auth.email.template.*", Deployment, "subject content content_path"),
    ("auth.external.*", Reported, "enabled=false client_id secret url= redirect_uri="),
    ("auth.external.*", Reported, "skip_nonce_check=false email_optional=false"),
    ("auth.hook.*", Applied, "enabled uri secrets"),
    ("auth.mfa", Reported, "max_enrolled_factors=10"),
    ("auth.mfa.phone", Deployment, "template"),
    ("auth.mfa.phone", Reported, "otp_length=6 max_frequency=5s"),
    ("auth.mfa.totp", Applied, "enroll_enabled"),
    ("auth.mfa.totp", Deployment, "verify_enabled"),
    ("auth.mfa.*", Reported, "enroll_enabled=false verify_enabled=false"),
    ("auth.oauth_server", Reported, "enabled=false allow_dynamic_registration"),
    ("auth.oauth_server", Reported, "authorization_url_path"),
    ("auth.rate_limit", Reported, "anonymous_users=30 token_refresh=150 sign_in_sign_ups=30"),
    ("auth.rate_limit", Reported, "token_verifications=30 email_sent=2 sms_sent=30 web3=30"),
    ("auth.sessions", Applied, "timebox inactivity_timeout"),
    ("auth.sms", Applied, "max_frequency"),
    ("auth.sms", Deployment, "enabled=false enable_signup template test_otp.*"),
    ("auth.sms", Reported, "enable_confirmations=false"),
    ("auth.sms.*", Reported, "enabled=false account_sid message_service_sid auth_token"),
    ("auth.sms.*", Reported, "originator access_key sender api_key from api_secret"),
    ("auth.third_party.*", Reported, "enabled=false project_id tenant tenant_region domain"),
    ("auth.third_party.*", Reported, "user_pool_id user_pool_region issuer_url"),
    ("auth.web3.*", Reported, "enabled=false"),
    ("auth.webauthn", Reported, "rp_display_name rp_id rp_origins"),
    ("db", Irrelevant, "port shadow_port health_timeout major_version root_key"),
    ("db", Irrelevant, "orioledb_version"),
    ("db", Applied, "migrations.schema_paths"),
    ("db", Applied, "seed.enabled seed.sql_paths"),
    // Clients on other hosts always need TLS.
    ("db", Irrelevant, "ssl_enforcement.enabled"),
    ("db", Reported, "migrations.enabled=true vault.*"),
    ("db.network_restrictions", Reported, "enabled=false allowed_cidrs allowed_cidrs_v6"),
    ("db.pooler", Irrelevant, "enabled port pool_mode default_pool_size max_client_conn"),
    ("db.settings", Reported, "statement_timeout session_replication_role=origin"),
    ("db.settings", Irrelevant, "effective_cache_size logical_decoding_work_mem work_mem"),
    ("db.settings", Irrelevant, "maintenance_work_mem max_connections shared_buffers"),
    ("db.settings", Irrelevant, "max_locks_per_transaction max_parallel_maintenance_workers"),
    ("db.settings", Irrelevant, "max_parallel_workers max_parallel_workers_per_gather"),
    ("db.settings", Irrelevant, "max_replication_slots max_slot_wal_keep_size max_wal_size"),
    ("db.settings", Irrelevant, "max_standby_archive_delay max_standby_streaming_delay"),
    ("db.settings", Irrelevant, "max_wal_senders max_worker_processes wal_sender_timeout"),
    ("db.settings", Irrelevant, "track_activity_query_size track_commit_timestamp wal_keep_size"),
    ("edge_runtime", Irrelevant, "policy inspector_port deno_version"),
    ("edge_runtime", Reported, "enabled=true secrets.*"),
    ("experimental", Irrelevant, "orioledb_version s3_host s3_region s3_access_key s3_secret_key"),
    ("experimental", Irrelevant, "stack webhooks.enabled pgdelta.** inspect.**"),
    ("functions.*", Applied, "enabled verify_jwt import_map entrypoint"),
    ("functions.*", Reported, "static_files="),
    ("inbucket", Irrelevant, "enabled port smtp_port pop3_port admin_email sender_name"),
    ("local_smtp", Irrelevant, "enabled port smtp_port pop3_port admin_email sender_name"),
    ("realtime", Irrelevant, "ip_version max_header_length"),
    ("realtime", Reported, "enabled=true"),
    ("remotes.*", Irrelevant, "project_id db.seed.**"),
    ("remotes.*", Deployment, "auth.site_url auth.additional_redirect_urls"),
    ("remotes.*", Reported, "**"),
    ("storage", Applied, "file_size_limit"),
    ("storage", Reported, "enabled=true s3_protocol.enabled=true"),
    ("storage", Reported, "image_transformation.enabled=true"),
    ("storage.analytics", Reported, "enabled=false max_namespaces max_tables max_catalogs"),
    ("storage.buckets.*", Applied, "public file_size_limit allowed_mime_types"),
    ("storage.buckets.*", Deployment, "objects_path"),
    ("storage.vector", Deployment, "enabled=false max_buckets max_indexes"),
    ("studio", Irrelevant, "enabled port api_url openai_api_key"),
];

/// Tables and their keys for [`is_settled_locally`].
const LOCAL_KEYS: &[(&str, &str)] = &[
    ("auth", "site_url additional_redirect_urls"),
    ("auth.external.*", "enabled client_id secret url"),
    ("auth.webauthn", "rp_display_name rp_id rp_origins"),
    ("remotes.*", "**"),
    ("storage.buckets.*", "objects_path"),
];

/// The keys that a cluster gets only from its `[remotes.*]` section.
const REMOTE_KEYS: &[(&str, &str)] = &[
    ("auth", "site_url additional_redirect_urls external_url"),
    ("auth.email.smtp", "enabled host port user pass admin_email sender_name"),
    ("auth.external.*", "enabled client_id secret url"),
    ("auth.webauthn", "rp_display_name rp_id rp_origins"),
];
const TEMPLATE_KEYS: &[(&str, &str)] = &[
    ("auth.email.template.*", "subject content_path"),
    ("auth.email.notification.*", "enabled subject content_path"),
];
/// The bundler reads these only at the top level.
const BUNDLER_KEYS: &[(&str, &str)] = &[("functions.*", "entrypoint import_map")];

/// The keys of a file that no command applies.
#[derive(Debug, Default)]
pub(crate) struct UnappliedKeys {
    /// Those that can restrict access or that the app can need, each with the reason.
    pub(crate) significant: Vec<(String, &'static str)>,
    /// Those with the CLI's default or a value for local development.
    pub(crate) minor: Vec<String>,
}

/// The class and the default of a key.
fn classify(key: &str) -> Option<(KeyClass, Option<&'static str>)> {
    KEYS.iter().find_map(|&(table, class, names)| {
        names.split(' ').find_map(|entry| {
            let (name, default) =
                entry.split_once('=').map_or((entry, None), |(name, it)| (name, Some(it)));
            matches_key(key, table, name).then_some((class, default))
        })
    })
}

fn matches_key(key: &str, table: &str, name: &str) -> bool {
    let mut pattern = table.split_terminator('.').chain(name.split('.'));
    let mut parts = key.split('.');
    let has_prefix = pattern
        .all(|wanted| parts.next().is_some_and(|it| it == wanted || wanted.starts_with('*')));
    has_prefix && (name.ends_with("**") || parts.next().is_none())
}

/// Whether a development node applies a key that a cluster does not, or has no use for it.
pub(super) fn is_settled_locally(key: &str) -> bool {
    is_listed(LOCAL_KEYS, key) || is_template(key)
}

pub(super) fn is_template(key: &str) -> bool {
    is_listed(TEMPLATE_KEYS, key)
}

/// Whether `key` is unknown, and almost equals a key that can restrict access.
pub(super) fn may_be_misspelled_restriction(key: &str) -> bool {
    const TYPOS_MAX: usize = 2;
    let resembles = |pattern: &str| {
        let mut own = key.split('.');
        let parts = pattern.split('.').map(|part| match own.next() {
            Some(name) if part == "*" => name,
            _ => part,
        });
        let known = parts.collect::<Vec<_>>().join(".");
        strsim::damerau_levenshtein(key, &known) <= TYPOS_MAX
    };
    let mut known = KEYS
        .iter()
        .flat_map(|(table, _, names)| names.split(' ').map(move |name| format!("{table}.{name}")));
    classify(key).is_none()
        && (list_unenforced_keys().any(&resembles)
            || known.any(|pattern| can_restrict(&pattern) && resembles(&pattern)))
}

/// Whether a value of `key` can limit the access to a cluster.
pub(super) fn can_restrict(key: &str) -> bool {
    classify(key).is_some_and(|(class, _)| class == Applied) && !key.starts_with("db.")
}

fn is_listed(list: &[(&str, &str)], key: &str) -> bool {
    list.iter().any(|(table, names)| names.split(' ').any(|it| matches_key(key, table, it)))
}

/// Whether the file has the hook that enables phone sign-ups in AeroDB, but closes them.
pub(super) fn withholds_sms_hook(values: &ConfigValues) -> bool {
    values.read_bool(values.choose_name("auth.sms.enable_signup")) != Ok(Some(true))
        && values.read_bool("auth.hook.send_sms.enabled").unwrap_or(Some(true)) == Some(true)
}

pub(super) fn list_unapplied(values: &ConfigValues) -> UnappliedKeys {
    let mut unapplied = UnappliedKeys::default();
    for key in values.list_keys() {
        let Some((class, default)) = classify(key) else {
            unapplied.significant.push((key.to_owned(), "the key is unknown, and is not applied"));
            continue;
        };
        let (table, name) = key.rsplit_once('.').unwrap_or_default();
        let value = values.get(key).unwrap_or_default();
        let is_inert = if name == "enabled" {
            Some(value) == default
        } else {
            values.read_bool(&format!("{table}.enabled")) == Ok(Some(false))
        };
        if values.is_remote(key) && is_listed(BUNDLER_KEYS, key) {
            unapplied.significant.push((key.to_owned(), "the key applies only at the top level"));
        }
        let needs_remote = is_listed(REMOTE_KEYS, key);
        let is_deployed =
            needs_remote && values.is_remote(if table == "auth" { key } else { table });
        if matches!(class, Applied | Irrelevant) || is_inert || is_deployed {
            continue;
        }
        if class == Deployment || Some(value) == default {
            unapplied.minor.push(key.to_owned());
        } else if needs_remote {
            let reason = "the key is not applied; `aerodb deploy` reads it from [remotes.NAME]";
            unapplied.significant.push((key.to_owned(), reason));
        } else {
            unapplied.significant.push((key.to_owned(), "the key is not applied"));
        }
    }
    if withholds_sms_hook(values) {
        let reason = "the hook is not set, because it would override auth.sms.enable_signup";
        unapplied.significant.push(("auth.hook.send_sms".to_owned(), reason));
    }
    unapplied
}
