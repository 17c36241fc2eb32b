//! The functions of Supabase Vault. The host encrypts and stores the secrets.

use super::SessionCall;
use crate::base::{SqlResult, sqlstate};
use crate::builtins::session::vault::VaultFunction;
use crate::plan::host::SecretChange;
use crate::value::SqlValue;

/// Creates a secret, or updates the one with this `id`. `parts` are its value, name and
/// description. A key ID can follow them, which is ignored, as in Supabase Vault.
fn store_secret(
    context: &mut SessionCall<'_, '_>,
    id: Option<&SqlValue>,
    parts: &[SqlValue],
) -> SqlResult<SqlValue> {
    let session = &mut *context.session;
    if !session.has_owner_rights() {
        bail!(sqlstate::INSUFFICIENT_PRIVILEGE, "permission denied for schema vault");
    }
    session.meter.count_write(SqlValue::count_bytes(parts))?;
    let [value, name, description] =
        [0, 1, 2].map(|at| (!parts[at].is_null()).then(|| parts[at].str()));
    let change = SecretChange { id: id.map(ToString::to_string), value, name, description };
    session.host.store_secret(change, &mut session.meter)
}

pub(super) fn call(
    function: VaultFunction,
    c: &mut SessionCall<'_, '_>,
    a: &[SqlValue],
) -> SqlResult<SqlValue> {
    match function {
        VaultFunction::Create => store_secret(c, None, a),
        VaultFunction::Update => store_secret(c, Some(&a[0]), &a[1..]).map(|_| SqlValue::Null),
    }
}
