//! Finds the values that SQL accepts in the form of names: those of settings, options and trigger
//! arguments.

use super::is_word_character;

/// Values that cannot be secrets.
const KEYWORD_VALUES: &[&str] = &["on", "off", "true", "false", "default"];
/// The first words of the object types whose definitions have options in any parentheses.
const TYPES_WITH_OPTIONS: &[&str] =
    &["aggregate", "collation", "foreign", "operator", "server", "text", "user"];

#[derive(Clone, Copy, Default)]
enum SqlClause {
    #[default]
    Other,
    /// Between `UPDATE` and its `SET`, which assigns expressions to columns.
    UpdateTarget,
    SettingName,
    SettingValues {
        expects_value: bool,
    },
    /// Between `EXECUTE FUNCTION` and its arguments.
    TriggerFunction,
    /// Trigger arguments, or options, which start with their names.
    List {
        depth: usize,
        has_names: bool,
    },
}

/// Follows the tokens of a script, without white space and comments.
#[derive(Default)]
pub(super) struct BareValueScanner<'a> {
    clause: SqlClause,
    previous: &'a str,
    /// Whether the statement defines one of [`TYPES_WITH_OPTIONS`].
    has_options: bool,
}

impl<'a> BareValueScanner<'a> {
    /// Consumes `token`, and returns whether it is a bare or double-quoted value.
    pub(super) fn scan_token(&mut self, token: &'a str) -> bool {
        if token == ";" {
            *self = Self::default();
            return false;
        }
        self.has_options |= is_any(self.previous, &["create", "alter", "replace"])
            && is_any(token, TYPES_WITH_OPTIONS);
        self.clause = self.continue_clause(token).unwrap_or_else(|| self.start_clause(token));
        let is_value = match self.clause {
            SqlClause::SettingValues { expects_value } => !expects_value,
            SqlClause::List { depth: 1, has_names: true } => !matches!(self.previous, "(" | ","),
            SqlClause::List { .. } => true,
            _ => false,
        };
        self.previous = token;
        is_value && is_name(token) && !is_any(token, KEYWORD_VALUES)
    }

    /// The state after `token`, unless the current clause ends with or before it.
    fn continue_clause(&self, token: &str) -> Option<SqlClause> {
        use SqlClause::*;
        let is_word = token.starts_with(is_word_character);
        match self.clause {
            Other => None,
            UpdateTarget if is_any(token, &["set"]) => Some(Other),
            UpdateTarget => {
                // In a trigger, `UPDATE` is an event.
                let is_target = (is_name(token) || token == ".") && !is_any(token, &["on"]);
                is_target.then_some(UpdateTarget)
            }
            SettingName if self.previous != "." && is_any(token, &["=", "to"]) => {
                Some(SettingValues { expects_value: true })
            }
            // The values of `search_path` are names of schemas.
            SettingName if self.previous != "." && is_any(token, &["search_path"]) => None,
            SettingName if is_word => {
                is_any(self.previous, &["set", "local", "session", "."]).then_some(SettingName)
            }
            SettingName => token.starts_with(['"', '.', '&']).then_some(SettingName),
            // The next clause of a function.
            SettingValues { expects_value: false } if is_word => None,
            SettingValues { .. } => {
                Some(SettingValues { expects_value: !is_name(token) && !token.starts_with('\'') })
            }
            TriggerFunction if token == "(" => Some(List { depth: 1, has_names: false }),
            TriggerFunction => Some(TriggerFunction),
            List { depth, has_names } => {
                let depth = depth + usize::from(token == "(") - usize::from(token == ")");
                (depth > 0).then_some(List { depth, has_names })
            }
        }
    }

    fn start_clause(&self, token: &str) -> SqlClause {
        let follows = |words: &[&str]| is_any(self.previous, words);
        if is_any(token, &["set"]) {
            SqlClause::SettingName
        } else if is_any(token, &["update"])
            && follows(&["", "(", ")", "begin", "do", "else", "loop", "then"])
        {
            SqlClause::UpdateTarget
        } else if is_any(token, &["function", "procedure"]) && follows(&["execute"]) {
            SqlClause::TriggerFunction
        } else if token == "(" && (self.has_options || follows(&["set", "with"])) {
            SqlClause::List { depth: 1, has_names: true }
        } else {
            SqlClause::Other
        }
    }
}

fn is_name(token: &str) -> bool {
    token.starts_with(|first: char| first == '"' || !first.is_ascii() || is_word_character(first))
}

fn is_any(token: &str, words: &[&str]) -> bool {
    words.iter().any(|word| word.eq_ignore_ascii_case(token))
}
