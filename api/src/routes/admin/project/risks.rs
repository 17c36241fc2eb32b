//! Finds the changes to a project file that can delete data or widen access.
//!
//! Both versions of the file are normalized, as a pull writes them. Filters are not analyzed, so
//! any change to a policy's filter counts as one that may widen access.

use serde_json::{Value, json};

use super::plan::{COLLECTIONS, POLICIES};
use aerodb_api_backups::BACKUPS_FILE;
use aerodb_api_core::project::ProjectFiles;

/// The effects of a change that deserve a review.
#[derive(Debug, Default)]
pub(super) struct ChangeRisks {
    /// Destructive effects, which require confirmation.
    pub(super) dangers: Vec<String>,
    /// The ways in which access widens.
    pub(super) opens: Vec<String>,
}

impl ChangeRisks {
    /// Compares `to`, the new content of `file`, with the files of the `cluster`.
    pub(super) fn assess(file: &str, to: &Value, cluster: &ProjectFiles) -> Self {
        let from = cluster.get(file).unwrap_or(&Value::Null);
        let mut risks = Self::default();
        match file.split_once('/').map_or(file, |(kind, _)| kind) {
            // A new collection has no data to lose.
            COLLECTIONS if !from.is_null() => {
                risks.check_indexes(from, to);
                risks.check_references(from, to, cluster);
                risks.check_history(&from["history"], &to["history"]);
                if from["client_history"] == false && to["client_history"] != false {
                    risks
                        .opens
                        .push("clients can read overwritten and deleted documents".to_owned());
                }
            }
            POLICIES => risks.check_policies(from, to),
            "buckets" => risks.check_bucket(from, to),
            "functions" => {
                risks.check_function(from, to);
                risks.check_triggers(from, to);
            }
            "webhooks" => {
                risks.check_webhook(from, to);
                risks.check_triggers(from, to);
            }
            "topics" if is_lowered(from, to, "keep_seconds") => {
                let seconds = &to["keep_seconds"];
                risks.dangers.push(format!("deletes new messages after {seconds} seconds"));
            }
            _ if file == "settings/auth" => risks.check_auth(from, to),
            _ if file == BACKUPS_FILE => risks.check_backups(from, to),
            _ => {}
        }
        risks
    }

    /// The effects of dropping the collection of `file` on the collections that `is_kept` accepts.
    pub(super) fn assess_drop(
        file: &str,
        cluster: &ProjectFiles,
        is_kept: impl Fn(&str) -> bool,
    ) -> Self {
        let from = cluster.get(file).unwrap_or(&Value::Null);
        let references = as_items(&from["references"]).iter();
        let references: Vec<&Value> =
            references.filter(|reference| is_kept(as_text(&reference["collection"]))).collect();
        let mut risks = Self::default();
        risks.check_references(&json!({ "references": references }), &Value::Null, cluster);
        risks
    }

    fn check_indexes(&mut self, from: &Value, to: &Value) {
        for index in missing_from(&to["indexes"], &from["indexes"]) {
            self.dangers.push(format!("drops index {}", as_text(&index["name"])));
        }
        // A unique TTL index accepts more timestamp formats once its field is a `date-time`.
        let may_add_formats =
            from["schema"] != to["schema"] && to["schema"].to_string().contains("date-time");
        for index in as_items(&to["indexes"]) {
            let Some(seconds) = index["ttl_seconds"].as_u64() else { continue };
            let path = &index["fields"][0]["path"];
            let expires_as_soon = |old: &Value| {
                old["ttl_seconds"].as_u64().is_some_and(|old| old <= seconds)
                    && old["fields"][0]["path"] == *path
                    && old["filter"] == index["filter"]
                    && old["unique"] == index["unique"]
            };
            if !as_items(&from["indexes"]).iter().any(expires_as_soon)
                || (may_add_formats && index["unique"] == true)
            {
                self.dangers.push(format!(
                    "TTL index {} deletes documents whose {path} is more than {seconds} seconds \
                     in the past",
                    as_text(&index["name"])
                ));
            }
        }
    }

    fn check_references(&mut self, from: &Value, to: &Value, cluster: &ProjectFiles) {
        for new in missing_from(&from["references"], &to["references"]) {
            let (field, target) = (&new["field"], as_text(&new["collection"]));
            let effect = match as_text(&new["on_delete"]) {
                "cascade" => "deletes documents",
                "set_null" => "clears the field",
                _ => continue,
            };
            self.dangers.push(format!(
                "reference {field} {effect} when the referenced document in {target} is deleted"
            ));
        }
        // A restricting reference keeps expired documents from being deleted.
        for old in missing_from(&to["references"], &from["references"]) {
            let target = as_text(&old["collection"]);
            let has_ttl = cluster.get(&format!("{COLLECTIONS}/{target}")).is_some_and(|target| {
                as_items(&target["indexes"]).iter().any(|index| index["ttl_seconds"].is_u64())
            });
            if has_ttl && old["on_delete"] == "restrict" {
                self.dangers.push(format!(
                    "deletes the expired documents in {target} that reference {} retains",
                    old["field"]
                ));
            }
        }
    }

    fn check_history(&mut self, from: &Value, to: &Value) {
        // Null means unlimited.
        let limit = |history: &Value, name: &str| history[name].as_u64().unwrap_or(u64::MAX);
        let names = ["retention_seconds", "revisions_max", "bytes_max"];
        if names.into_iter().any(|name| limit(to, name) < limit(from, name)) {
            self.dangers.push("deletes earlier document versions".to_owned());
        }
    }

    fn check_policies(&mut self, from: &Value, to: &Value) {
        for new in as_items(to).iter().filter(|new| is_enforced(new, "permissive")) {
            let is_granted = |old: &Value| is_enforced(old, "permissive") && covers(old, new);
            if !as_items(from).iter().any(is_granted) {
                let filter = new.get("check").filter(|_| new["operation"] == "insert");
                self.opens.push(format!(
                    "policy {} allows {} for the roles {} on documents that match {}",
                    new["name"],
                    new["operation"],
                    new["roles"],
                    filter.unwrap_or(&new["using"])
                ));
            }
        }
        // Field policies are combined with OR, so a further or wider one allows more.
        let has_fields = |it: &&Value| is_enforced(it, "restrictive") && it["fields"].is_array();
        let lists: Vec<&Value> = as_items(from).iter().filter(has_fields).collect();
        for new in as_items(to).iter().filter(has_fields) {
            if !lists.is_empty() && !lists.iter().any(|old| covers(old, new)) {
                self.opens.push(format!(
                    "policy {} allows {} for the roles {} on the fields {}",
                    new["name"], new["operation"], new["roles"], new["fields"]
                ));
            }
        }
        for old in as_items(from).iter().filter(|old| is_enforced(old, "restrictive")) {
            let name = &old["name"];
            let is_successor =
                |new: &&Value| new["name"] == *name && is_enforced(new, "restrictive");
            match as_items(to).iter().find(is_successor) {
                Some(new) if covers(new, old) => {}
                Some(_) => self.opens.push(format!("restrictive policy {name} may restrict less")),
                None => {
                    self.dangers.push(format!("stops enforcing restrictive policy {name}"));
                    self.opens.push(format!("restrictive policy {name} no longer applies"));
                }
            }
        }
    }

    fn check_bucket(&mut self, from: &Value, to: &Value) {
        if to["public"] == true && from["public"] != true {
            self.opens.push("anyone can read the bucket's files".to_owned());
            if !from.is_null() {
                self.dangers.push("makes the bucket's files publicly readable".to_owned());
            }
        }
    }

    fn check_function(&mut self, from: &Value, to: &Value) {
        for name in missing_keys(&to["env"], &from["env"]) {
            self.dangers.push(format!("deletes the value of variable {name}"));
        }
        // A list of roles ranks lowest.
        let rank = |access: &Value| ["user", "key", "public"].iter().position(|it| *access == *it);
        let (old, new) = (&from["access"], &to["access"]);
        let has_new_role = rank(old).is_none() && missing_from(old, new).next().is_some();
        if rank(new) > rank(old) || has_new_role {
            let callers = match as_text(new) {
                "public" => "anyone".to_owned(),
                "key" => "signed-in users and callers with any API key".to_owned(),
                "user" => "signed-in users".to_owned(),
                _ => format!("users with the roles {new}"),
            };
            self.opens.push(format!("{callers} can invoke the function"));
        }
        let (old, new) = (&from["allowed_hosts"], &to["allowed_hosts"]);
        if old.is_array() && new.is_null() {
            self.opens.push("the function can connect to any public host".to_owned());
        }
        for host in missing_from(old, new).filter(|_| old.is_array()) {
            self.opens.push(format!("the function can connect to {host}"));
        }
    }

    fn check_webhook(&mut self, from: &Value, to: &Value) {
        for trigger in missing_from(&from["triggers"], &to["triggers"]) {
            if trigger["kind"] != "cron" {
                let events = describe_events(trigger);
                self.opens.push(format!("sends {events} to the webhook's URL"));
            }
        }
    }

    /// A new or changed trigger starts at the current revision, without its predecessor's backlog.
    fn check_triggers(&mut self, from: &Value, to: &Value) {
        for trigger in missing_from(&to["triggers"], &from["triggers"]) {
            if trigger["kind"] != "cron" {
                self.dangers.push(format!("discards undelivered {}", describe_events(trigger)));
            }
        }
    }

    fn check_auth(&mut self, from: &Value, to: &Value) {
        if is_lowered(from, to, "session_idle_days") {
            let days = &to["session_idle_days"];
            self.dangers.push(format!("expires sessions that are idle for {days} days"));
        }
        for name in ["session_idle_seconds", "session_max_seconds"] {
            if is_lowered(from, to, name) || (from[name].is_null() && !to[name].is_null()) {
                self.dangers.push(format!("expires sessions that exceed {name}"));
            }
        }
        let providers = to["providers"].as_object().into_iter().flatten();
        for (name, provider) in providers {
            let old = &from["providers"][name];
            if ["client_id", "issuer", "base_url"].into_iter().any(|it| old[it] != provider[it])
                || missing_from(&old["other_client_ids"], &provider["other_client_ids"]).count() > 0
            {
                self.opens.push(format!("accepts sign-ins from new clients of provider {name}"));
            }
            if is_relaxed(old, provider, "require_verified_email") {
                self.opens.push(format!("accepts unverified email addresses from provider {name}"));
            }
            if provider["trust_email"] == true && old["trust_email"] != true {
                self.opens.push(format!("treats email addresses from provider {name} as verified"));
            }
        }
        for (name, issuer) in to["third_party"].as_object().into_iter().flatten() {
            let old = &from["third_party"][name];
            let has_more = |list: &str| missing_from(&old[list], &issuer[list]).count() > 0;
            if ["issuer", "jwks_url", "audience_claim"].into_iter().any(|it| old[it] != issuer[it])
                || has_more("audiences")
                || has_more("roles")
            {
                self.opens.push(format!("accepts new tokens or roles from issuer {name}"));
            }
        }
        for (name, old) in from["providers"].as_object().into_iter().flatten() {
            if old["client_secret"].is_string() && to["providers"][name]["client_secret"].is_null()
            {
                self.dangers.push(format!("deletes the client secret of provider {name}"));
            }
        }
        if as_text(&from["smtp_url"]).contains('$') && !as_text(&to["smtp_url"]).contains('$') {
            self.dangers.push("deletes the SMTP password".to_owned());
        }
        for (name, open_value, effect) in [
            ("signup", true, "anyone can sign up"),
            ("anonymous_users", true, "anyone can sign in anonymously"),
            ("autoconfirm", true, "email addresses are no longer verified"),
            ("require_email_confirmation", false, "email confirmation is no longer required"),
            ("disable_email_sign_in", false, "users can sign in by email address"),
            ("disable_manual_linking", false, "users can link and unlink identities"),
            ("disable_mfa_enrollment", false, "users can enroll an MFA factor"),
            ("reauthentication", false, "password changes no longer require an emailed code"),
            ("secure_email_change", false, "the old email address no longer confirms a change"),
            ("operators_need_factor", false, "admins no longer need MFA"),
        ] {
            let is_open = |file: &Value| (file[name] == true) == open_value;
            if is_open(to) && !is_open(from) {
                self.opens.push(effect.to_owned());
            }
        }
        for (name, old) in from["hooks"].as_object().into_iter().flatten() {
            if to["hooks"][name].is_null() {
                self.opens.push(format!("the {name} hook no longer runs"));
            }
            if old["secret"].is_string() && to["hooks"][name]["secret"].is_null() {
                self.dangers.push(format!("deletes the secret of the {name} hook"));
            }
        }
        for (name, hook) in to["hooks"].as_object().into_iter().flatten() {
            let uri = &hook["uri"];
            if from["hooks"][name]["uri"] != *uri {
                self.opens.push(format!("{uri} takes part in sign-ins as the {name} hook"));
            }
        }
        let (old, new) = (&from["webauthn"], &to["webauthn"]);
        if old["rp_id"] != new["rp_id"] {
            self.dangers.push("passkeys for another relying party ID stop working".to_owned());
        }
        for origin in missing_from(&old["rp_origins"], &new["rp_origins"]) {
            self.opens.push(format!("pages at {origin} can use passkeys"));
        }
        let can_send = to["smtp_url"].is_string() || to["hooks"]["send_email"].is_object();
        let depends_on_smtp = to["autoconfirm"] != true && to["require_email_confirmation"] != true;
        if from["smtp_url"].is_string() && !can_send && depends_on_smtp {
            self.opens.push("without an SMTP server, email addresses are not verified".to_owned());
        }
        let site = Some(&to["site_url"]).filter(|url| **url != from["site_url"]);
        for url in missing_from(&from["redirect_urls"], &to["redirect_urls"]).chain(site) {
            self.opens.push(format!("sign-ins can redirect to {url} with the user's tokens"));
        }
    }

    fn check_backups(&mut self, from: &Value, to: &Value) {
        for name in ["last", "daily", "weekly", "monthly"] {
            if is_lowered(&from["keep"], &to["keep"], name) {
                let (old, new) = (&from["keep"][name], &to["keep"][name]);
                self.dangers
                    .push(format!("deletes backups: keep.{name} drops from {old} to {new}"));
            }
        }
        let (old, new) = (&from["recipients"], &to["recipients"]);
        if as_items(old).is_empty() {
            return;
        }
        if as_items(new).is_empty() {
            self.opens.push("new backups are not encrypted".to_owned());
        }
        for key in missing_from(old, new) {
            self.opens.push(format!("the key {key} can decrypt new backups"));
        }
    }
}

fn is_enforced(policy: &Value, kind: &str) -> bool {
    policy["enabled"] == true && policy["kind"] == kind
}

/// Whether `policy` has the filters of `other` and applies to all of its requests.
fn covers(policy: &Value, other: &Value) -> bool {
    (policy["operation"] == "all" || policy["operation"] == other["operation"])
        && policy["using"] == other["using"]
        && policy["check"] == other["check"]
        && policy["fields"] == other["fields"]
        && missing_from(&policy["roles"], &other["roles"]).next().is_none()
}

fn describe_events(trigger: &Value) -> String {
    match trigger["collection"].as_str() {
        Some(collection) => format!("changes to {collection}"),
        None => "sign-up events".to_owned(),
    }
}

/// Whether the optional requirement `name` changes to anything weaker. Without a value, it can be
/// either on or off.
fn is_relaxed(from: &Value, to: &Value, name: &str) -> bool {
    from[name] != to[name] && (from[name] == true || to[name] == false)
}

/// Whether both files have the number `name`, and `to` has the lower one.
fn is_lowered(from: &Value, to: &Value, name: &str) -> bool {
    matches!((from[name].as_u64(), to[name].as_u64()), (Some(from), Some(to)) if to < from)
}

/// The elements of `candidates` that `array` does not contain.
fn missing_from<'v>(array: &'v Value, candidates: &'v Value) -> impl Iterator<Item = &'v Value> {
    as_items(candidates).iter().filter(move |item| !as_items(array).contains(item))
}

/// The keys of `candidates` that `object` does not have.
fn missing_keys<'v>(object: &'v Value, candidates: &'v Value) -> impl Iterator<Item = &'v String> {
    let keys = candidates.as_object().into_iter().flat_map(|members| members.keys());
    keys.filter(move |key| object.get(key.as_str()).is_none())
}

fn as_items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[][..], Vec::as_slice)
}

fn as_text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
