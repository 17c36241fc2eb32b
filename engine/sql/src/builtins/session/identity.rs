//! Declares the internal function that ends a transaction-local change of the role and JWT claims.

use super::SessionFunction::Identity;
use crate::builtins::{FunctionBody, FunctionRegistry};

#[derive(Clone, Copy, Debug)]
pub(crate) enum IdentityFunction {
    EndLocal,
}

pub(super) fn register(r: &mut FunctionRegistry) {
    // A `COMMIT` in a migration is translated into a call of this function.
    let body = FunctionBody::Session(Identity(IdentityFunction::EndLocal));
    r.register("aerodb_guards.end_local_identity", "-> void", body, |it| it.is_volatile = true);
}
