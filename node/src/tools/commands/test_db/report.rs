//! Collects the results of one test file.
//!
//! A function of the library returns `tap:KIND:COUNT:TEXT:DIAGNOSTIC:`, with its two strings in
//! hexadecimal. That form survives any quoting, so it can be found in any response.

use std::path::Path;

use serde::Serialize;

#[derive(Serialize)]
pub(super) struct AssertionResult {
    line: u64,
    passed: bool,
    description: String,
    /// What was expected and found.
    diagnostic: String,
    /// `SKIP` or `TODO`, with the reason. Such an assertion cannot fail its file.
    directive: Option<String>,
}

#[derive(Default, Serialize)]
pub(super) struct FileReport {
    file: String,
    pub(super) assertions: Vec<AssertionResult>,
    /// The output of `diag`.
    diagnostics: Vec<String>,
    /// Why the file has failed, apart from its assertions.
    error: Option<String>,
    /// `Some(None)` after `no_plan`.
    #[serde(skip)]
    plan: Option<Option<usize>>,
    /// The reason of `todo`, and the assertions that it still covers.
    #[serde(skip)]
    todo: (String, usize),
}

/// The assertions that one `skip` can stand for.
const SKIPPED_MAX: usize = 100_000;

fn parse_result(text: &str) -> Option<(&str, usize, String, String)> {
    let [kind, count, first, second, _] = text.splitn(5, ':').collect::<Vec<_>>()[..] else {
        return None;
    };
    let decode = |digits| String::from_utf8(hex::decode(digits).ok()?).ok();
    Some((kind, count.parse().ok()?, decode(first)?, decode(second)?))
}

impl FileReport {
    pub(super) fn new(path: &Path) -> Self {
        Self { file: path.display().to_string(), ..Self::default() }
    }

    pub(super) fn add_results(&mut self, line: u64, response: &str) {
        for (kind, count, text, diagnostic) in
            response.split("tap:").skip(1).filter_map(parse_result)
        {
            match kind {
                "plan" | "no_plan" if self.plan.is_some() => {
                    self.error = Some(format!("line {line}: the file already has a plan"));
                }
                "plan" => self.plan = Some(Some(count)),
                "no_plan" => self.plan = Some(None),
                "diag" => self.diagnostics.push(text),
                "todo" => self.todo = (text, count),
                "skip" => {
                    self.assertions.extend((0..count.min(SKIPPED_MAX)).map(|_| AssertionResult {
                        line,
                        passed: true,
                        description: String::new(),
                        diagnostic: String::new(),
                        directive: Some(format!("SKIP {text}")),
                    }))
                }
                "ok" | "not_ok" => {
                    let directive = (self.todo.1 > 0).then(|| format!("TODO {}", self.todo.0));
                    self.todo.1 = self.todo.1.saturating_sub(1);
                    let (passed, description) = (kind == "ok", text);
                    self.assertions.push(AssertionResult {
                        line,
                        passed,
                        description,
                        diagnostic,
                        directive,
                    });
                }
                _ => {}
            }
        }
    }

    pub(super) fn abort(self, line: u64, error: String) -> Self {
        Self { error: Some(format!("line {line}: {error}")), ..self }
    }

    /// Compares the number of assertions with the plan.
    pub(super) fn finish(self) -> Self {
        let count = self.assertions.len();
        let error = match self.plan {
            None => Some("the file has no plan; call plan(N) or no_plan()".to_owned()),
            Some(None) if count == 0 => Some("no assertion has run".to_owned()),
            Some(Some(planned)) if planned != count => {
                Some(format!("the plan has {planned} assertions, but {count} have run"))
            }
            Some(_) => None,
        };
        Self { error: self.error.or(error), ..self }
    }

    pub(super) fn has_passed(&self) -> bool {
        self.error.is_none() && self.assertions.iter().all(|it| it.passed || it.directive.is_some())
    }

    pub(super) fn render(&self, is_verbose: bool) -> String {
        let verdict = if self.has_passed() { "ok" } else { "FAILED" };
        let mut lines = vec![format!("{} .. {verdict}", self.file)];
        let numbered = self.assertions.iter().zip(1..);
        for (assertion, number) in numbered.filter(|(it, _)| is_verbose || !it.passed) {
            let AssertionResult { line, passed, description, diagnostic, directive } = assertion;
            let directive = directive.as_ref().map(|it| format!(" # {it}")).unwrap_or_default();
            let outcome = if *passed { "ok" } else { "not ok" };
            lines.push(
                format!("{outcome} {number} (line {line}) {description}{directive}")
                    .trim_end()
                    .to_owned(),
            );
            lines.extend(diagnostic.lines().map(|line| format!("  {line}")));
        }
        let notes = self.diagnostics.iter().flat_map(|text| text.lines());
        lines.extend(notes.map(|line| format!("# {line}")));
        lines.extend(self.error.iter().flat_map(|error| error.lines()).map(str::to_owned));
        lines.join("\n  ")
    }
}
