//! Reading and classifying the configuration file.

use serde_json::json;

use super::*;
use crate::shared::output::OutputFormat;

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

/// Reads a `supabase` directory with `files`, for the cluster with the section `remote`.
fn read(files: &[(&str, &str)], remote: Option<&str>) -> Result<SupabaseConfig, UserError> {
    let root = tempfile::tempdir().unwrap();
    let directory = root.path().join("supabase");
    std::fs::create_dir(&directory).unwrap();
    for (name, content) in files {
        std::fs::write(directory.join(name), content).unwrap();
    }
    let output = CommandOutput::new(OutputFormat::Json);
    SupabaseConfig::read_or_default(&directory, output)?.with_remote(remote, output)
}

#[test]
fn the_template_of_the_supabase_cli_needs_no_attention() {
    let config = read(&[("config.jsonc", include_str!("supabase_init.jsonc"))], None).unwrap();
    assert!(config.unapplied.significant.is_empty(), "{:?}", config.unapplied);
    assert_eq!(config.schemas, Some(vec!["public".to_owned()]));
    assert_eq!(config.file_bytes_max, Some(50 << 20));
    assert_eq!(config.exposes_new_tables, None);
    config.check_enforceable().unwrap();
}

#[test]
fn only_restrictive_values_of_unapplied_keys_are_refused() {
    for (text, is_refused) in [
        ("auth.captcha.enabled = true", true),
        ("auth.captcha.enabled = 'env(UNSET)'", true),
        ("auth.captcha.enabled = true\nremotes.live.auth.captcha.enabled = false", false),
        ("remotes.live.db.network_restrictions.enabled = true", true),
        ("auth.rate_limit.sign_in_sign_ups = 5", true),
        ("auth.rate_limit.sign_in_sign_ups = 500", false),
        ("auth.email.otp_length = 8", true),
        ("realtime.enabled = false", false),
        ("storage.image_transformation.enabled = false", false),
        ("auth.enabled = false", false),
        ("auth.newer_feature.enabled = false", false),
        ("auth.captha.enabled = true", true),
        ("functions.hello.verify_jtw = true", true),
        ("auth.enable_sign_up = false", true),
        ("remotes.live.auth.enable_sign_up = false", true),
        ("studio.theme = 'dark'", false),
        ("remotes.live.realtime.enabled = false", true),
    ] {
        let text = format!("{text}\nremotes.live.project_id = 'a'");
        let config = read(&[("config.toml", &text)], Some("live")).unwrap();
        assert_eq!(config.check_enforceable().is_err(), is_refused, "{text}");
    }
}

#[test]
fn json_takes_precedence_over_toml() {
    let toml = ("config.toml", "api.max_rows = 1");
    let json = ("config.json", r#"{ "api": { "max_rows": 2 } }"#);
    let jsonc = ("config.jsonc", r#"{ /* lists */ "api": { "max_rows": 3, }, }"#);
    assert_eq!(read(&[toml, json], None).unwrap().max_rows, Some(2));
    assert_eq!(read(&[toml, jsonc], None).unwrap().max_rows, Some(3));
    assert!(read(&[json, jsonc], None).is_err());
    for invalid in ["", "[]", r#"{ "api": "#] {
        assert!(read(&[toml, ("config.jsonc", invalid)], None).is_err(), "{invalid}");
    }
}

#[test]
fn a_renamed_key_has_both_names() {
    for text in [
        "auth.email.enabled = false\n[remotes.live]",
        "auth.email = { enabled = false, enable_signup = true }\n[remotes.live]",
        "auth.email.enabled = true\nremotes.live.auth.email.enable_signup = false",
        "auth.email.enable_signup = true\nremotes.live.auth.email.enabled = false",
    ] {
        let config = read(&[("config.toml", text)], Some("live")).unwrap();
        assert_eq!(config.build_local_auth_settings()["disable_email_sign_in"], true, "{text}");
    }
}

#[test]
fn a_section_reads_no_variables_for_development() {
    let text = "auth.external.a.secret = 'env(SHARED_SECRET)'
        [remotes.live.auth.external]
        a.secret = 'env(SHARED_SECRET)'
        b.secret = 'env(LOCAL_SECRET)'
        d.secret = 'env(LIVE_SECRET)'";
    let files = [
        ("config.toml", text),
        (".env", "SHARED_SECRET=local"),
        (".env.local", "LOCAL_SECRET=local\nSUPABASE_AUTH_EXTERNAL_D_SECRET=local"),
        (".env.live", "LIVE_SECRET=live"),
    ];
    let config = read(&files, Some("live")).unwrap();
    for (name, expected) in [("a", None), ("b", None), ("d", Some("live"))] {
        let secret = config.read_remote(&format!("auth.external.{name}.secret"));
        assert_eq!(secret.ok().flatten().as_deref(), expected, "{name}");
    }
}

#[test]
fn the_webauthn_section_names_the_relying_party() {
    let text = "[auth.webauthn]\nrp_id = 'a.example'\nrp_origins = ['https://a.example']";
    let config = super::SupabaseConfig::parse(text, Default::default()).unwrap();
    let expected = json!({
        "rp_id": "a.example", "rp_origins": ["https://a.example"], "rp_display_name": null,
    });
    assert_eq!(config.read_relying_party(), Ok(Some(expected)));
}
