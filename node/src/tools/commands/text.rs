//! A text that a command takes as a whole: a file, or `-` for standard input.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use crate::shared::exit::UserError;
use crate::shared::units;

/// The longest text that is taken. A node takes less.
pub(super) const BYTES_MAX: u64 = 64 << 20;

/// Name of the file in messages.
pub(super) fn name_of(file: &Path) -> String {
    if file == Path::new("-") { "standard input".to_owned() } else { file.display().to_string() }
}

/// Reads it.
pub(super) fn read(file: &Path) -> Result<String, UserError> {
    let failed = |error: std::io::Error| {
        UserError::usage(format!("cannot read {}", name_of(file))).why(error.to_string())
    };
    let mut text = String::new();
    let input: &mut dyn Read = match file == Path::new("-") {
        true => &mut std::io::stdin().lock(),
        false => &mut File::open(file).map_err(failed)?,
    };
    let bytes = input.take(BYTES_MAX + 1).read_to_string(&mut text).map_err(failed)?;
    match bytes as u64 > BYTES_MAX {
        true => Err(UserError::usage(format!(
            "{} exceeds the size limit of {}",
            name_of(file),
            units::bytes(BYTES_MAX)
        ))),
        false => Ok(text),
    }
}
