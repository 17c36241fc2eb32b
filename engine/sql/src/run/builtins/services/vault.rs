//! The functions of Supabase Vault. The host encrypts and stores the secrets.

use crate::base::{SqlResult, sqlstate};
use crate::plan::host::SecretChange;
use crate::run::builtins::{CallContext, FunctionBody, FunctionRegistry, ScalarBody};
use crate::value::SqlValue;

/// `parts` are the value, the name and the description. Vault itself ignores the key ID after them.
fn store_secret(
    context: &mut CallContext<'_, '_>,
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

pub(in crate::run::builtins) fn register(r: &mut FunctionRegistry) {
    let mut add = |name, signature, body: ScalarBody| {
        r.register(name, signature, FunctionBody::Scalar(body), |it| {
            (it.is_volatile, it.is_writing, it.is_strict) = (true, true, false);
        });
    };
    add(
        "vault.create_secret",
        "new_secret: text, new_name: text = null, new_description: text = '', \
         new_key_id: uuid = null -> uuid",
        |c, a| store_secret(c, None, a),
    );
    add(
        "vault.update_secret",
        "secret_id: uuid, new_secret: text = null, new_name: text = null, \
         new_description: text = null, new_key_id: uuid = null -> void",
        |c, a| store_secret(c, Some(&a[0]), &a[1..]).map(|_| SqlValue::Null),
    );
}
