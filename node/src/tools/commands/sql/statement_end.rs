//! Decides whether interactive input is ready to be sent. The server parses the statements.

use aerodb_engine::sql::interpreter::base::lexer::take_lexeme;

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
    let mut rest = input;
    let mut state = InputState::Empty;
    let mut is_in_transaction = false;
    while let Some(lexeme) = take_lexeme(&mut rest) {
        if lexeme.is_unterminated {
            return InputState::InQuotes;
        }
        if lexeme.text == ";" {
            state =
                if is_in_transaction { InputState::InTransaction } else { InputState::Complete };
        } else if state != InputState::InStatement && !lexeme.kind.is_blank() {
            state = InputState::InStatement;
            match lexeme.text.to_ascii_lowercase().as_str() {
                "begin" | "start" => is_in_transaction = true,
                "rollback" if names_savepoint(rest) => {}
                "commit" | "end" | "rollback" | "abort" => is_in_transaction = false,
                _ => {}
            }
        }
    }
    state
}

/// Whether `rest`, which follows `ROLLBACK`, starts with `TO`, possibly after a noise word.
fn names_savepoint(mut rest: &str) -> bool {
    let words = std::iter::from_fn(|| take_lexeme(&mut rest)).filter(|it| !it.kind.is_blank());
    words.take_while(|it| it.text != ";").take(2).any(|it| it.text.eq_ignore_ascii_case("to"))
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
            ("begin; savepoint a; rollback work to a;", InTransaction),
            ("begin; rollback;", Complete),
        ] {
            assert_eq!(scan_input(input), expected, "{input}");
        }
    }
}
