//! The signatures of the functions for configuration parameters.

use super::SessionFunction::Setting;
use crate::builtins::{FunctionBody, FunctionRegistry};

#[derive(Clone, Copy, Debug)]
pub(crate) enum SettingFunction {
    AllowAnyOperation,
    StorageOperation,
    AllowOnlyOperation,
    Read,
    Change,
}

pub(super) fn register(r: &mut FunctionRegistry) {
    r.declare("storage.operation", "-> text", Setting(SettingFunction::StorageOperation));
    r.declare_non_strict(
        "storage.allow_only_operation",
        "expected_operation: text -> bool",
        Setting(SettingFunction::AllowOnlyOperation),
    );
    r.declare_non_strict(
        "storage.allow_any_operation",
        "expected_operations: text[] -> bool",
        Setting(SettingFunction::AllowAnyOperation),
    );
    r.declare(
        "current_setting",
        "text, bool as missing_ok: bool = false -> text",
        Setting(SettingFunction::Read),
    );
    r.register(
        "set_config",
        "text, text, bool -> text",
        FunctionBody::Session(Setting(SettingFunction::Change)),
        |it| {
            (it.is_volatile, it.is_strict) = (true, false);
        },
    );
}
