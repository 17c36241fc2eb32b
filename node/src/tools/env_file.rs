//! Reads `.env` files as the Supabase CLI does, except that a `$` never removes text from a value.

use std::collections::BTreeMap;
use std::path::Path;

use crate::shared::exit::UserError;
use crate::tools::commands::sql::read_text_file;

/// The size of a value after its references are expanded.
const VALUE_BYTES_MAX: usize = 1 << 20;
/// Placeholders for what the parser would misread. [`read_text_file`] refuses NUL in a file.
const HASH: &str = "\0h";
const EQUALS: &str = "\0e";
const ESCAPED_DOLLAR: &str = "\0d";

/// The content of a `.env` file.
#[derive(Debug, Default)]
pub(crate) struct EnvFile {
    pub(crate) variables: BTreeMap<String, String>,
    /// What happened to each `$NAME`. They never quote a value.
    pub(crate) warnings: Vec<String>,
}

impl EnvFile {
    pub(crate) fn read(path: &Path) -> Result<Self, UserError> {
        Self::parse(&read_text_file(path)?).map_err(|why| {
            let error = UserError::usage(format!("cannot read {}", path.display())).why(why);
            error.remedy("write each variable as NAME=VALUE, and a space before a comment")
        })
    }

    fn parse(text: &str) -> Result<Self, String> {
        let lines: Vec<String> = text.split(['\n', '\r']).map(mask_line).collect();
        let mut entries = dotenvor::parse_str(&lines.join("\n")).map_err(|it| it.to_string())?;
        entries.sort_by_key(|entry| entry.line);
        let mut file = Self::default();
        for entry in entries {
            let written = lines.get(entry.line as usize - 1).and_then(|line| line.split_once('='));
            let value = if written.is_some_and(|(_, it)| it.trim_start().starts_with('\'')) {
                entry.value.replace(ESCAPED_DOLLAR, "\\$")
            } else {
                file.expand(&entry.key, &entry.value)?.replace(ESCAPED_DOLLAR, "$")
            };
            file.variables.insert(entry.key, value.replace(HASH, "#").replace(EQUALS, "="));
        }
        Ok(file)
    }

    /// Replaces `$NAME` and `${NAME}` if an earlier line defines that variable.
    fn expand(&mut self, key: &str, value: &str) -> Result<String, String> {
        let mut parts = value.split('$');
        let mut expanded = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let is_name = |c: char| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_';
            let bare = part.split_at(part.find(|c| !is_name(c)).unwrap_or(part.len()));
            let braced = part.strip_prefix('{').and_then(|inner| inner.split_once('}'));
            let (name, rest) = braced.unwrap_or(bare);
            if let Some(known) = self.variables.get(name) {
                expanded.extend([known.as_str(), rest]);
                self.warnings.push(format!("{key} includes the value of {name}"));
            } else {
                expanded.extend(["$", part]);
                if !name.is_empty() {
                    let warning =
                        format!("{key} has a $ that names no earlier variable, and is kept");
                    self.warnings.push(warning);
                }
            }
            if expanded.len() > VALUE_BYTES_MAX {
                return Err(format!("{key} expands to more than {VALUE_BYTES_MAX} bytes"));
            }
        }
        self.warnings.dedup();
        Ok(expanded)
    }
}

/// The parser starts a comment at any `#`, even within a password, and opens a quoted value after
/// any `=`, even within a comment.
fn mask_line(line: &str) -> String {
    let is_comment = line.trim_start().starts_with('#');
    let mut masked = String::new();
    for character in line.chars() {
        match character {
            '#' if masked.ends_with(|last: char| !last.is_whitespace()) => masked += HASH,
            '=' if is_comment => masked += EQUALS,
            '$' if masked.chars().rev().take_while(|it| *it == '\\').count() % 2 == 1 => {
                masked.pop();
                masked += ESCAPED_DOLLAR;
            }
            other => masked.push(other),
        }
    }
    masked
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_lose_only_their_quotes_and_comments() {
        for (text, expected, warnings) in [
            ("export V = two words # comment", "two words", 0),
            ("V=\"a # b\\n\" # comment", "a # b\n", 0),
            ("V={\"color\":\"#fff\"}", "{\"color\":\"#fff\"}", 0),
            ("# old='\nV=it's", "it's", 0),
            ("V='a\n# b=c\n'", "a\n# b=c\n", 0),
            ("V=pa$$word", "pa$$word", 0),
            ("V=$2b$10$PATH", "$2b$10$PATH", 1),
            ("A=1\nV=${A}/$A/\\$A", "1/1/$A", 1),
            ("A=1\nV='$A\\$'", "$A\\$", 0),
        ] {
            let file = EnvFile::parse(text).unwrap();
            assert_eq!(
                (&*file.variables["V"], file.warnings.len()),
                (expected, warnings),
                "{text}"
            );
        }
    }

    #[test]
    fn errors_name_the_line_but_not_its_content() {
        for text in ["A=1\nhunter2", "A=1\nB=\"hunter2"] {
            let error = EnvFile::parse(text).unwrap_err();
            assert!(error.contains("line 2") && !error.contains("hunter2"), "{error}");
        }
    }
}
