//! Subscribes channels to database changes and serializes the events.

use std::collections::BTreeSet;
use std::sync::Arc;

use aerodb_engine::json::{self, Value};
use aerodb_engine::sql::list_key_columns;
use aerodb_engine::view::ChangeKind;
use bytes::Bytes;
use tokio::sync::Notify;

use super::config::ChangeBinding;
use super::frame::quoted;
use super::position::{PositionHolder, ResumePosition};
use aerodb_api_core::access::{
    FollowedChanges, PolicyNotifier, SettledCollections, follow, retain_readable,
};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::feed::{
    EventBatch, GroupEvent, GroupFollower, has_large_rows, omit_large_values,
};
use aerodb_api_core::postgrest_query::TableSchema;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::budget::SocketBacklog;
use aerodb_api_http::error::{Code, Problem};

/// A channel's subscription to database changes.
pub(super) struct ChangeSubscription {
    bindings: Vec<ChangeBinding>,
    /// `None` while suspended because a collection was dropped or the caller cannot read it.
    follower: Option<GroupFollower>,
    /// Set if policies can call `pg_notify`.
    notifier: Option<PolicyNotifier>,
    /// All changes up to this revision have been sent.
    since: u64,
    /// Where it continues within the next revision, if a part of that has been sent.
    resume_at: Option<u32>,
    /// Whether any document change can affect the caller's access.
    may_change: bool,
    /// Collections whose changes before the subscription are not sent.
    settled: SettledCollections,
    /// The collections that the caller was allowed to follow at `since`.
    collections: BTreeSet<u32>,
    /// The revision since which it has followed exactly these collections, if its positions need a
    /// signature. Signing an earlier one would open changes that the caller has never been sent.
    signs_from: Option<u64>,
    /// The position that it resumed from, and the revision at that time. Positions before that
    /// revision keep its expiry, so that rejoining cannot keep old changes readable.
    catch_up: Option<(ResumePosition, u64)>,
    /// A requested table that the publication lacks.
    pub(super) unpublished: Option<String>,
    /// Whether it began at the current revision because the caller cannot resume.
    pub(super) has_gap: bool,
}

/// An event for some of a channel's bindings.
pub(super) struct BindingChange {
    pub(super) revision: u64,
    /// The binding IDs, as a JSON array.
    pub(super) ids: String,
    /// The `data` field of the message.
    pub(super) data: Bytes,
}

/// The kinds of `binding`'s changes for which Supabase evaluates policies.
fn list_checked_kinds(binding: &ChangeBinding) -> Vec<ChangeKind> {
    let kinds = [ChangeKind::Insert, ChangeKind::Update];
    kinds.into_iter().filter(|kind| binding.wants(*kind)).collect()
}

impl ChangeSubscription {
    /// Subscribes to `bindings`, starting after `position` or, without it, now.
    pub(super) async fn begin(
        state: &ApiState,
        caller: &Caller,
        mut bindings: Vec<ChangeBinding>,
        position: Option<ResumePosition>,
        woken: &Arc<Notify>,
    ) -> Result<Self, Problem> {
        if bindings.iter().any(|binding| binding.sql_name.is_some()) {
            aerodb_api_core::sql::wait_for_definitions(state).await?;
        }
        bindings.iter_mut().try_for_each(|binding| binding.resolve_table(&state.catalog()))?;
        let mut changes = Self {
            bindings,
            follower: None,
            notifier: None,
            since: 0,
            resume_at: None,
            may_change: false,
            settled: SettledCollections::default(),
            collections: BTreeSet::new(),
            signs_from: None,
            catch_up: None,
            unpublished: None,
            has_gap: false,
        };
        if let Some(position) = position.filter(|it| it.is_signed()) {
            // This finds the collections, which then count as followed since a valid position.
            changes.skip(state, caller, woken).await?;
            let holder = PositionHolder { caller, collections: &changes.collections };
            if position.is_valid(state, &holder)? {
                changes.catch_up = Some((position, changes.since));
            } else {
                changes.collections.clear();
            }
            changes.signs_from = None;
            changes.settled = SettledCollections::default();
        }
        match changes.follow(state, caller, position.map(|it| it.revision), woken).await {
            Err(problem) if problem.code() == Code::Compacted => {
                changes.has_gap = true;
                changes.skip(state, caller, woken).await?;
            }
            followed => followed?,
        }
        Ok(changes)
    }

    /// Resubscribes after the caller or the catalog has changed.
    pub(super) async fn renew(
        &mut self,
        state: &ApiState,
        caller: &Caller,
        woken: &Arc<Notify>,
    ) -> Result<(), Problem> {
        self.advance();
        self.follow(state, caller, Some(self.since), woken).await
    }

    /// Skips pending changes and continues from the current revision.
    pub(super) async fn skip(
        &mut self,
        state: &ApiState,
        caller: &Caller,
        woken: &Arc<Notify>,
    ) -> Result<(), Problem> {
        self.follow(state, caller, None, woken).await
    }

    async fn follow(
        &mut self,
        state: &ApiState,
        caller: &Caller,
        since: Option<u64>,
        woken: &Arc<Notify>,
    ) -> Result<(), Problem> {
        let interests: Vec<_> =
            self.bindings.iter().map(|binding| binding.interest.clone()).collect();
        // Drop the old subscription last, so that groups common to both stay alive.
        let former = self.follower.take();
        let follower = follow(state, caller, &interests, since, &self.collections, woken).await;
        drop(former);
        if follower.as_ref().is_err_and(|problem| problem.code().status() < 500) {
            self.collections.clear();
            self.notifier = None;
        }
        let FollowedChanges {
            mut follower,
            may_change,
            settled,
            collections,
            has_closed_history,
            unpublished,
            policy_changes,
        } = follower?;
        let is_continued = since.is_some() && collections == self.collections;
        self.signs_from = match self.signs_from {
            _ if !has_closed_history => None,
            Some(revision) if is_continued => Some(revision),
            _ => Some(follower.since().max(settled.revision())),
        };
        (self.collections, self.unpublished) = (collections, unpublished);
        // A resumed subscription may still receive changes from before its renewal, so it keeps
        // `settled`.
        if since.is_none() {
            (self.settled, self.resume_at) = (settled, None);
        }
        follower.resume_at(self.resume_at);
        (self.since, self.may_change) = (follower.since(), may_change);
        self.follower = Some(follower);
        match (policy_changes, &self.notifier) {
            (None, _) => self.notifier = None,
            (Some(changes), Some(notifier)) if notifier.is_running() => notifier.renew(changes),
            (Some(changes), _) => {
                let kinds = self.bindings.iter().map(list_checked_kinds).collect();
                self.notifier = Some(PolicyNotifier::start(state, changes, kinds));
            }
        }
        Ok(())
    }

    /// Advances past revisions that have no events for this subscription.
    pub(super) fn advance(&mut self) {
        if let Some(follower) = &mut self.follower {
            self.since = follower.advance();
        }
    }

    /// All changes up to this revision have been sent.
    pub(super) fn since(&self) -> u64 {
        self.since
    }

    /// Signs the position at `revision`, if resuming needs that and every node accepts it. Without
    /// a signature, the client is asked to reload what it has missed.
    pub(super) fn sign(
        &self,
        state: &ApiState,
        caller: &Caller,
        revision: u64,
    ) -> Option<ResumePosition> {
        if revision < self.signs_from? || state.feature_level() < aerodb_proto::FEATURE_LEVEL_12 {
            return None;
        }
        let holder = PositionHolder { caller, collections: &self.collections };
        let resumed = self.catch_up.filter(|(_, end)| revision < *end);
        let signed_ms = resumed.and_then(|(position, _)| position.signed_ms());
        ResumePosition::sign(state, &holder, revision, signed_ms.unwrap_or_else(|| state.now_ms()))
            .ok()
    }

    /// Whether any document change can affect the caller's access.
    pub(super) fn may_change(&self) -> bool {
        self.may_change
    }

    /// Whether collections or policies have changed since the subscription started.
    pub(super) fn is_outdated(&self) -> bool {
        self.follower.as_ref().is_some_and(GroupFollower::is_outdated)
    }

    /// Whether the subscription is suspended until its collection exists or becomes readable.
    pub(super) fn is_waiting(&self) -> bool {
        self.follower.is_none()
    }

    /// The bindings as the client wrote them, each with its id.
    pub(super) fn bindings(&self) -> Vec<serde_json::Value> {
        let shown = self.bindings.iter().enumerate().map(|(place, binding)| {
            let mut shown = binding.given.clone();
            if let Some(members) = shown.as_object_mut() {
                members.insert("id".to_owned(), (place + 1).into());
            }
            shown
        });
        shown.collect()
    }

    /// The next changes, if any, and their batch, which counts against `backlog` until dropped.
    pub(super) async fn take(
        &mut self,
        state: &ApiState,
        caller: &Caller,
        backlog: &SocketBacklog,
    ) -> Result<Option<(Vec<BindingChange>, EventBatch)>, Problem> {
        let Some(follower) = &mut self.follower else { return Ok(None) };
        let mut taken = follower.take(backlog);
        if self.may_change
            && let Ok(Some(batch)) = &mut taken
        {
            let checked = Box::pin(retain_readable(state, caller, batch)).await;
            taken = checked.and(taken);
        }
        match taken {
            Ok(None) => Ok(None),
            Ok(Some(taken)) => {
                (self.since, self.resume_at) = (taken.revision, taken.resume_at);
                Ok(Some((self.render_events(&taken, state.now_ms()), taken)))
            }
            Err(problem) => {
                self.follower = None;
                Err(problem)
            }
        }
    }

    /// Serializes the subscribed events in `taken`. An event that is identical for several bindings
    /// is sent once.
    fn render_events(&self, taken: &EventBatch, now_ms: u64) -> Vec<BindingChange> {
        let mut shown: Vec<BindingChange> = Vec::with_capacity(taken.events.len());
        let mut last = None;
        for (place, event) in &taken.events {
            if self.settled.had(event.collection.id, event.change.revision) {
                continue;
            }
            let Some(binding) =
                self.bindings.get(*place).filter(|binding| binding.wants(event.kind))
            else {
                continue;
            };
            let like = (event.place(), event.collection.id, event.kind, &binding.interest.form);
            match shown.last_mut().filter(|_| last == Some(like)) {
                Some(change) => {
                    change.ids.pop();
                    change.ids.push_str(&format!(",{}]", place + 1));
                }
                None => {
                    let data = event.text(|event| render(event, binding, now_ms));
                    shown.push(BindingChange {
                        revision: event.change.revision,
                        ids: format!("[{}]", place + 1),
                        data,
                    });
                }
            }
            last = Some(like);
        }
        shown
    }
}

/// Serializes an event in the `postgres_changes` format. `revision` and `position` locate it in the
/// global order of changes.
fn render(event: &GroupEvent, binding: &ChangeBinding, now_ms: u64) -> Bytes {
    let columns = binding.columns.as_deref();
    let (schema, table) =
        binding.sql_name.as_ref().map_or(("public", &event.collection.name), |it| (&it.0, &it.1));
    let read =
        |body: &Option<Bytes>| body.as_ref().and_then(|body| json::parse(body, &json::STORED).ok());
    let (after, before) = (read(&event.change.after), read(&event.change.before));
    let kind = match event.kind {
        ChangeKind::Insert => "INSERT",
        ChangeKind::Update => "UPDATE",
        ChangeKind::Delete => "DELETE",
    };
    let written =
        after.as_ref().and_then(|document| document.get("_updated_at")).and_then(Value::as_str);
    // The time of a deletion is not stored.
    let now = || {
        jiff::Timestamp::from_millisecond(i64::try_from(now_ms).unwrap_or(i64::MAX))
            .unwrap_or_default()
    };
    let time = written.map_or_else(|| now().to_string(), str::to_owned);
    let head = format!(
        r#"{{"schema":{},"table":{},"commit_timestamp":{},"type":"{kind}","columns":[]"#,
        quoted(schema),
        quoted(table),
        quoted(&time),
    );
    let mut out = Vec::with_capacity(head.len() + 256);
    out.extend_from_slice(head.as_bytes());
    // If the caller can no longer see the document, reveal only its ID.
    let before =
        before.filter(|_| event.kind == event.change.kind || event.kind == ChangeKind::Update);
    let (record, old_record) = match event.kind {
        ChangeKind::Insert => (Some(after), None),
        ChangeKind::Update => (Some(after), Some(before)),
        ChangeKind::Delete => (None, Some(before)),
    };
    let key = event.collection.sql_table.as_deref().map(list_key_columns).unwrap_or_default();
    let identity = (event.change.id.as_str(), key.as_slice());
    let mut record = record.map(|document| project_row(document, identity, &event.types, columns));
    let mut old_record =
        old_record.map(|document| project_row(document, identity, &event.types, columns));
    if let (Some(rules), Some(Value::Object(members))) = (&event.rules, &mut old_record) {
        let is_delete = event.kind == ChangeKind::Delete;
        let identity = if is_delete { &rules.delete_columns } else { &rules.update_columns };
        members.retain(|(name, _)| identity.contains(name));
    }
    if event.collection.is_sql_table()
        && has_large_rows(&event.change)
        && let Some(omitted) = omit_large_values([record.as_mut(), old_record.as_mut()])
    {
        out.extend_from_slice(br#","omitted_columns":"#);
        omitted.write(&mut out);
    }
    if let Some(row) = record {
        out.extend_from_slice(br#","record":"#);
        row.write(&mut out);
    }
    if let Some(row) = old_record {
        out.extend_from_slice(br#","old_record":"#);
        row.write(&mut out);
    }
    let (revision, position) = event.place();
    out.extend_from_slice(
        format!(r#","errors":null,"revision":{revision},"position":{position}}}"#).as_bytes(),
    );
    out.into()
}

/// Projects a document to the selected columns, with null for missing ones. System fields are
/// included only if selected. The primary `key` is always included. The ID is the only column if
/// there is no document.
fn project_row(
    document: Option<Value>,
    (id, key): (&str, &[String]),
    types: &TableSchema,
    columns: Option<&[String]>,
) -> Value {
    let id = || ("id".to_owned(), Value::String(id.to_owned()));
    let Some(Value::Object(mut row)) = document else {
        return types.document_to_row(Value::Object(vec![id()]));
    };
    row.retain(|(name, _)| match columns {
        _ if name == "id" => types.row_name(name).is_some(),
        None => !name.starts_with('_'),
        Some(columns) => {
            name == types.stored_path("id")
                || key.iter().chain(columns).any(|column| name == types.stored_path(column))
        }
    });
    let mut add = |name: &str| {
        let name = types.stored_path(name);
        if !row.iter().any(|(known, _)| known == name) {
            row.push((name.to_owned(), Value::Null));
        }
    };
    match columns {
        None => types.columns().for_each(&mut add),
        Some(columns) => columns.iter().for_each(|name| add(name)),
    }
    types.document_to_row(Value::Object(row))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_rows_have_a_composite_key_instead_of_the_id() {
        use aerodb_proto::{Collection, SqlColumn, SqlTableSchema};
        let key = ["a", "b"].map(str::to_owned);
        let columns = key.clone().map(|name| SqlColumn { name, ..Default::default() }).to_vec();
        let table = SqlTableSchema { columns, primary_key: key.to_vec(), ..Default::default() };
        let types =
            TableSchema::of(&Collection { sql_table: Some(Box::new(table)), ..Default::default() });
        for selected in [None, Some(&key[..1])] {
            let document = json::parse(br#"{"id":"1:2","a":1,"b":2}"#, &json::STORED).ok();
            let row = project_row(document, ("1:2", &key[..]), &types, selected);
            assert_eq!(row.to_string(), r#"{"a":1,"b":2}"#);
        }
    }

    #[test]
    fn change_rows_have_the_selected_columns() {
        let document =
            json::parse(br#"{"id":"a","n":1.5,"t":"x","_revision":7}"#, &json::STORED).unwrap();
        let shown = |document: Option<&Value>, columns: Option<&[&str]>| {
            let columns = columns
                .map(|columns| columns.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>());
            let row = project_row(
                document.cloned(),
                ("a", &[][..]),
                &TableSchema::default(),
                columns.as_deref(),
            );
            String::from_utf8(row.to_bytes()).unwrap()
        };
        assert_eq!(shown(Some(&document), None), r#"{"id":"a","n":1.5,"t":"x"}"#);
        let named = shown(Some(&document), Some(&["t", "_revision", "missing"]));
        assert_eq!(named, r#"{"id":"a","t":"x","_revision":7,"missing":null}"#);
        assert_eq!(shown(None, None), r#"{"id":"a"}"#);
    }
}
