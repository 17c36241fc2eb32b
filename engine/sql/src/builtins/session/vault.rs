//! The signatures of the functions for the secrets of Vault.

use super::SessionFunction::{self, Vault};
use crate::builtins::{FunctionBody, FunctionRegistry};

#[derive(Clone, Copy, Debug)]
pub(crate) enum VaultFunction {
    Create,
    Update,
}

pub(super) fn register(r: &mut FunctionRegistry) {
    let mut add = |name, signature, body: SessionFunction| {
        r.register(name, signature, FunctionBody::Session(body), |it| {
            (it.is_volatile, it.is_writing, it.is_strict) = (true, true, false);
        });
    };
    add(
        "vault.create_secret",
        "new_secret: text, new_name: text = null, new_description: text = '', \
         new_key_id: uuid = null -> uuid",
        Vault(VaultFunction::Create),
    );
    add(
        "vault.update_secret",
        "secret_id: uuid, new_secret: text = null, new_name: text = null, \
         new_description: text = null, new_key_id: uuid = null -> void",
        Vault(VaultFunction::Update),
    );
}
