//! The values in a list of options.

/// The value of a boolean option, which is in lowercase.
pub(crate) fn parse_switch(value: &str) -> Option<bool> {
    match value {
        "true" | "t" | "on" | "yes" | "y" | "1" => Some(true),
        "false" | "f" | "off" | "no" | "n" | "0" => Some(false),
        _ => None,
    }
}
