//! Turns Supabase's *default grants* on for its projects. They give client roles access to every
//! new table and function.
//!
//! If a project omits `api.auto_expose_new_tables`, the Supabase CLI keeps them, whereas AeroDB
//! 0.2.0 revoked them from a certain migration date on. To keep migrations from exposing what that
//! version would have left private, this module compares dry runs with and without the grants.

use std::collections::BTreeSet;

use aerodb_ddl::SUPABASE_DEFAULT_GRANTS_ON;
use aerodb_engine::sql::interpreter::SUPABASE_DEFAULT_GRANTS;
use serde_json::json;

use super::RunOptions;
use super::files::{MigrationFile, MigrationStatus};
use super::session::MigrationSession;
use crate::shared::exit::UserError;
use crate::tools::admin_requests::{DEFINITIONS, read_optional, run_sql};
use crate::tools::supabase_config::REVOKE_DEFAULT_GRANTS;

pub(super) const EXPOSURE_KEY: &str = "api.auto_expose_new_tables";
/// Version 0.2.0 revoked the default grants before the first file from this day or later.
const REVOCATION_DAY: &str = "20261030";

const REMEDY: &str = "in config.jsonc or config.toml, set it to false to require a GRANT for new \
                      objects, or to true to open them as the Supabase CLI does";

/// What to do if default grants would open an unprotected object that version 0.2.0 left closed.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum ExposureGuard {
    #[default]
    Allow,
    /// Revokes them as that version did, so that scripts with `migration up` keep working.
    Revoke,
    Refuse,
}

/// Turns the default grants on. Those that the cluster has revoked stay revoked.
pub(super) async fn enable_default_grants(
    session: &MigrationSession<'_>,
    options: &mut RunOptions,
) -> anyhow::Result<()> {
    // Version 0.4.0 lacks the field, and always applies them.
    if read_optional(session.client, DEFINITIONS).await?["supabase_default_grants"] != false {
        return Ok(());
    }
    let effect = format!("turning {SUPABASE_DEFAULT_GRANTS} on, as in Supabase");
    if options.is_dry_run {
        session.output.note(format!("{effect} (dry run)"));
        options.assumed.push(SUPABASE_DEFAULT_GRANTS_ON.to_owned());
    } else {
        session.output.note(effect);
        run_sql(session.client, SUPABASE_DEFAULT_GRANTS_ON).await?;
    }
    Ok(())
}

/// Returns the version of the file before which the default grants must be revoked, if any.
/// `checked` is the result of a dry run of `files`. If a version is returned, `checked` is replaced
/// by the result of a dry run that includes the revocation.
pub(super) async fn guard_exposure(
    guard: ExposureGuard,
    session: &MigrationSession<'_>,
    mut files: Vec<MigrationFile>,
    checked: &mut MigrationStatus,
) -> anyhow::Result<Option<String>> {
    // `unprotected` lists the grants on objects that no policy protects.
    if guard == ExposureGuard::Allow || checked.unprotected.is_empty() {
        return Ok(None);
    }
    let Some(first) = files.iter().position(|file| file.is_dated_from(REVOCATION_DAY)) else {
        return Ok(None);
    };

    let version = files[first].version.clone();
    files.insert(first, MigrationFile::of_configuration(REVOKE_DEFAULT_GRANTS.to_owned()));
    let revoked = session.send(&json!({ "action": "check", "files": files }), &files).await?;
    let Some(why) = describe_exposure(checked, &revoked) else { return Ok(None) };

    if guard == ExposureGuard::Refuse {
        let error = UserError::failed(format!("{EXPOSURE_KEY} needs an explicit value"));
        return Err(error.why(why).remedy(REMEDY).into());
    }
    session.output.note(format!(
        "warning: {EXPOSURE_KEY} is omitted, and {why}. From {version} on, new objects need a GRANT"
    ));
    *checked = revoked;
    Ok(Some(version))
}

/// Describes the unprotected objects that are accessible in the dry run `granted` but not in
/// `revoked`. Returns `None` if there are none.
fn describe_exposure(granted: &MigrationStatus, revoked: &MigrationStatus) -> Option<String> {
    let mut opened = granted.unprotected.clone();
    // The overloads of a function have equal entries, so each entry cancels only one.
    for grant in &revoked.unprotected {
        if let Some(position) = opened.iter().position(|it| it == grant) {
            opened.swap_remove(position);
        }
    }
    if opened.is_empty() {
        return None;
    }
    // The part of an entry before its last colon names the object.
    let objects = opened.iter().filter_map(|grant| Some(grant.rsplit_once(':')?.0));
    let objects = Vec::from_iter(objects.collect::<BTreeSet<_>>()).join(", ");
    Some(format!(
        "default grants would open what no policy protects, and AeroDB 0.2.0 left closed: {objects}"
    ))
}

/// Whether the cluster lacks the default grants, although `files` do not change them.
pub(super) async fn are_revoked_elsewhere(
    session: &MigrationSession<'_>,
    files: &[MigrationFile],
) -> anyhow::Result<bool> {
    if files.iter().any(|file| can_change_defaults(&file.sql)) {
        return Ok(false);
    }
    let current = session.send(&json!({ "action": "check", "files": [] }), &[]).await?;
    Ok(!current.has_default_grants)
}

/// Whether a script has `ALTER DEFAULT PRIVILEGES`.
fn can_change_defaults(script: &str) -> bool {
    let statements = aerodb_ddl::classify_script(script).unwrap_or_default();
    statements.iter().any(|statement| statement.command == "ALTER DEFAULT PRIVILEGES")
}
