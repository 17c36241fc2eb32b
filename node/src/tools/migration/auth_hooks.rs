//! Reports the Auth hooks that the Supabase CLI's `config.toml` enables. AeroDB does not run them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use aerodb_migration::{NoteKind, PlanNote};

/// Where the file can be, relative to a directory of the source.
const CONFIG_PATHS: [&str; 2] = ["config.toml", "supabase/config.toml"];

fn list_enabled_hooks(path: &Path) -> Option<Vec<String>> {
    let config: toml::Table = std::fs::read_to_string(path).ok()?.parse().ok()?;
    let hooks = config.get("auth")?.get("hook")?.as_table()?.iter();
    let enabled = hooks.filter(|(_, hook)| {
        hook.get("enabled").is_some_and(|enabled| enabled.as_bool() != Some(false))
    });
    Some(enabled.map(|(name, _)| name.clone()).collect())
}

/// A note for each enabled hook of the project around `directories`, or of the one that has the
/// directory `functions`.
pub(super) fn describe_auth_hooks(
    directories: &[PathBuf],
    functions: Option<&Path>,
) -> Vec<PlanNote> {
    let mut paths: Vec<_> = functions.iter().map(|it| it.join("../config.toml")).collect();
    for directory in directories {
        paths.extend(CONFIG_PATHS.map(|path| directory.join(path)));
        paths.extend(directory.ends_with("migrations").then(|| directory.join("../config.toml")));
    }
    let names: BTreeSet<_> =
        paths.iter().filter_map(|path| list_enabled_hooks(path)).flatten().collect();
    let describe = |name: String| {
        let text = "config.toml enables it, but Auth hooks do not run, so it cannot change claims, \
                    send messages, or reject a sign-up or sign-in";
        PlanNote::new(NoteKind::Missing, format!("auth hook {name}"), text)
            .advise("put claims in `app_metadata`, and checks in triggers")
    };
    names.into_iter().map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_enabled_hooks_are_reported() {
        let project = tempfile::tempdir().unwrap();
        let migrations = project.path().join("supabase/migrations");
        std::fs::create_dir_all(&migrations).unwrap();
        let config = "[auth.hook.custom_access_token]\nenabled = true\n\
                      [auth.hook.send_sms]\nenabled = false\n";
        std::fs::write(project.path().join("supabase/config.toml"), config).unwrap();
        for directory in [project.path().to_owned(), migrations] {
            let notes = describe_auth_hooks(&[directory], None);
            let subjects: Vec<_> = notes.iter().map(|note| note.subject.as_str()).collect();
            assert_eq!(subjects, ["auth hook custom_access_token"]);
        }
    }
}
