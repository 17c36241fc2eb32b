//! Protects projects that omit `api.auto_expose_new_tables`. The Supabase CLI then keeps the
//! default grants, whereas version 0.2.0 revoked them by the date of a migration.

use std::collections::BTreeSet;

use serde_json::json;

use super::files::{MigrationFile, MigrationStatus};
use super::session::MigrationSession;
use crate::shared::exit::UserError;
use crate::tools::supabase_config::REVOKE_DEFAULT_GRANTS;

pub(super) const EXPOSURE_KEY: &str = "api.auto_expose_new_tables";
/// Version 0.2.0 revoked the default grants before the first file from this day or later.
const REVOCATION_DAY: &str = "20261030";

/// Fails if `files` open an unprotected object that version 0.2.0 left closed. `checked` is the
/// result of their check.
pub(super) async fn refuse_new_exposure(
    session: &MigrationSession<'_>,
    mut files: Vec<MigrationFile>,
    checked: &MigrationStatus,
) -> anyhow::Result<()> {
    let Some(first) = files.iter().position(|file| file.is_dated_from(REVOCATION_DAY)) else {
        return Ok(());
    };
    let error = UserError::failed(format!("{EXPOSURE_KEY} needs an explicit value")).remedy(
        "in config.jsonc or config.toml, set it to false to require a GRANT for new \
         objects, or to true to open them as the Supabase CLI does",
    );
    let Some(mut opened) = checked.unprotected.clone() else {
        return Err(error.why("the cluster is too old to report what default grants open").into());
    };
    if opened.is_empty() {
        return Ok(());
    }
    files.insert(first, MigrationFile::of_configuration(REVOKE_DEFAULT_GRANTS.to_owned()));
    let revoked = session.send(&json!({ "action": "check", "files": files }), &files).await?;
    // The overloads of a function have equal entries, so each entry cancels only one.
    for grant in revoked.unprotected.unwrap_or_default() {
        if let Some(position) = opened.iter().position(|it| *it == grant) {
            opened.swap_remove(position);
        }
    }
    if opened.is_empty() {
        return Ok(());
    }
    let objects = opened.iter().filter_map(|grant| Some(grant.rsplit_once(':')?.0));
    let objects = Vec::from_iter(objects.collect::<BTreeSet<_>>()).join(", ");
    let why = format!(
        "default grants would open what no policy protects, and AeroDB 0.2.0 left closed: {objects}"
    );
    Err(error.why(why).into())
}

/// Whether the cluster lacks the default grants, although `files` do not change them.
pub(super) async fn are_revoked_elsewhere(
    session: &MigrationSession<'_>,
    files: &[MigrationFile],
) -> anyhow::Result<bool> {
    if files.iter().any(|file| file.sql.to_lowercase().contains("default privileges")) {
        return Ok(false);
    }
    let current = session.send(&json!({ "action": "check", "files": [] }), &[]).await?;
    Ok(current.has_default_grants == Some(false))
}
