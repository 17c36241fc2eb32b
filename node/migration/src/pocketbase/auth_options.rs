//! Reports how sign-in differs from the options of a PocketBase auth collection.

use std::collections::BTreeMap;

use serde_json::Value;

use super::collections::ProjectCollection;
use super::database::{ProjectDatabase, quoted_name};
use crate::providers::describe_providers;
use crate::{NoteCause, NoteKind, PlanNote, SourceError};

/// Whether users could sign in without verifying their email address. Any rule that mentions
/// `verified` counts as requiring it.
pub(super) fn admits_unverified(collection: &ProjectCollection) -> bool {
    let options = &collection.options;
    match options.get("authRule") {
        Some(rule) => rule.as_str().is_some_and(|rule| !rule.contains("verified")),
        None => options.get("onlyVerified") != Some(&Value::Bool(true)),
    }
}

/// Reports the users who lose access, and the options that are not migrated. Options were renamed
/// in PocketBase 0.23; both forms are read.
pub(super) fn describe_auth_options(
    database: &ProjectDatabase,
    collection: &ProjectCollection,
    confirms_emails: bool,
) -> Result<Vec<PlanNote>, SourceError> {
    let options = Value::Object(collection.options.clone());
    let count = |condition: &str| {
        let table = quoted_name(&collection.name);
        database.number(&format!("SELECT count(*) FROM {table} WHERE {condition}"), [])
    };
    let mut notes = Vec::new();
    let note = |kind: NoteKind, text: &str, advice: &str| {
        let subject = format!("sign-in of `{}`", collection.name);
        PlanNote::new(kind, subject, text).at("data.db").advise(advice)
    };

    let unverified = count("email != '' AND verified IS NOT 1")?;
    if unverified > 0 && admits_unverified(collection) {
        let users = format!("users with an unverified email address ({unverified})");
        if confirms_emails {
            notes.push(note(NoteKind::Differs, &format!("{users} are migrated as verified"), ""));
        } else {
            let text = format!("{users} could sign in, but must now verify it first");
            let advice = "add --confirm-emails to treat these addresses as verified";
            notes.push(note(NoteKind::Differs, &text, advice));
        }
    }

    let identity_fields = options["passwordAuth"]["identityFields"].as_array();
    let names = identity_fields.into_iter().flatten().filter_map(Value::as_str);
    let mut names: Vec<&str> = names.filter(|name| *name != "email").collect();
    if options["allowUsernameAuth"] == true {
        names.push("username");
    }
    if !names.is_empty() {
        let text = format!(
            "users sign in with their email address, not with `{}`; users without one ({}) cannot \
             sign in with a password",
            names.join("`, `"),
            count("email = ''")?
        );
        notes.push(note(
            NoteKind::Differs,
            &text,
            "assign an email address to each of these users",
        ));
    }
    if options["passwordAuth"]["enabled"] == false
        || (options["allowEmailAuth"] == false && options["allowUsernameAuth"] != true)
    {
        let text = "password sign-in was disabled, but the stored passwords now work";
        notes.push(note(NoteKind::Differs, text, "").because(NoteCause::WeakerSignIn));
    }
    if options["mfa"]["enabled"] == true {
        let text = "MFA is no longer required: a password alone signs in";
        notes.push(
            note(NoteKind::Missing, text, "ask users to enroll, and require MFA in policies")
                .because(NoteCause::WeakerSignIn),
        );
    }

    let is_set = |name: &&str| match &options[*name] {
        Value::Object(option) => option.get("enabled") == Some(&Value::Bool(true)),
        Value::Array(items) => !items.is_empty(),
        other => other.is_string(),
    };
    let others = ["otp", "authAlert", "manageRule", "onlyEmailDomains", "exceptEmailDomains"];
    let dropped: Vec<&str> = others.into_iter().filter(is_set).collect();
    if !dropped.is_empty() {
        let text = format!("options are not migrated: `{}`", dropped.join("`, `"));
        notes.push(note(NoteKind::Missing, &text, ""));
    }
    Ok(notes)
}

/// Reports the OAuth providers that users have signed in with.
pub(super) fn describe_identities(
    database: &ProjectDatabase,
) -> Result<Option<PlanNote>, SourceError> {
    if !database.has_table("_externalAuths")? {
        return Ok(None);
    }
    let failed = |error: rusqlite::Error| database.failed(&error);
    let sql = "SELECT provider, count(*) FROM _externalAuths GROUP BY provider";
    let mut statement = database.connection.prepare(sql).map_err(failed)?;
    let mut rows = statement.query([]).map_err(failed)?;
    let mut providers: BTreeMap<String, u64> = BTreeMap::new();
    while let Some(row) = rows.next().map_err(failed)? {
        let count: i64 = row.get(1).map_err(failed)?;
        providers.insert(row.get(0).map_err(failed)?, count.unsigned_abs());
    }
    Ok(describe_providers(&providers))
}
