//! Prepares the command of a `pg_cron` job, which runs as one transaction and can also have
//! maintenance statements and settings.

use super::settings::SettingSyntax;
use crate::base::SqlResult;
use crate::base::quoting::quote_string;
use crate::syntax::tokens::{TokenCursor, split_script, tokenize};

/// The statements that have nothing to do, because storage is compacted in the background, and
/// plans use no stored statistics.
const NO_OP_VERBS: [&str; 6] = ["vacuum", "analyze", "analyse", "reindex", "cluster", "checkpoint"];
/// The schemas that do not change what a name means on the default search path.
const DEFAULT_SCHEMAS: [&str; 5] = ["public", "extensions", "pg_catalog", "pg_temp", "$user"];

/// Splits the command of a job into statements that [`crate::SqlStatement::parse`] reads.
pub fn split_job_command(command: &str) -> SqlResult<Vec<String>> {
    let sources = split_script(command)?;
    let mut statements = Vec::new();
    for (position, source) in sources.iter().enumerate() {
        let tokens = tokenize(source)?;
        let mut cursor = TokenCursor::new(&tokens);
        // The job is one transaction already, so an enclosing `BEGIN` and `COMMIT` are dropped.
        let is_first_begin = position == 0 && tokens.len() == 1 && cursor.is_at("begin");
        let is_last_commit = position + 1 == sources.len() && cursor.is_at("commit");
        if is_full_vacuum(cursor.clone()) {
            refuse!("VACUUM FULL in a job", "Omit FULL, or run it with aerodb sql.");
        } else if cursor.is_at("truncate") {
            // Wrap it in a `DO` block, so that it runs like a `TRUNCATE` in a function.
            let body = format!("begin execute {}; end", quote_string(source));
            statements.push(format!("do {}", quote_string(&body)));
        } else if SettingSyntax::is_next(&cursor) {
            statements.extend(convert_setting(cursor)?);
        } else if !is_first_begin && !is_last_commit && cursor.eat_any(&NO_OP_VERBS).is_none() {
            statements.push((*source).to_owned());
        }
    }
    if statements.is_empty() {
        statements.push("select 1".to_owned());
    }
    Ok(statements)
}

/// `VACUUM FULL` erases history, so it must not be skipped.
fn is_full_vacuum(mut cursor: TokenCursor<'_>) -> bool {
    if !cursor.eat("vacuum (") {
        return cursor.is_at("vacuum full");
    }
    cursor.take_until(&["full", ")"]);
    cursor.eat("full") && cursor.eat_any(&["false", "off", "0"]).is_none()
}

/// Converts a `SET` statement into a call of `set_config`, if it has an effect.
fn convert_setting(mut cursor: TokenCursor<'_>) -> SqlResult<Option<String>> {
    let setting = SettingSyntax::read(&mut cursor)?;
    if setting.name != "search_path" {
        return Ok(Some(format!("select {}", setting.write_call())));
    }
    if !setting
        .values
        .iter()
        .all(|schema| schema.is_empty() || DEFAULT_SCHEMAS.contains(&schema.as_str()))
    {
        refuse!("this search_path in a job", "Qualify the names, or call a function that sets it.");
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::split_job_command;
    use crate::syntax::commands::definitions::SqlStatement;

    #[test]
    fn maintenance_statements_are_converted_or_skipped() {
        let command = "begin; set search_path to public; set statement_timeout = 0; analyze t;
                       truncate \"it's\"; lock t; delete from t; commit";
        let statements = split_job_command(command).unwrap();
        // The timeout, `truncate`, `lock` and `delete` remain.
        assert_eq!(statements.len(), 4, "{statements:?}");
        for statement in statements {
            SqlStatement::parse(&statement).unwrap();
        }
        assert_eq!(split_job_command("vacuum (analyze) t").unwrap(), ["select 1"]);
        for command in ["vacuum full", "vacuum (analyze, full) t", "set search_path = private"] {
            assert_eq!(split_job_command(command).unwrap_err().code, "0A000", "{command}");
        }
    }
}
