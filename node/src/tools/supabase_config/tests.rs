//! Reading and classifying `config.toml`.

use serde_json::json;

use super::*;

fn parse(text: &str) -> Result<SupabaseConfig, String> {
    let variables = [("OFF", "false"), ("SUPABASE_API_MAX_ROWS", "7")];
    SupabaseConfig::parse(text, variables.map(|(name, it)| (name.to_owned(), it.to_owned())).into())
}

#[test]
fn values_can_come_from_variables() {
    let config = parse("API.Enabled = 'env(OFF)'\nstorage.file_size_limit = '1.5 KB'").unwrap();
    assert_eq!(config.schemas, Some(Vec::new()));
    assert_eq!((config.max_rows, config.file_bytes_max), (Some(7), Some(1536)));
}

#[test]
fn unreadable_restrictions_are_errors() {
    for (text, expected) in [
        ("auth.enable_signup = 'env(UNSET)'", "variable UNSET"),
        ("api.schemas = ['api', 'env(UNSET)']", "variable UNSET"),
        ("functions.a.enabled = 'no'", "invalid functions.a.enabled"),
        ("api.enabled = true\nApi.enabled = false", "set twice"),
        ("\n[auth", "line 2"),
    ] {
        let error = parse(text).err().unwrap();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn unknown_and_restrictive_keys_are_significant() {
    for (text, count) in [
        ("auth.enable_signups = false", 1),
        ("auth.captcha.enabled = true", 1),
        ("auth.captcha = { enabled = false, secret = 'a' }", 0),
        ("auth.email.otp_expiry = 60", 1),
        ("auth.email.otp_expiry = 3600", 0),
        ("auth.mfa.totp = { enroll_enabled = false, verify_enabled = true }", 0),
        ("auth.mfa.totp = { enroll_enabled = false, verify_enabled = false }", 0),
        ("auth = { sms.enable_signup = false, hook.send_sms.enabled = true }", 1),
        ("auth.sms.enable_signup = true", 0),
        ("local_smtp.port = 1\nstorage.vector.enabled = true", 0),
        ("realtime.enabled = false", 1),
        ("remotes.live = { project_id = 'a', auth.enable_signup = false }", 1),
        ("functions.a.entrypoint = './functions/a/guarded.ts'", 0),
        ("functions.a.static_files = ['./functions/a/page.html']", 1),
        ("project_id = 'a'\ndb.port = 1", 0),
    ] {
        assert_eq!(parse(text).unwrap().unapplied.significant.len(), count, "{text}");
    }
}

#[test]
fn auth_settings_only_become_stricter() {
    let text = "[auth]\nenable_signup = true\njwt_expiry = 7200\nminimum_password_length = 12\n\
                sessions.timebox = '1h30m'";
    let current = json!({ "signup": false, "access_token_seconds": 3600 });
    let rules = parse(text).unwrap().auth;
    let patches: Vec<_> = rules.iter().filter_map(|rule| rule.build_patch(&current)).collect();
    let expected =
        [json!({ "session_max_seconds": 5400 }), json!({ "password": { "min_length": 12 } })];
    assert_eq!(patches, expected);
    assert!(rules[0].is_overruled(&current));
}
