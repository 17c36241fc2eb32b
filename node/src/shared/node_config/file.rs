//! Reads the TOML configuration file of a node.

use std::path::Path;

use super::ConfigLayer;
use crate::shared::exit::UserError;
use crate::shared::similar::similar_name;

/// Reads the file of a node, without the layers above it.
pub(crate) fn read_file(path: &Path) -> Result<ConfigLayer, UserError> {
    let text = aerodb_file_formats::read_text(path).map_err(|error| {
        UserError::usage(format!("cannot read the configuration file {}", path.display()))
            .why(error.to_string())
            .remedy("specify a TOML file with --config, or omit the flag")
    })?;
    parse_file(&text, path)
}

fn parse_file(text: &str, path: &Path) -> Result<ConfigLayer, UserError> {
    toml::from_str(text).map_err(|error| {
        UserError::usage(format!("invalid configuration file {}", path.display()))
            .why(place_and_message(text, &error))
            .remedy(
                "`aerodb server --print-config` lists every key; keys are the flag names with \
                 `_` instead of `-`",
            )
    })
}

/// The fault and its place. Not with the line itself, as toml's own words: it may hold the service
/// key.
fn place_and_message(text: &str, error: &toml::de::Error) -> String {
    let message = with_similar_name(error.message());
    let Some(before) = error.span().and_then(|span| text.get(..span.start)) else {
        return message;
    };
    let (line, begin) = (before.matches('\n').count(), before.rfind('\n').map_or(0, |at| at + 1));
    let key = text[begin..]
        .lines()
        .next()
        .and_then(|line| line.split_once('='))
        .map_or("", |(key, _)| key.trim());
    match key {
        "service_key" => format!("line {}, `service_key`: expected a quoted string", line + 1),
        _ if !key.is_empty() && key.bytes().all(|b| b.is_ascii_lowercase() || b == b'_') => {
            format!("line {}, `{key}`: {message}", line + 1)
        }
        _ => format!("line {}: {message}", line + 1),
    }
}

/// The message about an unknown key, with the one that is meant before the long list of all.
fn with_similar_name(message: &str) -> String {
    let parts = message.strip_prefix("unknown field `");
    let parts = parts.and_then(|rest| rest.split_once("`, expected "));
    // Names stand between backticks.
    let similar = parts.and_then(|(wanted, expected)| {
        similar_name(wanted, expected.split('`').skip(1).step_by(2))
    });
    match (parts, similar) {
        (Some((wanted, expected)), Some(similar)) => {
            format!("unknown field `{wanted}`, did you mean `{similar}`? Expected {expected}")
        }
        _ => message.to_owned(),
    }
}
