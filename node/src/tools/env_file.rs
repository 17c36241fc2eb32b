//! Reads `.env` files as the Supabase CLI does, except that a `$` never removes text from a value.
//!
//! `dotenvy` cannot do that: it expands every `$` from the process's environment, and removes the
//! quotes within a value such as a JSON object.

use std::collections::BTreeMap;
use std::path::Path;

use crate::shared::exit::UserError;
use crate::tools::commands::sql::read_text_file;

/// The size of a value after its references are expanded.
const VALUE_BYTES_MAX: usize = 1 << 20;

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
        let text = text.replace("\r\n", "\n").replace('\r', "\n");
        let mut file = Self::default();
        let mut rest = text.trim_start();
        while !rest.is_empty() {
            let offset = text.len() - rest.len();
            if rest.starts_with('#') {
                take_line(&mut rest);
            } else if let Err(cause) = file.read_assignment(&mut rest) {
                let line = text[..offset].matches('\n').count() + 1;
                return Err(format!("line {line}: {cause}"));
            }
            rest = rest.trim_start();
        }
        file.warnings.dedup();
        Ok(file)
    }

    /// Reads the `NAME=VALUE` at the start of `rest`. A quoted value can span lines.
    fn read_assignment(&mut self, rest: &mut &str) -> Result<(), String> {
        let name = take_name(rest).ok_or("expected NAME=VALUE")?;
        let unindented = rest.trim_start_matches([' ', '\t']);
        let quote = unindented.chars().next().filter(|first| matches!(first, '"' | '\'' | '`'));
        let written = match quote {
            Some(quote) => {
                *rest = &unindented[1..];
                take_quoted(rest, quote)?
            }
            None => remove_comment(take_line(rest)).trim(),
        };
        let value = match quote {
            Some('\'') => written.to_owned(),
            _ => self.expand(name, written, quote)?,
        };
        self.variables.insert(name.to_owned(), value);
        Ok(())
    }

    /// Resolves the escapes and references in the value of `key`. Outside of double quotes, a
    /// backslash escapes only `$`.
    fn expand(&mut self, key: &str, written: &str, quote: Option<char>) -> Result<String, String> {
        let mut value = String::new();
        let mut characters = written.chars();
        while let Some(character) = characters.next() {
            match character {
                '\\' => match characters.next() {
                    None => value.push('\\'),
                    Some('$') => value.push('$'),
                    Some(other) if quote != Some('"') => value.extend(['\\', other]),
                    Some('n') => value.push('\n'),
                    Some('r') => value.push('\r'),
                    Some('t') => value.push('\t'),
                    Some(other) => value.push(other),
                },
                '$' => {
                    characters = self.expand_reference(key, characters.as_str(), &mut value).chars()
                }
                other => value.push(other),
            }
            if value.len() > VALUE_BYTES_MAX {
                return Err(format!("{key} expands to more than {VALUE_BYTES_MAX} bytes"));
            }
        }
        Ok(value)
    }

    /// `text` follows a `$`. If it starts with `NAME` or `{NAME}` of an earlier variable, appends
    /// that variable to `value`, and otherwise the `$`. Returns the text that remains to be read.
    fn expand_reference<'t>(&mut self, key: &str, text: &'t str, value: &mut String) -> &'t str {
        let braced = text.strip_prefix('{').and_then(|inner| {
            let (name, rest) = split_while(inner, is_name_character);
            Some((name, rest.strip_prefix('}')?))
        });
        let is_bare_name = |c: char| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_';
        let (name, rest) = braced.unwrap_or_else(|| split_while(text, is_bare_name));
        if let Some(known) = self.variables.get(name) {
            value.push_str(known);
            self.warnings.push(format!("{key} includes the value of {name}"));
            return rest;
        }
        value.push('$');
        if !name.is_empty() || text.starts_with('{') {
            self.warnings
                .push(format!("{key} has a $ that names no earlier variable, and is kept"));
        }
        text
    }
}

fn is_name_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '_' | '.' | '-')
}

fn split_while(text: &str, is_included: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|character| !is_included(character)).unwrap_or(text.len()))
}

fn take_line<'t>(rest: &mut &'t str) -> &'t str {
    let (line, following) = split_while(rest, |character| character != '\n');
    *rest = following;
    line
}

/// Takes `NAME=` or `export NAME=`.
fn take_name<'t>(rest: &mut &'t str) -> Option<&'t str> {
    let (left, following) = split_while(rest, |character| !matches!(character, '=' | '\n'));
    *rest = following.strip_prefix('=')?;
    let words: Vec<&str> = left.split_whitespace().collect();
    match words[..] {
        [name] | ["export", name] if name.chars().all(is_name_character) => Some(name),
        _ => None,
    }
}

/// Takes the text before the closing `quote`, and skips the rest of that line.
fn take_quoted<'t>(rest: &mut &'t str, quote: char) -> Result<&'t str, &'static str> {
    let text = *rest;
    let mut characters = text.char_indices();
    while let Some((offset, character)) = characters.next() {
        if character == '\\' {
            characters.next();
        } else if character == quote {
            *rest = characters.as_str();
            if !remove_comment(take_line(rest)).trim().is_empty() {
                return Err("text follows the closing quote");
            }
            return Ok(&text[..offset]);
        }
    }
    Err("the closing quote is missing")
}

/// A comment starts at a `#` after whitespace, so that a password can contain one.
fn remove_comment(line: &str) -> &str {
    let mut prefixes = line.match_indices('#').map(|(offset, _)| &line[..offset]);
    prefixes.find(|prefix| prefix.ends_with(char::is_whitespace)).unwrap_or(line)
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
            ("V='a\r\nb'\r\n", "a\nb", 0),
            ("V=\nW=1", "", 0),
            ("V=1\nV=${V}2", "12", 1),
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
