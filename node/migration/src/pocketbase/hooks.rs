//! JavaScript hooks in `pb_hooks`. They are not migrated, so an operation that a hook can reject or
//! alter stays closed.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use crate::{CollectionPlan, NoteCause, NoteKind, PlanNote, SourceError};

/// Words in the name of a hook, and the operations that it is called for.
const EVENTS: [(&str, &[&str]); 7] = [
    ("List", &["select"]),
    ("View", &["select"]),
    ("Enrich", &["select"]),
    ("Create", &["insert"]),
    ("Update", &["update"]),
    ("Delete", &["delete"]),
    ("Validate", &["insert", "update"]),
];
/// Code that rejects a request, hides a field or overrides one.
const GUARD_CODE: [&str; 5] = ["throw ", ".hide(", ".record.set(", ".model.set(", "Error("];

/// A hook that can restrict access to records.
#[derive(Debug, PartialEq)]
pub(super) struct GuardHook {
    name: String,
    place: String,
    operations: &'static [&'static str],
    /// Empty: all collections.
    collections: Vec<String>,
}

/// The guards in the `pb_hooks` directory next to `data_dir`.
pub(super) fn read_hooks(data_dir: &Path) -> Result<Vec<GuardHook>, SourceError> {
    let directory = data_dir.join("../pb_hooks");
    let unreadable = |error| SourceError::new(error).at(directory.display());
    let entries = match fs::read_dir(&directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(unreadable)?,
    };
    let mut hooks = Vec::new();
    for entry in entries {
        let entry = entry.map_err(unreadable)?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.ends_with(".pb.js") {
            let code = fs::read(entry.path()).map_err(unreadable)?;
            hooks.extend(find_guards(&String::from_utf8_lossy(&code), &name));
        }
    }
    hooks.sort_by(|one, other| one.place.cmp(&other.place));
    Ok(hooks)
}

/// Finds calls such as `onRecordUpdateRequest((e) => { … }, "posts")` that start a line.
fn find_guards(code: &str, file: &str) -> Vec<GuardHook> {
    let mut calls: Vec<(usize, String)> = Vec::new();
    for (number, line) in (1..).zip(code.lines().map(str::trim)) {
        let is_hook = line.strip_prefix("on").is_some_and(|it| it.starts_with(char::is_uppercase));
        if is_hook || line.starts_with("routerAdd(") || line.starts_with("cronAdd(") {
            calls.push((number, line.to_owned()));
        } else if let Some((_, call)) = calls.last_mut().filter(|_| !line.starts_with("//")) {
            call.push_str(line);
        }
    }
    let guard = |(line, call): (usize, String)| {
        let name = call.split('(').next()?;
        let is_of_records = name.starts_with("onRecord") || name.starts_with("onModel");
        // Hooks that run after the commit cannot undo it.
        if !is_of_records
            || name.contains("After")
            || !GUARD_CODE.iter().any(|it| call.contains(it))
        {
            return None;
        }
        let (_, operations) = EVENTS.into_iter().find(|(word, _)| name.contains(word))?;
        // The arguments after the handler. Anything but plain strings may name any collection.
        let tags = call.rsplit_once('}').and_then(|(_, rest)| rest.trim_start().strip_prefix(','));
        let tags = tags.and_then(|tags| tags.split(')').next()).unwrap_or_default().split(',');
        let collections = tags
            .map(str::trim)
            .filter(|tag| !tag.is_empty())
            .map(|tag| Some(tag.strip_prefix(['"', '\''])?.strip_suffix(['"', '\''])?.to_owned()));
        Some(GuardHook {
            name: name.to_owned(),
            place: format!("pb_hooks/{file}:{line}"),
            operations,
            collections: collections.collect::<Option<_>>().unwrap_or_default(),
        })
    };
    calls.into_iter().filter_map(guard).collect()
}

/// Removes the policies that hooks narrow. Hooks name a collection by its name or by its `id`.
pub(super) fn close_guarded(plan: &mut CollectionPlan, id: &str, hooks: &[GuardHook]) {
    for hook in hooks {
        let is_named = |name: &String| *name == plan.source || name == id;
        if !hook.collections.is_empty() && !hook.collections.iter().any(is_named) {
            continue;
        }
        plan.policies.retain(|policy| !hook.operations.iter().any(|it| policy["operation"] == *it));
        plan.notes.push(PlanNote {
            kind: NoteKind::Missing,
            cause: NoteCause::Other,
            subject: format!("hook {}", hook.name).into(),
            place: hook.place.clone(),
            text: format!(
                "the hook can reject or alter requests and is not migrated, so no policy allows \
                 {}",
                hook.operations.join(" or ")
            ),
            advice: "write a policy that enforces the same rule, or use a function".to_owned(),
        });
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn hooks_that_reject_requests_close_their_operations() {
        let project = tempfile::tempdir().unwrap();
        let [data, hooks] = ["pb_data", "pb_hooks"].map(|name| project.path().join(name));
        fs::create_dir(&data).unwrap();
        assert_eq!(read_hooks(&data).unwrap(), []);
        let code = r#"
            onRecordUpdateRequest((e) => {
                if (e.record.get("role") != "hand") { throw new ForbiddenError() }
                e.next()
            }, "staff", 'posts')
            onRecordCreateRequest((e) => { console.log(e.record.id); e.next() })
            onRecordAfterCreateSuccess((e) => { throw new Error("too late") })
            onRecordBeforeDeleteRequest((e) => { throw new BadRequestError() })
        "#;
        fs::create_dir(&hooks).unwrap();
        fs::write(hooks.join("main.pb.js"), code).unwrap();
        let hooks = read_hooks(&data).unwrap();
        for (source, open) in [("posts", &["insert"][..]), ("tags", &["insert", "update"])] {
            let policies = ["insert", "update", "delete"].map(|one| json!({ "operation": one }));
            let (source, policies) = (source.to_owned(), policies.to_vec());
            let mut plan = CollectionPlan { source, policies, ..CollectionPlan::default() };
            close_guarded(&mut plan, "pbc_1", &hooks);
            let left: Vec<_> = plan.policies.iter().map(|it| it["operation"].clone()).collect();
            assert_eq!(
                (left.as_slice(), plan.notes.len()),
                (&json!(open).as_array().unwrap()[..], 3 - open.len())
            );
        }
    }
}
