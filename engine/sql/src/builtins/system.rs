//! Holds the signatures of the system catalog's functions, such as `pg_get_indexdef`. Another crate
//! implements them, and installs them here once for the whole process.

use std::sync::OnceLock;

use super::{BuiltInFunction, FunctionRegistry};

/// The internal function that renders a column such as `pg_policies.qual` as SQL, from a reference
/// that the scan returns. It trusts the scan to have authorized that reference, so SQL cannot call
/// it by name.
pub const PRINT_FUNCTION: &str = "print_column";

/// A function that the system catalog implements. An app's own function with the same
/// signature takes precedence.
#[derive(Clone, Copy, Debug)]
pub struct SystemFunction {
    /// The name, with its schema unless that is `pg_catalog`.
    pub name: &'static str,
    /// The overloads, such as `oid -> text; oid, bool -> text`.
    pub signatures: &'static str,
    /// Whether a null argument gives null.
    pub is_strict: bool,
}

struct InstalledFunctions {
    functions: FunctionRegistry,
    internal_functions: FunctionRegistry,
}

static INSTALLED: OnceLock<InstalledFunctions> = OnceLock::new();

/// Registers the system catalog's functions. Only the first call has an effect.
pub(crate) fn install_functions(functions: Vec<SystemFunction>) {
    let (internal, callable): (Vec<_>, Vec<_>) =
        functions.into_iter().partition(|it| it.name == PRINT_FUNCTION);
    INSTALLED.get_or_init(|| InstalledFunctions {
        functions: FunctionRegistry::from_system_functions(&callable),
        internal_functions: FunctionRegistry::from_system_functions(&internal),
    });
}

pub(crate) fn find_print_function() -> Option<&'static BuiltInFunction> {
    INSTALLED.get()?.internal_functions.find(PRINT_FUNCTION)?.first()
}

pub(super) fn find_registry() -> Option<&'static FunctionRegistry> {
    INSTALLED.get().map(|installed| &installed.functions)
}

pub(crate) fn find_overloads(name: &str) -> Option<&'static [BuiltInFunction]> {
    find_registry()?.find(name)
}

pub(crate) fn list_overloads() -> impl Iterator<Item = (&'static str, &'static BuiltInFunction)> {
    find_registry().into_iter().flat_map(FunctionRegistry::list)
}
