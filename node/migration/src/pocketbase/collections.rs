//! The definitions of collections, as versions before and since 0.23 keep them.

use std::collections::BTreeSet;

use rusqlite::Row;
use serde_json::{Map, Value};

use super::database::ProjectDatabase;
use super::fields::{FieldKind, ProjectField};
use crate::SourceError;
use crate::storable::{collection_name, new_name};

/// A collection of the project.
#[derive(Clone, Debug, Default)]
pub(super) struct ProjectCollection {
    /// Its id, which relations and folders of files use.
    pub(super) id: String,
    /// The name in PocketBase, and of its table.
    pub(super) name: String,
    /// The name in AeroDB.
    pub(super) target: String,
    pub(super) kind: CollectionKind,
    /// The fields of its documents: without `id`, and without what only signs users in.
    pub(super) fields: Vec<ProjectField>,
    /// Statements that create indexes.
    pub(super) indexes: Vec<String>,
    pub(super) rules: CollectionRules,
    /// Of a view: its query. Of users: how they sign in.
    pub(super) options: Map<String, Value>,
}

/// Kinds of collections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum CollectionKind {
    #[default]
    Base,
    /// Its records can sign in.
    Auth,
    /// A query.
    View,
}

/// Who may do what: `None` is for admins only, and an empty rule for everybody.
#[derive(Clone, Debug, Default)]
pub(super) struct CollectionRules {
    pub(super) list: Option<String>,
    pub(super) view: Option<String>,
    pub(super) create: Option<String>,
    pub(super) update: Option<String>,
    pub(super) delete: Option<String>,
}

/// Fields that only sign a user in, or tell of it. `email` becomes a field where it is shown.
const ACCOUNT_FIELDS: [&str; 8] = [
    "email",
    "emailVisibility",
    "lastLoginAlertSentAt",
    "lastResetSentAt",
    "lastVerificationSentAt",
    "password",
    "tokenKey",
    "verified",
];

impl ProjectCollection {
    /// Whether it has documents of its own.
    pub(super) fn is_table(&self) -> bool {
        self.kind != CollectionKind::View
    }

    pub(super) fn field(&self, name: &str) -> Option<&ProjectField> {
        self.fields.iter().find(|field| field.name == name)
    }
}

/// All collections but those of the system, the oldest first.
pub(super) fn read_collections(
    database: &ProjectDatabase,
) -> Result<Vec<ProjectCollection>, SourceError> {
    let failed = |error: rusqlite::Error| database.failed(&error);
    let sql = "SELECT * FROM _collections ORDER BY created, rowid";
    let mut statement = database.connection.prepare(sql).map_err(failed)?;
    let mut rows = statement.query([]).map_err(failed)?;
    let (mut collections, mut taken) = (Vec::new(), BTreeSet::new());
    while let Some(row) = rows.next().map_err(failed)? {
        let name: String = row.get("name").map_err(failed)?;
        // `_superusers` and the like.
        if name.starts_with('_') {
            continue;
        }
        let target = new_name(collection_name(&name), &mut taken);
        collections.push(collection(row, name, target)?);
    }
    Ok(collections)
}

fn collection(
    row: &Row<'_>,
    name: String,
    target: String,
) -> Result<ProjectCollection, SourceError> {
    let text = |column: &str| row.get::<_, Option<String>>(column).ok().flatten();
    let json = |column: &str| -> Result<Value, SourceError> {
        let text = text(column).unwrap_or_default();
        if text.is_empty() {
            return Ok(Value::Null);
        }
        serde_json::from_str(&text).map_err(|error| {
            SourceError::new(format!(
                "`{column}` of collection `{name}` is not valid JSON: {error}"
            ))
            .at("data.db: _collections")
            .advise("open the project in PocketBase and save the collection again")
        })
    };
    let kind = match text("type").as_deref() {
        Some("auth") => CollectionKind::Auth,
        Some("view") => CollectionKind::View,
        _ => CollectionKind::Base,
    };
    let is_new = row.get_ref("fields").is_ok();
    let definitions = json(if is_new { "fields" } else { "schema" })?;
    let definitions = definitions.as_array().map(Vec::as_slice).unwrap_or_default();
    let mut fields: Vec<ProjectField> = definitions.iter().map(ProjectField::read).collect();
    if !is_new && kind != CollectionKind::View {
        // Columns that every table had.
        fields.extend(["created", "updated"].map(ProjectField::system_time));
        if kind == CollectionKind::Auth {
            fields.push(ProjectField::text("username"));
        }
    }
    fields.retain(|field| {
        let is_of_account = kind == CollectionKind::Auth
            && (ACCOUNT_FIELDS.contains(&field.name.as_str()) || field.kind == FieldKind::Password);
        !is_of_account && field.name != "id" && !field.name.is_empty()
    });
    let indexes = match json("indexes")? {
        Value::Array(indexes) => indexes,
        _ => Vec::new(),
    };
    let options = match json("options")? {
        Value::Object(options) => options,
        _ => Map::new(),
    };
    Ok(ProjectCollection {
        id: text("id").unwrap_or_default(),
        target,
        kind,
        fields,
        indexes: indexes.iter().filter_map(|index| index.as_str().map(str::to_owned)).collect(),
        rules: CollectionRules {
            list: text("listRule"),
            view: text("viewRule"),
            create: text("createRule"),
            update: text("updateRule"),
            delete: text("deleteRule"),
        },
        options,
        name,
    })
}
