//! Names the equivalent of a command or flag of the Supabase CLI that AeroDB lacks.

use clap::error::{ContextKind, ErrorKind};

use crate::shared::exit::UserError;

const CONNECT: &str =
    "set AERODB_URL and AERODB_SERVICE_KEY, or pass --url, as in `aerodb deploy --url URL`";
/// The words of the Supabase CLI, and what to do instead. The first match counts.
const EQUIVALENTS: &[(&str, &str)] = &[
    ("db push", "run `aerodb deploy`, or `aerodb migration up` for the migrations alone"),
    ("db pull", "run `aerodb db diff --live --file NAME` with the URL of the cluster"),
    ("db lint", "run `aerodb check`"),
    ("db query", "run `aerodb sql`"),
    ("db start", "run `aerodb start`"),
    ("config push", "run `aerodb deploy`"),
    ("migration repair", "run `aerodb migration mark VERSION`"),
    (
        "functions deploy",
        "run `aerodb deploy`, or `aerodb function deploy supabase/functions/NAME`",
    ),
    ("functions serve", "run `aerodb start`, which serves and reloads the functions"),
    ("functions new", "create supabase/functions/NAME/index.ts, or run `aerodb function new NAME`"),
    ("functions list", "run `aerodb function list`"),
    ("functions delete", "run `aerodb function delete NAME`"),
    ("functions download", "run `aerodb project pull`"),
    ("functions", "see `aerodb function --help`"),
    ("seed buckets", "run `aerodb start` or `aerodb deploy`, which create the buckets"),
    ("link", CONNECT),
    ("login", CONNECT),
    ("unlink", "unset AERODB_URL and AERODB_SERVICE_KEY"),
    ("reset --linked", "restore a snapshot instead; `aerodb db reset` is only for `aerodb start`"),
    ("--linked", CONNECT),
    ("--db-url", CONNECT),
    ("--project-ref", CONNECT),
];

/// A better error than `error`, if the word that it rejects is the Supabase CLI's.
pub(crate) fn find_equivalent(error: &clap::Error) -> Option<UserError> {
    let rejected = match error.kind() {
        ErrorKind::InvalidSubcommand => error.get(ContextKind::InvalidSubcommand)?.to_string(),
        ErrorKind::UnknownArgument => error.get(ContextKind::InvalidArg)?.to_string(),
        _ => return None,
    };
    let arguments: Vec<_> = std::env::args_os().filter_map(|it| it.into_string().ok()).collect();
    let line = format!("{} ", arguments.join(" ").replace('=', " "));
    let (words, remedy) = EQUIVALENTS.iter().find(|(words, _)| {
        words.split(' ').any(|word| word == rejected) && line.contains(&format!(" {words} "))
    })?;
    Some(UserError::usage(format!("`{words}` belongs to the Supabase CLI")).remedy(*remedy))
}
