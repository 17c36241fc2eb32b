//! Finds the environment variables that a function's JavaScript reads without a fallback.
//!
//! The result feeds a warning, so a read that may be optional is left out.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use regex::Regex;

use super::source_map::SourceMap;

/// Names that are recorded with a version.
const NAMES_MAX: usize = 100;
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

/// The names, sorted. In a bundle, only the project's own files count.
pub(super) fn find_required_variables(code: &str) -> Vec<String> {
    let map = SourceMap::parse(code);
    let mut names = BTreeSet::new();
    for (number, line) in (1..).zip(code.lines()) {
        if line.starts_with("//") || (map.is_none() && line.len() > OWN_LINE_BYTES_MAX) {
            continue;
        }
        // Source maps count columns in UTF-16 code units.
        let mut column = 1;
        let mut counted_bytes = 0;
        for captures in READ.captures_iter(line) {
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
            if is_own_code
                && !is_optional(before.trim_end(), &line[read.end()..])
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

/// Whether the code around a read has a fallback for it, or uses it as a switch.
fn is_optional(before: &str, after: &str) -> bool {
    let after = after.trim_start_matches([' ', ')']);
    if ["??", "||", "if (", "if("].iter().any(|operator| before.ends_with(operator)) {
        return true;
    }
    if let Some(fallback) = after.strip_prefix("??").or_else(|| after.strip_prefix("||")) {
        // An empty string only satisfies the type checker.
        let is_empty = ["\"\"", "''"].iter().any(|empty| fallback.trim_start().starts_with(empty));
        return !is_empty && !before.ends_with('!');
    }
    let operand = after.trim_start_matches(['=', '!']);
    let is_compared = operand.len() < after.len() && operand.trim_start().starts_with(['"', '\'']);
    is_compared || after.starts_with(['?', '&'])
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
            (r#"  // Deno.env.get("A")"#, ""),
        ] {
            assert_eq!(find_required_variables(code).join(" "), expected, "{code}");
        }
    }

    #[test]
    fn reads_of_bundled_packages_are_ignored() {
        let map = STANDARD.encode(r#"{"sources":["index.ts"],"mappings":";;AAAA"}"#);
        let code = format!(
            "\nprocess.env.PACKAGE;\nprocess.env.OWN;\n\
             //# sourceMappingURL=data:application/json;base64,{map}"
        );
        assert_eq!(find_required_variables(&code), ["OWN"]);
    }
}
