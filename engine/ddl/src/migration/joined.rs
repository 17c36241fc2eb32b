//! Joins statements into one script for the planner, whose steps and errors name only lines.

use aerodb_sql::SqlError;

/// Statements as one script, in which each starts on a new line.
#[derive(Clone, Default)]
pub struct JoinedStatements {
    text: String,
    line_count: u64,
    /// The first line of each statement, and the index by which the caller knows it.
    starts: Vec<(u64, usize)>,
}

impl JoinedStatements {
    /// Appends a statement, whose errors belong to `index`.
    pub fn push(&mut self, text: &str, index: usize) {
        self.starts.push((self.line_count + 1, index));
        // The statement may end with a comment.
        let terminated = format!("{text}\n;\n");
        self.line_count += terminated.matches('\n').count() as u64;
        self.text += &terminated;
    }

    /// The script.
    pub fn text(&self) -> &str {
        &self.text
    }

    fn find_start(&self, line: u64) -> (u64, usize) {
        let count = self.starts.partition_point(|(start, _)| *start <= line);
        self.starts[..count].last().copied().unwrap_or((1, 0))
    }

    /// The index of the statement that contains `line`.
    pub fn find_statement(&self, line: u64) -> usize {
        self.find_start(line).1
    }

    /// Converts `line` to one of its statement.
    pub fn find_own_line(&self, line: u64) -> u64 {
        line.saturating_sub(self.find_start(line).0) + 1
    }

    /// Makes the line of `error` relative to its statement, and returns that statement's index.
    pub fn locate_error(&self, error: &mut SqlError) -> usize {
        let index = self.find_statement(error.position.map_or(1, |at| at.line));
        if let Some(at) = &mut error.position {
            at.line = self.find_own_line(at.line);
        }
        index
    }
}
