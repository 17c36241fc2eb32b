//! Keeps the development values in a native project's `settings/auth.json` out of a deployment.

use serde_json::Value;

use crate::shared::dev_project::build_dev_auth_settings;
use crate::tools::supabase_config::has_local_url;

pub(super) const AUTH_FILE: &str = "settings/auth";

/// Replaces the development values in `file`, such as localhost URLs, with those of `cluster`, and
/// returns the names of these settings. The cluster also keeps an SMTP server that the file omits,
/// because email confirmations depend on it.
pub(super) fn withhold_local_values(file: &mut Value, cluster: &Value) -> Vec<&'static str> {
    if !file.is_object() {
        return Vec::new();
    }
    let is_local = |url: &Value| url.as_str().is_some_and(has_local_url);
    let mut kept_settings = Vec::new();
    if file["smtp_url"] == build_dev_auth_settings()["smtp_url"] {
        // The file was pulled from a development node.
        kept_settings.extend(["smtp_url", "mail_sender", "autoconfirm", "limits"]);
    } else if file.get("smtp_url").is_none() {
        kept_settings.push("smtp_url");
        if cluster["smtp_url"].is_string() && file["mail_sender"].as_str().is_none_or(str::is_empty)
        {
            kept_settings.push("mail_sender");
        }
    }
    if file["site_url"].is_null() || is_local(&file["site_url"]) {
        kept_settings.push("site_url");
    }

    kept_settings.retain(|name| file[*name] != cluster[*name]);
    for name in &kept_settings {
        file[*name] = cluster[*name].clone();
    }

    if let Some(Value::Array(urls)) = file.get_mut("redirect_urls") {
        let known = cluster["redirect_urls"].as_array().cloned().unwrap_or_default();
        let count = urls.len();
        urls.retain(|url| !is_local(url) || known.contains(url));
        if urls.len() < count {
            kept_settings.push("local redirect_urls");
        }
    }
    kept_settings
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_cluster_keeps_its_email_settings_and_gets_no_local_urls() {
        let cluster = json!({
            "smtp_url": "smtps://mail.example", "mail_sender": "app@app.example", "limits": {},
            "autoconfirm": false, "site_url": "https://app.example", "redirect_urls": [],
        });
        let mut pulled = build_dev_auth_settings();
        pulled["site_url"] = "http://localhost:3000".into();
        withhold_local_values(&mut pulled, &cluster);
        assert_eq!(pulled, cluster);
        let kept_settings = withhold_local_values(&mut json!({ "signup": false }), &cluster);
        assert_eq!(kept_settings, ["smtp_url", "mail_sender", "site_url"]);
    }
}
