//! Expands psql's `\i` and `\ir` in a test file.

use std::path::Path;

use aerodb_ddl::find_test_includes;
use anyhow::Context;

use crate::tools::commands::sql::read_script;

/// Files that one test includes, directly or not. This also stops a cycle.
const INCLUDES_MAX: usize = 100;

/// A test with the content of the files that it includes.
#[derive(Default)]
pub(super) struct ExpandedScript {
    pub(super) text: String,
    /// For each line of `text`, the line of the test file that has or includes it.
    origins: Vec<u64>,
    include_count: usize,
}

impl ExpandedScript {
    pub(super) fn read(path: &Path) -> anyhow::Result<Self> {
        let mut expanded = Self::default();
        expanded.append(path, None)?;
        Ok(expanded)
    }

    /// The line of the test file for a line of `text`. Both count from 1.
    pub(super) fn find_origin(&self, line: u64) -> u64 {
        self.origins.get(line.saturating_sub(1) as usize).copied().unwrap_or(line)
    }

    /// `including_line` is absent for the test file itself.
    fn append(&mut self, path: &Path, including_line: Option<u64>) -> anyhow::Result<()> {
        let script = read_script(path)?;
        let includes = find_test_includes(&script);
        for (number, line) in (1..).zip(script.split('\n')) {
            let origin = including_line.unwrap_or(number);
            let Some(include) = includes.iter().find(|include| include.line == number) else {
                self.text.extend([line, "\n"]);
                self.origins.push(origin);
                continue;
            };
            self.include_count += 1;
            anyhow::ensure!(
                self.include_count <= INCLUDES_MAX,
                "a test can include at most {INCLUDES_MAX} files: check whether {} includes itself",
                include.path
            );
            // `\ir` is relative to the including file, and `\i` to the working directory. The
            // Supabase CLI runs psql beside the tests, so `\i` also falls back to that directory.
            let named = Path::new(&include.path);
            let directory = path.parent().context("the test is not a file")?;
            if include.is_relative || !named.exists() {
                self.append(&directory.join(named), Some(origin))?;
            } else {
                self.append(named, Some(origin))?;
            }
            // The end of a file ends its last statement.
            self.text += ";\n";
            self.origins.push(origin);
        }
        Ok(())
    }
}
