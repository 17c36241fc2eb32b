//! Decides whether interactive input is ready to be sent. The server parses the statements.

/// How far the input has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InputState {
    /// It has only white space and comments.
    Empty,
    /// A string, quoted name or comment is open.
    InQuotes,
    /// The last statement has no semicolon yet.
    InStatement,
    /// `BEGIN` has no `COMMIT` yet. A transaction must be sent in one request.
    InTransaction,
    /// All its statements and transactions have ended.
    Complete,
}

impl InputState {
    pub(super) fn prompt(self) -> &'static str {
        match self {
            Self::Empty | Self::Complete => "aerodb=> ",
            Self::InQuotes => "aerodb'> ",
            Self::InStatement => "aerodb-> ",
            Self::InTransaction => "aerodb*> ",
        }
    }
}

pub(super) fn scan_input(input: &str) -> InputState {
    let (mut rest, mut state, mut is_in_transaction) =
        (input.trim_start(), InputState::Empty, false);
    while !rest.is_empty() {
        let Some(length) = measure_token(rest) else { return InputState::InQuotes };
        let (token, after) = rest.split_at(length);
        rest = after.trim_start();
        if token == ";" {
            state =
                if is_in_transaction { InputState::InTransaction } else { InputState::Complete };
        } else if state != InputState::InStatement && !is_comment(token) {
            state = InputState::InStatement;
            match token.to_ascii_lowercase().as_str() {
                "begin" | "start" => is_in_transaction = true,
                "commit" | "end" | "rollback" | "abort" => is_in_transaction = false,
                _ => {}
            }
        }
    }
    state
}

fn is_comment(token: &str) -> bool {
    token.starts_with("--") || token.starts_with("/*")
}

fn is_name_char(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

/// The bytes of the token at the start of `text`; `None` if it does not end.
fn measure_token(text: &str) -> Option<usize> {
    match text.as_bytes() {
        [b'-', b'-', ..] => Some(text.find('\n').unwrap_or(text.len())),
        [b'/', b'*', ..] => measure_block_comment(text.as_bytes()),
        [b'e' | b'E', b'\'', ..] => measure_escape_string(text.as_bytes()),
        // A doubled quote reads as the end of one token and the start of the next.
        [quote @ (b'\'' | b'"'), ..] => Some(text[1..].find(char::from(*quote))? + 2),
        [b'$', ..] => {
            let tag_end = text[1..].find(|it| !is_name_char(it)).map_or(text.len(), |at| at + 1);
            let is_parameter = text[1..].starts_with(|it: char| it.is_ascii_digit());
            if is_parameter || !text[tag_end..].starts_with('$') {
                return Some(tag_end);
            }
            let (tag, body) = text.split_at(tag_end + 1);
            Some(body.find(tag)? + 2 * tag.len())
        }
        _ if text.starts_with(is_name_char) => {
            Some(text.find(|it| !is_name_char(it) && it != '$').unwrap_or(text.len()))
        }
        _ => text.chars().next().map(char::len_utf8),
    }
}

/// Block comments nest.
fn measure_block_comment(text: &[u8]) -> Option<usize> {
    let (mut at, mut depth) = (2, 1_usize);
    while depth > 0 {
        match text.get(at..at + 2)? {
            b"/*" => (at, depth) = (at + 2, depth + 1),
            b"*/" => (at, depth) = (at + 2, depth - 1),
            _ => at += 1,
        }
    }
    Some(at)
}

fn measure_escape_string(text: &[u8]) -> Option<usize> {
    let mut at = 2;
    loop {
        match text.get(at..)? {
            [b'\\', ..] | [b'\'', b'\'', ..] => at += 2,
            [b'\'', ..] => return Some(at + 1),
            _ => at += 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::InputState::{Complete, Empty, InQuotes, InStatement, InTransaction};
    use super::*;

    #[test]
    fn input_is_complete_after_a_semicolon_outside_quotes_and_transactions() {
        for (input, expected) in [
            (" -- a;\n/* b /* ; */ */", Empty),
            ("select 1", InStatement),
            ("select 1; select 2", InStatement),
            ("select 'å'; -- done", Complete),
            ("select 'it''s;", InQuotes),
            (r"select '\';", Complete),
            (r"select e'\';", InQuotes),
            (r"select e'a''\'';", Complete),
            ("select \"a;", InQuotes),
            ("/* a /* b */;", InQuotes),
            ("do $$ begin perform 1;", InQuotes),
            ("do $a$ begin perform $$;$$; end $a$", InStatement),
            ("do $a$ begin perform $$;$$; end $a$;", Complete),
            ("select $1, a$b$;", Complete),
            ("BEGIN; delete from t;", InTransaction),
            ("begin; delete from t; commit;", Complete),
        ] {
            assert_eq!(scan_input(input), expected, "{input}");
        }
    }
}
