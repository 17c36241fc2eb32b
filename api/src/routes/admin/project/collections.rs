//! Collections and their indexes as files of a project.

use aerodb_engine::prepare;
use aerodb_proto::{self as proto, ClientHistory};
use serde_json::{Value, json};

use super::super::definition::new_collection;
use super::super::description::AuditSetting;
use super::super::indexes::{TextIndexSpec, VectorIndexSpec};
use super::super::references::OnDelete;
use super::super::settings::ValidationMode;
use aerodb_api_core::catalog_change::collections::CollectionDefinition;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// The member `format` of a pulled file. It tells the file from those of releases up to 0.4.0,
/// which leave open what they omit.
pub(super) const FORMAT: u64 = 2;

/// Whether such a release has pulled `file`. It always wrote these members.
pub(super) fn is_older_pull(file: &Value) -> bool {
    ["history", "full_scans", "references", "indexes"]
        .iter()
        .all(|member| file.get(member).is_some())
        && file.get("format").is_none()
}

/// The value of `client_history` if `file` omits it. `current` is that of the existing collection.
pub(super) fn imply_client_history(file: &Value, current: Option<ClientHistory>) -> ClientHistory {
    if is_older_pull(file) {
        current.unwrap_or(ClientHistory::Inherited)
    } else if current == Some(ClientHistory::Inherited) && file.get("format").is_none() {
        ClientHistory::Inherited
    } else {
        ClientHistory::Off
    }
}

/// Reads a file: the body of `POST /admin/collections` without the name, and `indexes`, each as
/// in the body that creates it.
pub(super) fn read(
    name: &str,
    mut file: Value,
    state: &ApiState,
) -> Result<CollectionDefinition, Problem> {
    let Some(members) = file.as_object_mut() else {
        return Err(Problem::parameter("", "the collection definition must be a JSON object"));
    };
    let indexes = members.remove("indexes").unwrap_or_else(|| json!([]));
    if members.remove("format").is_some_and(|format| format != FORMAT) {
        return Err(Problem::parameter("/format", format!("expected {FORMAT}")));
    }
    if members.insert("name".to_owned(), name.into()).is_some_and(|given| given != name) {
        return Err(Problem::parameter("/name", "the collection name must match the file name"));
    }
    let mut settings = new_collection(file.to_string().as_bytes(), state)?.definition(state)?;
    if settings.history_retention_seconds == 0 {
        settings.history_retention_seconds = state.limits().history_seconds_default;
    }
    let Some(indexes) = indexes.as_array() else {
        return Err(Problem::parameter("/indexes", "expected an array of indexes"));
    };
    let index = |(at, index): (usize, &Value)| {
        prepare::index(index.to_string().as_bytes(), state.limits())
            .map_err(|error| Problem::from(error).under_path(&format!("/indexes/{at}")))
    };
    let indexes: Vec<proto::Index> =
        indexes.iter().enumerate().map(index).collect::<Result<_, _>>()?;
    for (at, index) in indexes.iter().enumerate() {
        if indexes[..at].iter().any(|other| other.name == index.name) {
            let message = format!("duplicate index name {:?}", index.name);
            return Err(Problem::parameter(&format!("/indexes/{at}/name"), message));
        }
    }
    Ok(CollectionDefinition { settings, indexes, failed_indexes: Vec::new() })
}

/// The file as a pull writes it.
pub(super) fn file(definition: &CollectionDefinition) -> Result<Value, Problem> {
    let settings = &definition.settings;
    let bound = |max: u64| Some(max).filter(|max| *max != 0);
    let references = definition.sort_references();
    let reference = |reference: &&proto::NewReference| {
        let on_delete = OnDelete::from(reference.on_delete());
        let (field, collection) = (&reference.field, &reference.collection);
        json!({ "field": field, "collection": collection, "on_delete": on_delete })
    };
    let mut indexes: Vec<_> = definition.indexes.iter().collect();
    indexes.sort_by(|a, b| a.name.cmp(&b.name));
    let indexes: Vec<Value> = indexes.into_iter().map(index_file).collect::<Result<_, _>>()?;
    let mut file = json!({
        "history": {
            "retention_seconds": settings.history_retention_seconds,
            "revisions_max": bound(settings.history_revisions_max),
            "bytes_max": bound(settings.history_bytes_max),
        },
        "ids": if settings.integer_ids { "integer" } else { "text" },
        "full_scans": !settings.full_scans_forbidden,
        "audit": AuditSetting::from(settings.audit()),
        "references": references.iter().map(reference).collect::<Vec<_>>(),
        "indexes": indexes,
    });
    if !settings.id_name.is_empty() {
        file["id_name"] = settings.id_name.as_str().into();
    }
    if settings.client_history() != ClientHistory::Inherited {
        file["format"] = FORMAT.into();
        file["client_history"] = (settings.client_history() == ClientHistory::On).into();
    }
    if settings.quota_bytes != 0 {
        file["quota_bytes"] = settings.quota_bytes.into();
    }
    if let Some(schema) = &settings.schema {
        file["schema"] = parsed(&schema.json)?;
        file["validation"] = json!(ValidationMode::from(schema.validation()));
    }
    if !settings.defaults.is_empty() {
        file["defaults"] = parsed(&settings.defaults)?;
    }
    Ok(file)
}

fn index_file(index: &proto::Index) -> Result<Value, Problem> {
    let field = |field: &proto::IndexField| {
        let order = if field.descending { "desc" } else { "asc" };
        json!({ "path": field.path, "order": order })
    };
    let mut file = json!({ "name": index.name });
    if let Some(text) = &index.text {
        file["text"] = json!(TextIndexSpec::from(text.clone()));
    } else if let Some(place) = &index.place {
        file["place"] = place.path.as_str().into();
    } else if let Some(vector) = &index.vector {
        file["vector"] = json!(VectorIndexSpec::from(vector.clone()));
    } else {
        file["fields"] = index.fields.iter().map(field).collect();
        file["unique"] = index.unique.into();
    }
    if !index.filter.is_empty() {
        file["filter"] = parsed(&index.filter)?;
    }
    if let Some(seconds) = index.ttl_seconds {
        file["ttl_seconds"] = seconds.into();
    }
    Ok(file)
}

fn parsed(json: &[u8]) -> Result<Value, Problem> {
    serde_json::from_slice(json).map_err(Problem::internal)
}

#[cfg(test)]
mod tests {
    use proto::IndexState;
    use proto::catalog_change::Change;

    use super::*;

    fn index(name: &str, path: &str) -> proto::Index {
        let field = proto::IndexField { path: path.to_owned(), descending: false };
        proto::Index { name: name.to_owned(), fields: vec![field], ..Default::default() }
    }

    fn definition(
        schema: Option<&'static str>,
        indexes: Vec<proto::Index>,
    ) -> CollectionDefinition {
        let schema = schema.map(|json| proto::Schema { json: json.into(), ..Default::default() });
        let settings =
            proto::CreateCollection { name: "notes".to_owned(), schema, ..Default::default() };
        CollectionDefinition { settings, indexes, failed_indexes: Vec::new() }
    }

    #[test]
    fn only_what_differs_is_changed() {
        let former = definition(Some(r#"{"type":"object","title":"a"}"#), vec![index("a", "a")]);
        // The order of members is no difference.
        let same = definition(Some(r#"{"title":"a","type":"object"}"#), vec![index("a", "a")]);
        assert!(same.changes_from(&former).unwrap().is_empty());
        let changed = definition(None, vec![index("a", "b"), index("c", "c")]);
        let changes = changed.changes_from(&former).unwrap();
        let [Change::ChangeSettings(settings), Change::DropIndex(drop), rest @ ..] = &changes[..]
        else {
            panic!("{changes:?}");
        };
        assert!(settings.drop_schema && settings.references.is_none());
        assert_eq!((drop.name.as_str(), rest.len()), ("a", 2));
    }

    /// A schema that is being checked is what the file shows; the one in force may only warn.
    #[test]
    fn new_schema_is_as_strict_as_its_file_says() {
        let former = definition(Some(r#"{"title":"a"}"#), Vec::new());
        let changes =
            definition(Some(r#"{"title":"b"}"#), Vec::new()).changes_from(&former).unwrap();
        let [Change::ChangeSettings(settings)] = &changes[..] else { panic!("{changes:?}") };
        assert_eq!(settings.validation, Some(proto::Validation::Strict.into()));
    }

    #[test]
    fn failed_indexes_are_made_again() {
        let mut failed = index("a", "a");
        failed.set_state(IndexState::Failed);
        let found = proto::Collection { indexes: vec![failed], ..Default::default() };
        let former = CollectionDefinition::of(&found);
        assert_eq!(file(&former).unwrap()["indexes"], json!([]));
        assert!(definition(None, Vec::new()).changes_from(&former).unwrap().is_empty());
        let changes = definition(None, vec![index("a", "a")]).changes_from(&former).unwrap();
        assert!(matches!(&changes[..], [Change::DropIndex(_), Change::CreateIndex(_)]));
    }

    #[test]
    fn geo_and_place_indexes_do_not_differ() {
        let with_index = |body: &str| {
            let limits = aerodb_engine::Limits::default();
            definition(None, vec![prepare::index(body.as_bytes(), &limits).unwrap()])
        };
        let former = with_index(r#"{"name":"p","place":"at"}"#);
        let wanted = with_index(r#"{"name":"p","geo":"at"}"#);
        assert!(wanted.changes_from(&former).unwrap().is_empty());
        assert_eq!(file(&wanted).unwrap(), file(&former).unwrap());
    }

    #[test]
    fn indexes_for_searches_keep_all_their_settings() {
        for body in [
            json!({
                "name": "t", "filter": { "open": true },
                "text": {
                    "fields": [{ "path": "title", "weight": 3 }, { "path": "body", "weight": 1 }],
                    "language": "german", "stop_words": ["der", "die"],
                },
            }),
            json!({ "name": "p", "place": "home.at" }),
            json!({
                "name": "v", "vector": { "path": "v", "dimensions": 8, "distance": "euclidean" },
            }),
        ] {
            let limits = aerodb_engine::Limits::default();
            let mut index = prepare::index(body.to_string().as_bytes(), &limits).unwrap();
            if let Some(vector) = &mut index.vector {
                // What the cluster has learned of the documents is no setting.
                (vector.centers, vector.trained_documents) = (vec![7_u8; 16].into(), 9);
            }
            assert_eq!(index_file(&index).unwrap(), body);
        }
    }
}
