//! What a project becomes.

use std::collections::BTreeMap;

use super::PocketBaseProject;
use super::collections::{CollectionKind, ProjectCollection};
use super::documents::documents;
use super::fields::{FieldKind, ProjectField};
use super::files::{bucket_of, file_fields};
use super::hooks::{close_guarded, read_hooks};
use super::indexes::indexes;
use super::references::references;
use super::rules::policies;
use super::schema::definition;
use super::users::{count_users, user_notes};
use crate::storable::ConversionLog;
use crate::{BucketPlan, CollectionPlan, NoteCause, NoteKind, PlanNote, ProjectPlan, SourceError};

/// Missing files that a note names at most.
const FILES_NAMED_MAX: usize = 10;

/// Reads the whole project once, so that whatever cannot be read is found before anything is
/// written.
pub(super) fn plan(project: &PocketBaseProject) -> Result<ProjectPlan, SourceError> {
    let mut notes = user_notes(&project.database, &project.collections, project.confirms_emails)?;
    let hooks = read_hooks(project.database.folder())?;
    let mut collections = Vec::new();
    for collection in &project.collections {
        match collection.kind {
            CollectionKind::View => notes.push(view_note(collection)),
            _ => {
                let mut plan = collection_plan(project, collection)?;
                close_guarded(&mut plan, &collection.id, &hooks);
                collections.push(plan);
            }
        }
    }
    notes.extend(rule_notes(project));
    let (buckets, missing) = buckets(project)?;
    notes.extend(missing);
    let text = "SQLite has no checksums, so modified values and a missing or truncated \
                `data.db-wal` cannot be detected";
    let advice = "copy `pb_data` only while PocketBase is stopped, or use one of its backups";
    notes.push(PlanNote::new(NoteKind::Unverified, "data.db", text).advise(advice));
    Ok(ProjectPlan {
        origin: format!("PocketBase, {}", project.database.folder().display()),
        collections: referred_first(collections),
        buckets,
        users: Some(count_users(&project.database, &project.collections)?),
        notes,
        ..ProjectPlan::default()
    })
}

fn collection_plan(
    project: &PocketBaseProject,
    collection: &ProjectCollection,
) -> Result<CollectionPlan, SourceError> {
    let (database, collections) = (&project.database, &project.collections);
    let (mut log, mut misfits, mut count) = (ConversionLog::default(), BTreeMap::new(), 0);
    for document in documents(database, collection)? {
        let (_, findings) = document?;
        count += 1;
        log.append(findings.log);
        for field in findings.misfits {
            *misfits.entry(field).or_default() += 1;
        }
    }
    let mut notes = log.into_notes();
    if collection.name != collection.target {
        let text = format!("renamed to `{}`", collection.target);
        notes.push(note(NoteKind::Differs, collection, "name", &text, ""));
    }
    for field in collection.fields.iter().filter(|field| field.kind == FieldKind::Password) {
        let text = "password fields are supported only for user accounts";
        notes.push(note(
            NoteKind::Missing,
            collection,
            &format!("field `{}`", field.name),
            text,
            "",
        ));
    }
    let is_renewed = |field: &&ProjectField| field.kind == FieldKind::AutoDate { on_update: true };
    if let Some(field) = collection.fields.iter().find(is_renewed) {
        let text = "the field is no longer updated automatically, and users can write to it; \
             `_updated_at` holds the time of the last update";
        let subject = format!("field `{}`", field.name);
        notes.push(note(NoteKind::Differs, collection, &subject, text, "use `_updated_at`"));
    }
    if collection.kind == CollectionKind::Auth {
        let text = "the documents become user profiles; `email` is an ordinary writable field, copied \
             only for users whose email is visible";
        notes.push(note(NoteKind::Differs, collection, "users", text, ""));
    }
    let definition = definition(collection, &misfits, &mut notes);
    let references = references(database, collections, collection, &mut notes)?;
    let indexes = indexes(collection, &mut notes);
    let policies = policies(collections, collection, &project.roles, &mut notes);
    Ok(CollectionPlan {
        name: collection.target.clone(),
        source: collection.name.clone(),
        definition,
        references,
        indexes,
        policies,
        documents: Some(count),
        notes,
    })
}

fn note(
    kind: NoteKind,
    collection: &ProjectCollection,
    subject: &str,
    text: &str,
    advice: &str,
) -> PlanNote {
    PlanNote {
        kind,
        cause: NoteCause::Other,
        subject: subject.into(),
        place: format!("data.db: {}", collection.name),
        text: text.to_owned(),
        advice: advice.to_owned(),
    }
}

fn view_note(collection: &ProjectCollection) -> PlanNote {
    let query = ["viewQuery", "query"].into_iter().find_map(|name| collection.options.get(name));
    let query = query.and_then(|query| query.as_str()).unwrap_or_default();
    let subject = format!("view `{}`", collection.name);
    let advice = "query with `group_by` and `aggregates`, or create a stored query for `/rest/v1`";
    note(
        NoteKind::Missing,
        collection,
        &subject,
        &format!("views are not migrated: {query}"),
        advice,
    )
}

/// What all rules have in common.
fn rule_notes(project: &PocketBaseProject) -> Vec<PlanNote> {
    let mut notes = Vec::new();
    let mut add = |subject: &str, text: String, advice: &str| {
        notes.push(PlanNote {
            kind: NoteKind::Differs,
            cause: NoteCause::Other,
            subject: subject.into(),
            place: "data.db: _collections".to_owned(),
            text,
            advice: advice.to_owned(),
        });
    };
    if let Some((field, roles)) = project.roles.summary() {
        let text = format!(
            "rules that check this field become policies that check the account's role: {roles}"
        );
        let advice =
            "change a user's role with `PUT /auth/v1/admin/users/{id}`, not in the profile";
        add(&field, text, advice);
    }
    let compares_user = |collection: &ProjectCollection| {
        collection.rules.list.as_ref().is_some_and(|rule| rule.contains("= @request.auth."))
    };
    if project.collections.iter().any(compares_user) {
        let text = "PocketBase shows records with an empty `owner` to unauthenticated users, but \
             policies do not";
        add("rules such as `owner = @request.auth.id`", text.to_owned(), "");
    }
    notes
}

/// The buckets that are used, and files that are missing.
fn buckets(
    project: &PocketBaseProject,
) -> Result<(Vec<BucketPlan>, Option<PlanNote>), SourceError> {
    let mut buckets: BTreeMap<&str, BucketPlan> = BTreeMap::new();
    for (_, is_protected) in project.collections.iter().flat_map(file_fields) {
        let name = bucket_of(is_protected);
        let definition = serde_json::json!({ "id": name, "public": !is_protected });
        let definition = definition.as_object().cloned().unwrap_or_default();
        let (files, bytes) = (Some(0), Some(0));
        buckets.entry(name).or_insert(BucketPlan { definition, files, bytes });
    }
    let (mut missing, mut names) = (0_u64, Vec::new());
    for file in project.files.files(&project.database, &project.collections)? {
        let file = file?;
        let Some(bytes) = file.bytes else {
            missing += 1;
            if names.len() < FILES_NAMED_MAX {
                names.push(file.key);
            }
            continue;
        };
        if let Some(bucket) = buckets.get_mut(file.bucket.as_str()) {
            bucket.files = bucket.files.map(|files| files + 1);
            bucket.bytes = bucket.bytes.map(|sum| sum + bytes);
        }
    }
    let missing = (missing > 0).then(|| PlanNote {
        kind: NoteKind::Missing,
        cause: NoteCause::Other,
        subject: "files".into(),
        place: project.files.path().display().to_string(),
        text: format!(
            "{missing} files referenced by records are missing, for example {}",
            names.join(", ")
        ),
        advice: "if the project stores its files in S3, copy the bucket into this directory"
            .to_owned(),
    });
    Ok((buckets.into_values().collect(), missing))
}

/// Collections behind those that they refer to, where no circle prevents it.
fn referred_first(mut waiting: Vec<CollectionPlan>) -> Vec<CollectionPlan> {
    let mut sorted: Vec<CollectionPlan> = Vec::with_capacity(waiting.len());
    while !waiting.is_empty() {
        let is_free = |one: &CollectionPlan| {
            let mut referred = one.references.iter().filter_map(|to| to["collection"].as_str());
            referred.all(|name| name == one.name || waiting.iter().all(|other| other.name != name))
        };
        let next = waiting.iter().position(is_free).unwrap_or(0);
        sorted.push(waiting.remove(next));
    }
    sorted
}
