//! The options in a join message.

use aerodb_engine::Catalog;
use aerodb_engine::sql::TableKind;
use aerodb_engine::view::ChangeKind;
use serde::de::Error;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use super::hub::ReplayRange;
use super::limits::BINDINGS_MAX;
use super::position::ResumePosition;
use aerodb_api_core::access::ChangeFilter;
use aerodb_api_core::postgrest_query::RowCondition;
use aerodb_api_http::error::{Code, Problem};

/// The payload of a join message. Clients may omit fields or send null.
#[derive(Debug, Default, Deserialize)]
pub(super) struct JoinPayload {
    #[serde(default, deserialize_with = "given")]
    config: JoinConfig,
    #[serde(default)]
    access_token: Option<String>,
    /// The name that older clients use for `access_token`.
    #[serde(default)]
    user_token: Option<String>,
    /// Enables progress reports and, optionally, resumes from a revision.
    #[serde(default)]
    pub(super) resume: Option<ResumeRequest>,
    /// Whether rows that stop matching a filter are reported as deleted.
    #[serde(default, deserialize_with = "given")]
    filter_exits: bool,
}

/// The point at which a client resumes.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
pub(super) struct ResumeRequest {
    /// The client has everything up to this revision. Without it, the channel starts now.
    #[serde(default)]
    pub(super) since: Option<ResumePosition>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct JoinConfig {
    #[serde(deserialize_with = "given")]
    broadcast: BroadcastConfig,
    #[serde(deserialize_with = "given")]
    presence: PresenceConfig,
    #[serde(deserialize_with = "given")]
    postgres_changes: Vec<Value>,
    #[serde(deserialize_with = "given")]
    private: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct BroadcastConfig {
    #[serde(deserialize_with = "given")]
    ack: bool,
    #[serde(rename = "self", deserialize_with = "given")]
    own: bool,
    replay: Option<ReplayConfig>,
    #[serde(deserialize_with = "given")]
    replication_ready: bool,
}

#[derive(Clone, Copy, Debug, Deserialize)]
struct ReplayConfig {
    /// Milliseconds since the epoch.
    #[serde(default)]
    since: u64,
    #[serde(default)]
    limit: Option<usize>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct PresenceConfig {
    #[serde(deserialize_with = "key")]
    key: String,
    /// Older clients omit this and expect presence.
    enabled: Option<bool>,
}

/// Deserializes null as the default value.
fn given<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

/// Deserializes a presence key. Apps with numeric IDs send it as a number.
fn key<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    match Value::deserialize(deserializer)? {
        Value::Null => Ok(String::new()),
        Value::String(text) => Ok(text),
        Value::Number(number) => Ok(number.to_string()),
        other => Err(D::Error::custom(format!(
            "invalid presence key {other}: expected a string or a number"
        ))),
    }
}

impl JoinPayload {
    pub(super) fn read(payload: Value) -> Result<Self, Problem> {
        serde_json::from_value(payload)
            .map_err(|error| invalid(format!("invalid join payload: {error}")))
    }

    /// The channel's access token, which overrides the connection's credential.
    pub(super) fn token(&self) -> Option<&str> {
        let tokens = [&self.access_token, &self.user_token].into_iter().flatten();
        tokens.map(String::as_str).find(|token| !token.is_empty())
    }

    pub(super) fn is_private(&self) -> bool {
        self.config.private
    }

    /// Whether broadcasts are acknowledged.
    pub(super) fn acknowledges(&self) -> bool {
        self.config.broadcast.ack
    }

    /// Whether the client receives its own messages.
    pub(super) fn receives_own_messages(&self) -> bool {
        self.config.broadcast.own
    }

    /// Whether the client expects a message when the channel is ready for database changes.
    pub(super) fn awaits_replication(&self) -> bool {
        self.config.broadcast.replication_ready
    }

    /// Whether the client wants presence.
    pub(super) fn shows_presence(&self) -> bool {
        self.config.presence.enabled.unwrap_or(true)
    }

    /// The presence key, if the client chose one.
    pub(super) fn presence_key(&self) -> Option<&str> {
        Some(self.config.presence.key.as_str()).filter(|key| !key.is_empty())
    }

    /// Messages to replay from a persistent topic.
    pub(super) fn replay(&self) -> Option<ReplayRange> {
        let since =
            self.resume.and_then(|resume| resume.since).map(|it| ReplayRange::After(it.revision));
        let latest = |latest: ReplayConfig| ReplayRange::Latest {
            since_ms: latest.since,
            // The hub applies its own limit.
            limit: latest.limit.unwrap_or(usize::MAX),
        };
        since.or_else(|| self.config.broadcast.replay.map(latest))
    }

    /// Parses the requested database change filters.
    pub(super) fn bindings(&self) -> Result<Vec<ChangeBinding>, Problem> {
        let given = &self.config.postgres_changes;
        if given.len() > BINDINGS_MAX {
            let detail = format!(
                "a channel can have at most {BINDINGS_MAX} `postgres_changes` filters, got {}",
                given.len()
            );
            return Err(invalid(detail));
        }
        given.iter().map(|given| ChangeBinding::read(given, self.filter_exits)).collect()
    }
}

fn invalid(detail: impl Into<String>) -> Problem {
    Problem::new(Code::BadRequest, detail)
}

/// A database change filter.
#[derive(Clone, Debug)]
pub(super) struct ChangeBinding {
    /// The filter as sent. The client compares the join reply with it.
    pub(super) given: Value,
    /// `None` means all event types.
    event: Option<ChangeKind>,
    pub(super) interest: ChangeFilter,
    /// The schema and name of a SQL table that the client did not name by its collection.
    pub(super) sql_name: Option<(String, String)>,
    /// The selected columns. `None` means all except system fields.
    pub(super) columns: Option<Vec<String>>,
}

impl ChangeBinding {
    fn read(given: &Value, tells_exits: bool) -> Result<Self, Problem> {
        if !given.is_object() {
            return Err(invalid(
                "postgres_changes: expected an array of objects with event, schema, table and \
                 filter",
            ));
        }
        let text = |name: &str| match &given[name] {
            Value::Null => Ok(None),
            Value::String(text) => Ok(Some(text.as_str()).filter(|text| !text.is_empty())),
            other => {
                Err(invalid(format!("postgres_changes: `{name}` must be a string, got {other}")))
            }
        };
        let event = match text("event")?.unwrap_or("*").to_ascii_uppercase().as_str() {
            "*" => None,
            "INSERT" => Some(ChangeKind::Insert),
            "UPDATE" => Some(ChangeKind::Update),
            "DELETE" => Some(ChangeKind::Delete),
            other => {
                return Err(invalid(format!(
                    "postgres_changes: invalid event {other:?}: expected INSERT, UPDATE, DELETE \
                     or *"
                )));
            }
        };
        let collection = text("table")?.filter(|table| *table != "*").map(str::to_owned);
        let schema = text("schema")?.filter(|schema| !["public", "*"].contains(schema));
        if let Some(schema) = schema
            && collection.is_none()
        {
            return Err(invalid(format!("postgres_changes: schema {schema:?} requires a `table`")));
        }
        let sql_name = schema.map(str::to_owned).zip(collection.clone());
        let condition =
            text("filter")?.map(RowCondition::list).transpose().map_err(|malformed| {
                Problem::new(
                    Code::InvalidFilter,
                    format!("filter: {:?}: {}", malformed.at, malformed.message),
                )
            })?;
        if condition.is_some() && collection.is_none() {
            return Err(invalid("postgres_changes: `filter` requires a `table`"));
        }
        let columns = match &given["select"] {
            Value::Null => None,
            Value::Array(names) => {
                let names = names
                    .iter()
                    .map(|name| name.as_str().map(str::to_owned))
                    .collect::<Option<Vec<_>>>();
                Some(names.ok_or_else(|| {
                    invalid("postgres_changes: `select` must be a list of column names")
                })?)
            }
            Value::String(names) if names.trim() == "*" => None,
            Value::String(names) => {
                Some(names.split(',').map(|name| name.trim().to_owned()).collect())
            }
            other => {
                return Err(invalid(format!(
                    "postgres_changes: `select` must be a list of column names, got {other}"
                )));
            }
        };
        let form = columns.as_ref().map(|columns| columns.join("\n")).unwrap_or_default();
        Ok(Self {
            given: given.clone(),
            event,
            sql_name,
            interest: ChangeFilter { collection, condition, tells_exits, form },
            columns,
        })
    }

    /// Replaces the SQL name of a table by its collection. Its schema must be exposed.
    pub(super) fn resolve_table(&mut self, catalog: &Catalog) -> Result<(), Problem> {
        let Some(name) = self.interest.collection.clone() else { return Ok(()) };
        let schema = self.sql_name.as_ref().map_or("public", |it| &it.0).to_owned();
        let is_exposed = schema == "public"
            || catalog.sql_definitions().is_some_and(|it| it.exposed_schemas.contains(&schema));
        let table = catalog
            .sql()
            .catalog()
            .table(&schema, &name)
            .and_then(|it| catalog.sql().mapped(it).ok());
        match table.filter(|it| is_exposed && it.kind == TableKind::Collection) {
            Some(table) if table.collection != name => {
                self.interest.collection = Some(table.collection.clone());
                // Subscribers with the same form share the serialized events, which name the table.
                self.interest.form.insert(0, '\0');
                self.sql_name = Some((schema, name));
            }
            None if schema != "public" => {
                return Err(invalid(format!(
                    "postgres_changes: no exposed schema {schema:?} has the table {name:?}"
                )));
            }
            _ => {}
        }
        Ok(())
    }

    /// Whether this binding subscribes to events of this kind.
    pub(super) fn wants(&self, kind: ChangeKind) -> bool {
        self.event.is_none_or(|event| event == kind)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn join_payloads_are_read_as_clients_write_them() {
        let join = JoinPayload::read(json!({
            "config": {
                "broadcast": {"ack": true, "self": false},
                "presence": {"key": "", "enabled": false},
                "postgres_changes": [
                    {"event": "*", "schema": "public", "table": "todos", "filter": "id=gt.0,done=is.false"},
                    {"event": "insert", "schema": "public", "select": ["id", "task"]},
                ],
                "private": false,
            },
            "access_token": "t",
            "resume": {},
            "filter_exits": true,
        }));
        let join = join.unwrap();
        assert_eq!(join.token(), Some("t"));
        assert!(
            join.acknowledges()
                && !join.receives_own_messages()
                && !join.shows_presence()
                && !join.is_private()
        );
        assert_eq!(
            (join.presence_key(), join.replay(), join.resume.unwrap().since),
            (None, None, None)
        );
        let bindings = join.bindings().unwrap();
        assert_eq!(bindings[0].interest.collection.as_deref(), Some("todos"));
        assert!(bindings[0].interest.tells_exits);
        assert!(bindings[0].wants(ChangeKind::Delete) && !bindings[1].wants(ChangeKind::Delete));
        assert_eq!(
            (bindings[1].columns.as_ref().unwrap().len(), &*bindings[1].interest.form),
            (2, "id\ntask")
        );

        let early =
            JoinPayload::read(json!({"config": {"broadcast": null, "presence": {"key": "k"}}}))
                .unwrap();
        assert!(
            early.shows_presence() && early.presence_key() == Some("k") && early.resume.is_none()
        );
        for (key, expected) in [(json!(7), Some("7")), (json!(null), None), (json!("7"), Some("7"))]
        {
            let join = JoinPayload::read(json!({"config": {"presence": {"key": key}}})).unwrap();
            assert_eq!(join.presence_key(), expected);
        }
        assert!(JoinPayload::read(json!({"config": {"presence": {"key": []}}})).is_err());
        assert!(JoinPayload::read(json!({})).unwrap().bindings().unwrap().is_empty());
    }

    #[test]
    fn join_refuses_unsupported_change_bindings() {
        for binding in [
            json!({"event": "TRUNCATE", "schema": "public", "table": "t"}),
            json!({"event": "*", "schema": "private"}),
            json!({"event": "*", "schema": "public", "filter": "id=eq.1"}),
            json!({"event": "*", "schema": "public", "table": "t", "filter": "id"}),
            json!({"event": "*", "schema": "public", "table": 7}),
            json!({"event": "*", "schema": "public", "table": "t", "select": [1]}),
        ] {
            let join =
                JoinPayload::read(json!({"config": {"postgres_changes": [binding]}})).unwrap();
            assert!(join.bindings().is_err(), "{join:?}");
        }
    }
}
