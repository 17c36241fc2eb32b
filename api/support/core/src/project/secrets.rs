//! Project secrets. Files refer to them by name, as `$AERODB_SECRET_…`, and a push supplies their
//! values.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_api_http::error::Problem;

/// The required prefix of secret names. It prevents a file from exfiltrating other environment
/// variables from the machine that pushes.
const PREFIX: &str = "AERODB_SECRET_";
/// Length of the digest that distinguishes names that would map to the same variable.
const DIGEST_DIGITS: usize = 8;

/// Builds the placeholder for a secret, such as `$AERODB_SECRET_WEBHOOK_ORDERS`. `parts` must
/// identify the secret uniquely.
pub fn secret_name(parts: &[&str]) -> String {
    let word = |part: &&str| {
        let letter = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_uppercase() } else { '_' };
        part.chars().map(letter).collect::<String>()
    };
    format!("${PREFIX}{}", parts.iter().map(word).collect::<Vec<_>>().join("_"))
}

/// Encodes a resource name for [`secret_name`]. Variable names allow fewer characters, so
/// `new_orders` gets a digest to distinguish it from `new-orders`.
pub fn thing_part(name: &str) -> String {
    let is_kept = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    // Two underscores separate a function's name from its variable's name.
    let is_parted = name.contains("--") || name.ends_with('-');
    told_apart(name, name.chars().all(is_kept) && !is_parted)
}

/// Like [`thing_part`], for a function's environment variable, which is usually uppercase.
pub fn variable_part(name: &str) -> String {
    let is_kept = |c: char| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_';
    told_apart(name, name.chars().all(is_kept))
}

fn told_apart(name: &str, is_plain: bool) -> String {
    if is_plain {
        return name.to_owned();
    }
    let digest = blake3::hash(name.as_bytes()).to_hex().to_string();
    format!("{name}-{}", &digest[..DIGEST_DIGITS])
}

/// The secrets that a push supplies, and those that are missing.
#[derive(Default)]
pub struct ProjectSecrets {
    given: BTreeMap<String, String>,
    missing: BTreeSet<String>,
}

impl ProjectSecrets {
    /// Takes the supplied values, by name.
    pub fn new(given: BTreeMap<String, String>) -> Self {
        Self { given, missing: BTreeSet::new() }
    }

    /// Resolves a secret field to the supplied value, or else to the cluster's current value. A
    /// string that is not a placeholder is used literally. A missing secret is recorded and its
    /// placeholder is returned.
    pub fn value(&mut self, text: &str, known: Option<&str>) -> String {
        let Some(name) = text.strip_prefix('$').filter(|name| name.starts_with(PREFIX)) else {
            return text.to_owned();
        };
        match self.given.get(name).map(String::as_str).or(known) {
            Some(value) => value.to_owned(),
            None => {
                self.missing.insert(name.to_owned());
                text.to_owned()
            }
        }
    }

    /// Like [`Self::value`], for a field that must be a placeholder.
    ///
    /// # Errors
    /// If the field contains a literal value. `expected` is the placeholder that a pull would
    /// write.
    pub fn named_value(
        &mut self,
        member: &str,
        text: &str,
        expected: &str,
        known: Option<&str>,
    ) -> Result<String, Problem> {
        match text.strip_prefix('$').is_some_and(|name| name.starts_with(PREFIX)) {
            true => Ok(self.value(text, known)),
            false => {
                let message = format!(
                    "secret values are not allowed in project files: use {expected:?} and set \
                     that environment variable when you push"
                );
                Err(Problem::parameter(member, message))
            }
        }
    }

    /// Whether `value` is the placeholder of a missing secret.
    pub fn is_missing(&self, value: &str) -> bool {
        value.strip_prefix('$').is_some_and(|name| self.missing.contains(name))
    }

    /// The names of secrets that are neither supplied nor stored in the cluster.
    pub fn missing(&self) -> &BTreeSet<String> {
        &self.missing
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn things_have_variables_of_their_own() {
        let name = |thing: &str| secret_name(&["webhook", &thing_part(thing)]);
        assert_eq!(name("new-orders"), "$AERODB_SECRET_WEBHOOK_NEW_ORDERS");
        let names = ["new-orders", "new_orders", "New-orders", "new--orders", "new.orders"];
        let different: BTreeSet<String> = names.into_iter().map(name).collect();
        assert_eq!(different.len(), names.len(), "{different:?}");
        assert_eq!(variable_part("API_KEY"), "API_KEY");
        assert_ne!(variable_part("api_key").to_uppercase(), "API_KEY");
    }

    #[test]
    fn secrets_come_from_the_push_then_from_the_cluster() {
        let name = secret_name(&["webhook", "new-orders"]);
        assert_eq!(name, "$AERODB_SECRET_WEBHOOK_NEW_ORDERS");
        let given = [("AERODB_SECRET_WEBHOOK_NEW_ORDERS".to_owned(), "new".to_owned())];
        let mut secrets = ProjectSecrets::new(given.into());
        assert_eq!(secrets.value(&name, Some("old")), "new");
        assert_eq!(secrets.value("$AERODB_SECRET_A", Some("old")), "old");
        assert_eq!(secrets.value("$PATH", None), "$PATH", "other variables are never looked up");
        assert!(secrets.missing().is_empty());
        let missing = secrets.value("$AERODB_SECRET_B", None);
        assert!(secrets.is_missing(&missing) && !secrets.is_missing("$AERODB_SECRET_A"));
        assert_eq!(secrets.missing().iter().collect::<Vec<_>>(), ["AERODB_SECRET_B"]);
        assert!(secrets.named_value("/secret", "hush", &name, None).is_err());
    }
}
