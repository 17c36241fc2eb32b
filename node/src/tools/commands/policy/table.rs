//! Policy tests: a table of what each caller may do, compared with what policies allow. It is
//! checked here, without a cluster, by the code that nodes use. Only SQL predicates need a cluster.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_engine::credential::{AccessOperation, Principal};
use aerodb_engine::decide::{preview_insert, preview_update};
use aerodb_engine::json::{self, Value};
use aerodb_engine::policy::{CollectionPolicies, PolicyTrial, TrialDocuments, assumed_caller};
use aerodb_engine::{Limits, prepare};
use serde::{Deserialize, Serialize};
use serde_json::json;

/// The content of a file.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PolicyTests {
    /// Description of the table.
    #[serde(default, rename = "description")]
    _description: String,
    /// Timestamp to use for `$now` [default: now].
    #[serde(default)]
    now: Option<String>,
    /// Callers by name: `"anon"`, or claims of an access token.
    callers: BTreeMap<String, serde_json::Value>,
    collections: BTreeMap<String, TestedCollection>,
    tests: Vec<PolicyTestRow>,
    /// The collections whose policies were read from the cluster.
    #[serde(skip)]
    from_cluster: BTreeSet<String>,
}

/// A collection.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct TestedCollection {
    /// Without them those of the cluster count.
    policies: Option<Vec<serde_json::Value>>,
    /// Values that inserts add. Without them and without `policies`, those of the cluster apply.
    defaults: Option<serde_json::Value>,
    /// Its documents, also for policies that look there.
    #[serde(default)]
    documents: Vec<serde_json::Value>,
}

/// A document, and the callers that may do each operation to it. All other callers may not; an
/// operation that is not named is not tested.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct PolicyTestRow {
    collection: String,
    /// One of the collection's documents,
    id: Option<String>,
    /// or another one.
    document: Option<serde_json::Value>,
    /// For an update: a merge patch or update operators.
    change: Option<serde_json::Value>,
    select: Option<BTreeSet<String>>,
    insert: Option<BTreeSet<String>>,
    update: Option<BTreeSet<String>>,
    delete: Option<BTreeSet<String>>,
}

/// An answer that is not the expected one.
#[derive(Debug, Serialize)]
pub(super) struct PolicyMismatch {
    pub(super) caller: String,
    pub(super) operation: &'static str,
    /// The document, and what is to be changed of it.
    pub(super) document: String,
    /// Whether it should be allowed; it is the other way round.
    pub(super) expected: bool,
    pub(super) reason: String,
}

/// The results of a file.
#[derive(Debug)]
pub(super) struct PolicyTestResults {
    /// The number of checks, including the deferred ones.
    pub(super) count: usize,
    pub(super) differences: Vec<PolicyMismatch>,
    /// The checks that reach a SQL predicate: a request for the cluster's policy tester, and what
    /// to report if its result is not the expected one.
    pub(super) deferred: Vec<(serde_json::Value, PolicyMismatch)>,
}

fn value(json: &serde_json::Value) -> Result<Value, String> {
    json::parse(json.to_string().as_bytes(), &json::STORED).map_err(|error| error.to_string())
}

impl PolicyTests {
    /// Reads a file.
    pub(super) fn read(bytes: &[u8]) -> Result<Self, String> {
        serde_json::from_slice(bytes).map_err(|error| error.to_string())
    }

    /// The collections whose policies the cluster has to say.
    pub(super) fn without_policies(&self) -> Vec<String> {
        let missing = self.collections.iter().filter(|(_, content)| content.policies.is_none());
        missing.map(|(name, _)| name.clone()).collect()
    }

    pub(super) fn set_policies(&mut self, collection: &str, policies: Vec<serde_json::Value>) {
        if let Some(content) = self.collections.get_mut(collection) {
            content.policies = Some(policies);
            self.from_cluster.insert(collection.to_owned());
        }
    }

    /// Sets the defaults of a collection, unless the file has its own.
    pub(super) fn set_defaults(&mut self, collection: &str, defaults: serde_json::Value) {
        if let Some(content) = self.collections.get_mut(collection) {
            content.defaults.get_or_insert(defaults);
        }
    }

    /// Runs the checks that need no cluster.
    pub(super) fn run(&self) -> Result<PolicyTestResults, String> {
        let (now_ms, limits) = (self.now_ms()?, Limits::default());
        let callers = self.callers.iter().map(|(name, claims)| {
            let who = assumed_caller(&value(claims)?)
                .map_err(|error| format!("callers: {name}: {error}"))?;
            Ok((&**name, who))
        });
        let callers: Vec<(&str, Principal)> = callers.collect::<Result<_, String>>()?;
        let (policies, documents) = (self.policies()?, self.documents()?);
        let (mut count, mut differences) = (0, Vec::new());
        let mut deferred = Vec::new();
        for (at, row) in self.tests.iter().enumerate() {
            let place = |error: String| format!("tests/{at}: {error}");
            let policies = policies
                .get(&row.collection)
                .ok_or_else(|| place(no_collection(&row.collection)))?;
            let before = row.before(&documents).map_err(place)?;
            let mut after = before.clone();
            if let Some(change) = &row.change {
                after = preview_update(after, &value(change)?, &limits).map_err(place)?;
            }
            let defaults =
                self.collections.get(&row.collection).and_then(|it| it.defaults.as_ref());
            let defaults = defaults.map(value).transpose()?.unwrap_or(Value::Null);
            for (operation, expected) in row.expected() {
                if let Some(unknown) =
                    expected.iter().find(|name| !self.callers.contains_key(*name))
                {
                    return Err(place(format!("{unknown:?} is not defined in `callers`")));
                }
                for (name, who) in &callers {
                    let after = if operation == AccessOperation::Insert {
                        preview_insert(after.clone(), &defaults, who, now_ms, &limits)
                    } else {
                        after.clone()
                    };
                    let trial =
                        PolicyTrial { who, operation, before: &before, after: &after, now_ms };
                    let expected = expected.contains(*name);
                    let describe = |reason: String| PolicyMismatch {
                        caller: (*name).to_owned(),
                        operation: operation.name(),
                        document: row.name(),
                        expected,
                        reason,
                    };
                    count += 1;
                    match policies.verdict(&trial, &documents) {
                        Ok(verdict) if verdict.is_allowed() == expected => {}
                        Ok(verdict) => differences.push(describe(verdict.to_string())),
                        Err(reason) if policies.run_sql() && self.can_defer(&row.collection) => {
                            let request = self.build_request(row, name, &trial)?;
                            deferred.push((request, describe(reason)));
                        }
                        Err(error) => return Err(error),
                    }
                }
            }
        }
        Ok(PolicyTestResults { count, differences, deferred })
    }

    /// Whether the cluster can test `collection`. It has its own policies, and its own clock.
    fn can_defer(&self, collection: &str) -> bool {
        let reads_time = |it: &TestedCollection| json!(it.policies).to_string().contains("$now");
        self.from_cluster.contains(collection)
            && !(self.now.is_some() && self.collections.get(collection).is_some_and(reads_time))
    }

    /// The body for `POST /admin/policies/test` that corresponds to `trial`.
    fn build_request(
        &self,
        row: &PolicyTestRow,
        caller: &str,
        trial: &PolicyTrial<'_>,
    ) -> Result<serde_json::Value, String> {
        let is_insert = trial.operation == AccessOperation::Insert;
        let document = if is_insert { trial.after } else { trial.before };
        let document: serde_json::Value =
            serde_json::from_slice(&document.to_bytes()).map_err(|error| error.to_string())?;
        let change = row.change.as_ref().filter(|_| !is_insert);
        let mut claims = json!(self.callers.get(caller));
        if let Some(members) = claims.as_object_mut() {
            // Without a session, a placeholder such as "ann" would be a third party's malformed ID.
            members.entry("session_id").or_insert_with(|| json!("test"));
        }
        let others: BTreeMap<_, _> =
            self.collections.iter().map(|(name, content)| (name, &content.documents)).collect();
        Ok(json!({
            "collection": row.collection,
            "caller": claims,
            "operation": trial.operation.name(),
            "document": document,
            "change": change,
            "others": others,
        }))
    }

    fn now_ms(&self) -> Result<u64, String> {
        let time = match &self.now {
            Some(text) => {
                text.parse::<jiff::Timestamp>().map_err(|error| format!("now: {error}"))?
            }
            None => jiff::Timestamp::now(),
        };
        Ok(u64::try_from(time.as_millisecond()).unwrap_or(0))
    }

    fn policies(&self) -> Result<BTreeMap<String, CollectionPolicies>, String> {
        let of = |(name, content): (&String, &TestedCollection)| {
            let read = |policy: &serde_json::Value| {
                let read = prepare::policy(policy.to_string().as_bytes(), &Limits::default());
                read.map_err(|error| {
                    format!("invalid policy for {name:?}: {}: {}", error.path, error.message)
                })
            };
            let policies: Vec<_> =
                content.policies.iter().flatten().map(read).collect::<Result<_, _>>()?;
            Ok((
                name.clone(),
                CollectionPolicies::of(&policies).map_err(|error| error.to_string())?,
            ))
        };
        self.collections.iter().map(of).collect()
    }

    fn documents(&self) -> Result<TrialDocuments, String> {
        let of = |(name, content): (&String, &TestedCollection)| {
            Ok((name.clone(), content.documents.iter().map(value).collect::<Result<_, String>>()?))
        };
        self.collections.iter().map(of).collect()
    }
}

fn no_collection(name: &str) -> String {
    format!("{name:?} is not defined in `collections`")
}

impl PolicyTestRow {
    /// The document as it is before the operation.
    fn before(&self, documents: &TrialDocuments) -> Result<Value, String> {
        match (&self.id, &self.document) {
            (Some(id), None) => {
                let of = documents
                    .get(&self.collection)
                    .ok_or_else(|| no_collection(&self.collection))?;
                let found = of.iter().find(|document| {
                    document.get("id").and_then(Value::as_str) == Some(id.as_str())
                });
                found
                    .cloned()
                    .ok_or_else(|| format!("{:?} has no document {id:?}", self.collection))
            }
            (None, Some(document)) => value(document),
            _ => Err("specify either `id` or `document`".to_owned()),
        }
    }

    fn expected(&self) -> impl Iterator<Item = (AccessOperation, &BTreeSet<String>)> {
        let all = [
            (AccessOperation::Select, &self.select),
            (AccessOperation::Insert, &self.insert),
            (AccessOperation::Update, &self.update),
            (AccessOperation::Delete, &self.delete),
        ];
        all.into_iter().filter_map(|(operation, expected)| Some((operation, expected.as_ref()?)))
    }

    fn name(&self) -> String {
        let document = match (&self.id, &self.document) {
            (Some(id), _) => format!("{}/{id}", self.collection),
            (None, Some(document)) => format!("{} {document}", self.collection),
            (None, None) => self.collection.clone(),
        };
        match &self.change {
            Some(change) => format!("{document} with {change}"),
            None => document,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn policy_tests_name_each_mismatch_with_its_reason() {
        let table = json!({
            "callers": { "ann": { "sub": "ann" }, "bob": { "sub": "bob" }, "stranger": "anon" },
            "collections": { "notes": {
                "policies": [{ "name": "own", "operation": "all", "using": { "owner": "$auth.uid" } }],
                "documents": [{ "id": "a", "owner": "ann" }],
            } },
            "tests": [
                { "collection": "notes", "id": "a", "select": ["ann", "bob"], "delete": ["ann"] },
                { "collection": "notes", "id": "a", "change": { "owner": "bob" }, "update": [] },
            ],
        });
        let PolicyTestResults { count, differences, .. } =
            PolicyTests::read(table.to_string().as_bytes()).unwrap().run().unwrap();
        assert_eq!((count, differences.len()), (9, 1));
        let found = &differences[0];
        assert_eq!(
            (&*found.caller, found.operation, &*found.document, found.expected),
            ("bob", "select", "notes/a", true)
        );
        assert!(
            found.reason.contains(r#""own" requires {"owner":{"$eq":"bob"}}"#),
            "{}",
            found.reason
        );
    }

    #[test]
    fn policy_tests_name_mistakes_in_their_table() {
        let check = |member: &str, wrong: serde_json::Value, says: &str| {
            let mut table = json!({
                "callers": { "ann": { "sub": "ann" } }, "collections": { "notes": { "policies": [] } }, "tests": [],
            });
            table[member] = wrong;
            let error = PolicyTests::read(table.to_string().as_bytes())
                .and_then(|tests| tests.run())
                .expect_err(says);
            assert!(error.contains(says), "{error}");
        };
        check("callers", json!({ "ann": { "id": "ann" } }), "callers: ann");
        check("tests", json!([{ "collection": "other", "id": "a" }]), "\"other\"");
        check("tests", json!([{ "collection": "notes", "id": "a" }]), "has no document \"a\"");
        check(
            "tests",
            json!([{ "collection": "notes", "document": {}, "select": ["bob"] }]),
            "\"bob\"",
        );
        check("tests", json!([{ "collection": "notes", "document": {}, "read": [] }]), "read");
        check("collections", json!({ "notes": { "policies": [{ "name": "p" }] } }), "/operation");
    }

    /// The value without each of its parts, one at a time. The members that define a membership
    /// stay.
    fn without_each_part(value: &serde_json::Value) -> Vec<serde_json::Value> {
        let mut shorter = Vec::new();
        match value {
            serde_json::Value::Object(members) => {
                for (name, member) in members {
                    if !matches!(&**name, "$from" | "field" | "where") {
                        let mut without = members.clone();
                        without.remove(name);
                        shorter.push(without.into());
                    }
                    for part in without_each_part(member) {
                        let mut with = members.clone();
                        with.insert(name.clone(), part);
                        shorter.push(with.into());
                    }
                }
            }
            serde_json::Value::Array(items) => {
                for at in 0..items.len() {
                    let mut without = items.clone();
                    without.remove(at);
                    shorter.push(without.into());
                    for part in without_each_part(&items[at]) {
                        let mut with = items.clone();
                        with[at] = part;
                        shorter.push(with.into());
                    }
                }
            }
            _ => {}
        }
        shorter
    }

    /// The example apps: their tables hold, and fail without any clause of any policy.
    #[test]
    fn policy_examples_test_every_clause() {
        let examples = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/examples");
        let mut found = 0;
        for file in std::fs::read_dir(examples).unwrap().map(|file| file.unwrap().path()) {
            if file.extension().is_none_or(|extension| extension != "json") {
                continue;
            }
            found += 1;
            let table: serde_json::Value =
                serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
            let run = |table: &serde_json::Value| {
                PolicyTests::read(table.to_string().as_bytes()).and_then(|tests| tests.run())
            };
            let PolicyTestResults { count, differences, .. } = run(&table).unwrap();
            assert!(count > 0 && differences.is_empty(), "{}: {differences:#?}", file.display());
            let mut clauses = 0;
            for (name, collection) in table["collections"].as_object().unwrap() {
                let policies = &collection["policies"];
                let mut changed = Vec::new();
                for (at, policy) in policies.as_array().unwrap().iter().enumerate() {
                    let mut without = policies.clone();
                    without.as_array_mut().unwrap().remove(at);
                    changed.push((without, format!("without {}", policy["name"])));
                    for member in ["using", "check", "roles"]
                        .into_iter()
                        .filter(|member| policy[member] != json!(null))
                    {
                        for part in without_each_part(&policy[member]) {
                            let mut with = policies.clone();
                            with[at][member] = part.clone();
                            changed
                                .push((with, format!("{} with {member} {part}", policy["name"])));
                        }
                    }
                }
                clauses += changed.len();
                for (policies, what) in changed {
                    let mut weaker = table.clone();
                    weaker["collections"][name]["policies"] = policies;
                    let fails = run(&weaker).map_or(true, |it| !it.differences.is_empty());
                    assert!(fails, "{}: no test misses a clause of {name}: {what}", file.display());
                }
            }
            assert!(clauses > 3, "{}", file.display());
        }
        assert_eq!(found, 3);
    }
}
