//! Finds the environment variables that a function's JavaScript reads without a fallback.
//!
//! The result feeds a warning, so a read that may be optional is left out.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use regex::Regex;

use super::source_map::SourceMap;

/// The maximum number of variable names that are recorded for a function version.
const NAMES_MAX: usize = 100;
/// The maximum number of variable reads that are examined.
const READS_MAX: usize = 1_000;
/// How much code after a read is searched for uses of its value.
const CONTEXT_BYTES_MAX: usize = 32 << 10;
/// Without a source map, a longer line is taken for a minified package.
const OWN_LINE_BYTES_MAX: usize = 2_000;
/// Variables that a platform provides.
const PLATFORM_PREFIXES: [&str; 5] = ["SUPABASE_", "AERODB_FUNCTION_", "DENO_", "SB_", "NODE_"];

/// `Deno.env.get("A")`, a helper such as `requireEnv("A")`, or `process.env.A`, with any optional
/// calls on the result.
static READ: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r#"(?x-u) \b
        (?: (?: Deno\.env\.get\( | (?:(?:get|require|must)(?:d|Get|Required)?Env|env)(?:Var)?\(
              | process\.env\[ )
            \s* ["'`] ([A-Za-z_]\w{0,127}) ["'`] \s* [)\]]
          | process\.env\. ([A-Z_][A-Z\d_]{0,127}) \b )
        (?: \?\.\w+ \( (?u:[^()])* \) )*"#;
    Regex::new(pattern).expect("the pattern is valid")
});

/// Returns the sorted names of the variables that `code` requires. In a bundle, only the project's
/// own files count.
pub(super) fn find_required_variables(code: &str) -> Vec<String> {
    let map = SourceMap::parse(code);
    let mut names = BTreeSet::new();
    let mut reads_left = READS_MAX;
    let mut next_line_offset = 0;
    for (number, line) in (1..).zip(code.split_inclusive('\n')) {
        let rest = &code[next_line_offset..];
        next_line_offset += line.len();
        if line.starts_with("//") || (map.is_none() && line.len() > OWN_LINE_BYTES_MAX) {
            continue;
        }
        // Source maps count columns in UTF-16 code units.
        let mut column = 1;
        let mut counted_bytes = 0;
        for captures in READ.captures_iter(line) {
            // The whole match comes first, and then the one group that has captured the name.
            let mut groups = captures.iter().flatten();
            let Some(read) = groups.next() else { continue };
            let name = groups.next().map_or("", |name| name.as_str());
            column += line[counted_bytes..read.start()].encode_utf16().count() as i64;
            counted_bytes = read.start();
            let before = &line[..read.start()];
            let is_own_code = match &map {
                Some(map) => map.find_original(number, column).is_some(),
                None => !starts_comment(before),
            };
            if !is_own_code || reads_left == 0 {
                continue;
            }
            reads_left -= 1;
            let after = &rest[read.end()..rest.floor_char_boundary(read.end() + CONTEXT_BYTES_MAX)];
            if !is_optional(before.trim_end(), after)
                && !is_tested_later(before, after)
                && !PLATFORM_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
                && names.len() < NAMES_MAX
            {
                names.insert(name);
            }
        }
    }
    names.into_iter().map(str::to_owned).collect()
}

fn starts_comment(text: &str) -> bool {
    text.trim_start().starts_with(['/', '*']) || text.contains(" // ")
}

/// Whether the code `before` and `after` a read has a fallback for it, or uses it as a switch.
fn is_optional(before: &str, after: &str) -> bool {
    let after = after.trim_start_matches([' ', ')', '\r', '\n']);
    // The read is itself a fallback, as in `x ?? env.A`, or a test, as in `if (env.A)`.
    if ["??", "||", "if (", "if(", "!!"].iter().any(|operator| before.ends_with(operator)) {
        return true;
    }
    if let Some(fallback) = after.strip_prefix("??").or_else(|| after.strip_prefix("||")) {
        // Two forms are not real fallbacks: `env.A ?? ""` only satisfies the type checker, and
        // `!env.A || ...` checks for a missing value.
        let is_empty = ["\"\"", "''"].iter().any(|empty| fallback.trim_start().starts_with(empty));
        return !is_empty && !before.ends_with('!');
    }
    let operand = after.trim_start_matches(['=', '!']);
    let operator = &after[..after.len() - operand.len()];
    let starts_with_any =
        |starts: &[&str]| starts.iter().any(|it| operand.trim_start().starts_with(it));
    match operator {
        // A condition, as in `env.A ? x : y` or `env.A && x`.
        "" => after.starts_with(['?', '&']),
        // An assignment.
        "=" => true,
        // A comparison with a constant.
        "!=" | "!==" => starts_with_any(&["\"", "'", "undefined", "void", "null"]),
        _ => starts_with_any(&["\"", "'"]),
    }
}

/// Whether a read is stored in a variable whose first use is optional, as in `if (dsn) init(dsn)`,
/// and that is never checked with `!dsn`.
fn is_tested_later(before: &str, after: &str) -> bool {
    let is_name_char = |c: char| c.is_alphanumeric() || matches!(c, '_' | '$');
    let Some(target) = before.trim_end().strip_suffix('=').map(str::trim_end) else { return false };
    let variable = &target[target.trim_end_matches(is_name_char).len()..];
    if variable.is_empty() {
        return false;
    }
    // Collect the code to the left and right of each use of the variable.
    let uses: Vec<(&str, &str)> = after
        .match_indices(variable)
        .map(|(at, _)| (&after[..at], &after[at + variable.len()..]))
        .filter(|(left, right)| !left.ends_with(is_name_char) && !right.starts_with(is_name_char))
        .collect();
    uses.first().is_some_and(|(left, right)| is_optional(left.trim_end(), right))
        && !uses.iter().any(|(left, _)| left.ends_with('!') && !left.ends_with("!!"))
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;

    use super::*;

    #[test]
    fn only_reads_without_a_fallback_are_required() {
        for (code, expected) in [
            (r#"pay(Deno.env.get("B"), process.env.A, requireEnv('C'))"#, "A B C"),
            (r#"key = Deno.env.get("A") ?? "";"#, "A"),
            (r#"if (!Deno.env.get("A") || sent !== Deno.env.get("B")) fail();"#, "A B"),
            (r#"Deno.env.get("A")?.trim() || Deno.env.get("B")"#, ""),
            (r#"Number(Deno.env.get("A")) || 5"#, ""),
            (r#"Deno.env.get("DEBUG") === "true""#, ""),
            (r#"if (Deno.env.get("DEBUG")) log();"#, ""),
            (r#"getEnv("A", "default"); Deno.env.get("SUPABASE_URL")"#, ""),
            ("let dsn = process.env.A;\nif (dsn) init(dsn);", ""),
            ("let key=process.env.A;key&&init(key);if(!key)fail()", "A"),
            ("[!!process.env.A, process.env.B !== undefined, process.env.C\n ?? 1]", ""),
            ("process.env.TZ = zone", ""),
            (r#"  // Deno.env.get("A")"#, ""),
        ] {
            assert_eq!(find_required_variables(code).join(" "), expected, "{code}");
        }
    }

    #[test]
    fn reads_of_bundled_packages_are_ignored() {
        // The map attributes only the third line to the project's own source.
        let map = STANDARD.encode(r#"{"sources":["index.ts"],"mappings":";;AAAA"}"#);
        let code = format!(
            "\nprocess.env.PACKAGE;\nprocess.env.OWN;\n\
             //# sourceMappingURL=data:application/json;base64,{map}"
        );
        assert_eq!(find_required_variables(&code), ["OWN"]);
    }
}
