//! Random policies, users, documents and indexes over HTTP, each request at another node, beside a
//! naive model that asks every policy of every document.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use aerodb_model::matches;
use cluster_tests::{
    Cluster, Options, SeededDice, TestAnswer, TestClient, TestRequest, figure, rounds,
};
use reqwest::Method;
use serde_json::{Map, Value, json};

const SOON: Duration = Duration::from_secs(30);
/// Between two attempts.
const PAUSE: Duration = Duration::from_millis(20);
/// Steps of a round, which has collections of its own.
const STEPS: usize = 70;
const IDS: u64 = 8;
const OPERATIONS: [&str; 5] = ["select", "insert", "update", "delete", "all"];

/// A caller that policies bind.
struct PolicyTestCaller {
    /// `None` of anonymous callers.
    id: Option<String>,
    role: &'static str,
    team: Option<&'static str>,
    token: Option<String>,
}

struct RandomPolicy {
    operation: &'static str,
    roles: Vec<&'static str>,
    using: Value,
    check: Option<Value>,
    restrictive: bool,
}

/// A collection as the model has it.
#[derive(Default)]
struct PolicyTestCollection {
    policies: BTreeMap<String, RandomPolicy>,
    /// Teams by the id of the member.
    members: BTreeMap<String, BTreeSet<&'static str>>,
    /// By id and revision; `None` where it was deleted.
    versions: BTreeMap<String, Vec<(u64, Option<Value>)>>,
}

impl PolicyTestCollection {
    /// The documents as they were at `revision`.
    fn at(&self, revision: u64) -> BTreeMap<&str, &Value> {
        let documents = self.versions.iter().filter_map(|(id, versions)| {
            let (_, document) = versions.iter().rfind(|(from, _)| *from <= revision)?;
            Some((id.as_str(), document.as_ref()?))
        });
        documents.collect()
    }

    fn now(&self) -> BTreeMap<&str, &Value> {
        self.at(u64::MAX)
    }

    /// Whether the caller sees the document `id` as it is now, or as it last was. Former versions
    /// are shown only then.
    fn sees_now(&self, caller: &PolicyTestCaller, id: &str) -> bool {
        let versions = self.versions.get(id).into_iter().flatten();
        let last = versions.filter_map(|(_, document)| document.as_ref()).next_back();
        last.is_some_and(|last| self.sees(caller, last))
    }

    fn write(&mut self, revision: u64, id: &str, document: Option<Value>) {
        self.versions.entry(id.to_owned()).or_default().push((revision, document));
    }

    /// `template` with the caller's values; `None` if one is missing.
    fn filter(&self, caller: &PolicyTestCaller, template: &Value) -> Option<Value> {
        match template {
            Value::String(name) if name.starts_with('$') => match name.as_str() {
                "$auth.uid" => caller.id.clone().map(Value::from),
                "$auth.role" => Some(caller.role.into()),
                "$auth.claims.app_metadata.team" => caller.team.map(Value::from),
                other => panic!("the model knows no {other}"),
            },
            Value::Object(members) if members.contains_key("$from") => {
                Some(json!(self.members.get(caller.id.as_ref()?).cloned().unwrap_or_default()))
            }
            Value::Object(members) => {
                let members = members
                    .iter()
                    .map(|(name, value)| Some((name.clone(), self.filter(caller, value)?)));
                members.collect::<Option<Map<_, _>>>().map(Value::from)
            }
            Value::Array(items) => items.iter().map(|item| self.filter(caller, item)).collect(),
            other => Some(other.clone()),
        }
    }

    /// Whether policies admit the document, as it is or as it is written; `None`: nothing opens the
    /// operation.
    fn may(
        &self,
        caller: &PolicyTestCaller,
        operation: &str,
        written: bool,
        document: &Value,
    ) -> Option<bool> {
        let counts = |policy: &&RandomPolicy| {
            let has_role = |role: &&str| {
                *role == caller.role || (*role == "authenticated" && caller.id.is_some())
            };
            [operation, "all"].contains(&policy.operation) && policy.roles.iter().any(has_role)
        };
        let holds = |policy: &RandomPolicy| {
            let template = policy.check.as_ref().filter(|_| written).unwrap_or(&policy.using);
            self.filter(caller, template).is_some_and(|filter| matches(&filter, document))
        };
        let (restrictive, permissive): (Vec<_>, Vec<_>) =
            self.policies.values().filter(counts).partition(|policy| policy.restrictive);
        (!permissive.is_empty())
            .then(|| permissive.into_iter().any(holds) && restrictive.into_iter().all(holds))
    }

    fn is_closed(&self, caller: &PolicyTestCaller, operation: &str) -> bool {
        self.may(caller, operation, false, &json!({})).is_none()
    }

    fn sees(&self, caller: &PolicyTestCaller, document: &Value) -> bool {
        self.may(caller, "select", false, document) == Some(true)
    }

    /// The code of a refused write; empty if it is done.
    fn refusal(
        &self,
        caller: &PolicyTestCaller,
        operation: &str,
        before: Option<&Value>,
        after: Option<&Value>,
    ) -> &'static str {
        let operation = match (operation, before) {
            ("put", Some(_)) => "update",
            // A caller that may only update learns that there is no such document.
            ("put", None)
                if self.is_closed(caller, "insert") && !self.is_closed(caller, "update") =>
            {
                return "not_found";
            }
            ("put", None) => "insert",
            (other, _) => other,
        };
        match (operation, before) {
            _ if self.is_closed(caller, operation) => return closed(caller),
            ("insert", _) => {}
            (_, None) => return "not_found",
            (_, Some(before)) if !self.sees(caller, before) => return "not_found",
            (_, Some(before)) if self.may(caller, operation, false, before) != Some(true) => {
                return "forbidden";
            }
            _ => {}
        }
        match after {
            Some(after) if self.may(caller, operation, true, after) != Some(true) => "forbidden",
            _ if operation == "insert" && before.is_some() => "already_exists",
            _ => "",
        }
    }
}

fn closed(caller: &PolicyTestCaller) -> &'static str {
    if caller.id.is_none() { "unauthorized" } else { "forbidden" }
}

/// Three nodes and the callers that ask them.
struct PolicyTestCluster {
    nodes: Vec<TestClient>,
    callers: Vec<PolicyTestCaller>,
    requests: Cell<usize>,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn policies_hide_and_protect_documents_on_every_node() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let nodes: Vec<TestClient> = cluster.ids().map(|id| cluster.client(id)).collect();
    let sign_in = |name: &'static str, role: &'static str, team: &'static str| {
        let (node, cluster) = (nodes[0].clone(), &cluster);
        async move {
            let new = json!({
                "email": format!("{name}@x.example"), "password": "correct horse", "role": role,
                "email_confirm": true, "app_metadata": { "team": team },
            });
            // A cluster may need a moment until all nodes are known to run this version.
            let sign_in = || async {
                node.post("/auth/v1/admin/users", &new).await?;
                node.post("/auth/v1/token?grant_type=password", &new).await?.ok()
            };
            let session = cluster.wait_until(SOON, "a session", sign_in).await.unwrap().body;
            let text = |value: &Value| Some(value.as_str().unwrap().to_owned());
            PolicyTestCaller {
                id: text(&session["user"]["id"]),
                role,
                team: Some(team),
                token: text(&session["access_token"]),
            }
        }
    };
    let (ann, bob) =
        (sign_in("ann", "authenticated", "red").await, sign_in("bob", "editor", "blue").await);
    let stranger = PolicyTestCaller { id: None, role: "anon", team: None, token: None };
    let stage =
        PolicyTestCluster { nodes, callers: vec![ann, bob, stranger], requests: Cell::new(0) };
    let (mut shown, mut written, mut refused) = (0, 0, 0);
    let seeds = rounds(8, 400);
    for seed in 0..seeds {
        let counts = stage.round(seed).await;
        (shown, written, refused) = (shown + counts[0], written + counts[1], refused + counts[2]);
    }
    let figures = json!({
        "rounds": seeds, "requests": stage.requests.get(), "shown": shown, "written": written, "refused": refused,
    });
    figure("policies", figures.clone());
    assert!(
        shown > 3 * seeds && written > seeds / 2 && refused > 3 * seeds,
        "the rounds tested something: {figures}"
    );
    cluster.check_alive().unwrap();
}

impl PolicyTestCluster {
    /// A client of the next node, with the service key.
    fn node(&self) -> &TestClient {
        self.requests.set(self.requests.get() + 1);
        &self.nodes[self.requests.get() % self.nodes.len()]
    }

    /// Asks one node after the other until one knows the answer. A write happens once, by its key.
    async fn ask(
        &self,
        caller: Option<&PolicyTestCaller>,
        request: impl Fn(&TestClient) -> TestRequest,
    ) -> TestAnswer {
        let (key, started) = (format!("request {}", self.requests.get()), Instant::now());
        loop {
            let client = match caller {
                Some(caller) => self.node().with_token(caller.token.as_deref()),
                None => self.node().clone(),
            };
            match request(&client).header("idempotency-key", &key).send().await {
                Ok(answer) if answer.status.as_u16() < 500 => return answer,
                other => assert!(started.elapsed() < SOON, "{other:?}"),
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Does something with the service key; its revision.
    async fn operate(&self, method: Method, path: &str, body: &Value) -> u64 {
        let answer = self.ask(None, |client| client.request(method.clone(), path).json(body)).await;
        answer.ok().unwrap().revision().unwrap_or_default()
    }

    async fn delete(&self, path: &str) {
        self.ask(None, |client| client.request(Method::DELETE, path)).await.ok().unwrap();
    }

    /// Numbers of shown, written and refused documents.
    async fn round(&self, seed: usize) -> [usize; 3] {
        let (mut dice, mut world, mut counts) =
            (SeededDice(seed as u64), PolicyTestCollection::default(), [0; 3]);
        let (name, members) = (format!("c{seed}"), format!("m{seed}"));
        for (name, fields) in [(&name, ["owner", "n"]), (&members, ["user", "team"])] {
            let settings = json!({ "name": name, "client_history": true });
            self.operate(Method::POST, "/admin/collections", &settings).await;
            for field in fields {
                if dice.below(2) == 0 {
                    let index = json!({ "name": field, "fields": [field] });
                    self.operate(
                        Method::POST,
                        &format!("/admin/collections/{name}/indexes"),
                        &index,
                    )
                    .await;
                }
            }
        }
        for step in 0..STEPS {
            let place = format!("seed {seed}, step {step}");
            let caller = &self.callers[dice.below(3) as usize];
            match dice.below(10) {
                0 | 1 => self.change_policies(&mut dice, &mut world, &name, &members).await,
                2 => self.change_members(&mut dice, &mut world, &members).await,
                3 | 4 => {
                    let (id, fields) = (dice.below(IDS).to_string(), self.fields(&mut dice, step));
                    let revision =
                        self.operate(Method::PUT, &format!("/api/{name}/{id}"), &fields).await;
                    world.write(revision, &id, Some(with_id(&id, &fields)));
                }
                5 | 6 => {
                    let is_done =
                        self.write(&mut dice, &mut world, &name, caller, step, &place).await;
                    counts[if is_done { 1 } else { 2 }] += 1;
                }
                _ => counts[0] += self.look(&mut dice, &world, &name, caller, &place).await,
            }
        }
        for name in [name, members] {
            self.delete(&format!("/admin/collections/{name}")).await;
        }
        counts
    }

    async fn change_policies(
        &self,
        dice: &mut SeededDice,
        world: &mut PolicyTestCollection,
        name: &str,
        members: &str,
    ) {
        let path = format!("/admin/collections/{name}/policies");
        if dice.below(4) == 0
            && let Some((policy, _)) = world.policies.pop_first()
        {
            self.delete(&format!("{path}/{policy}")).await;
            return;
        }
        let listed = json!({ "$in": { "$from": members, "field": "team", "where": { "user": "$auth.uid" } } });
        let filters = [
            json!({}),
            json!({ "owner": "$auth.uid" }),
            json!({ "open": true }),
            json!({ "team": "$auth.claims.app_metadata.team" }),
            json!({ "$not": { "team": "$auth.claims.app_metadata.team" } }),
            json!({ "$or": [{ "owner": "$auth.uid" }, { "n": { "$gte": 2 } }] }),
            json!({ "n": { "$lt": 2 } }),
            json!({ "owner": { "$ne": "$auth.uid" } }),
            json!({ "role": { "$in": ["$auth.role", "authenticated"] } }),
            json!({ "team": listed }),
            json!({ "$not": { "team": listed } }),
        ];
        let roles: [&[&str]; 4] =
            [&["anon", "authenticated"], &["authenticated"], &["editor"], &["anon"]];
        let filter =
            |dice: &mut SeededDice| filters[dice.below(filters.len() as u64) as usize].clone();
        let policy = RandomPolicy {
            operation: OPERATIONS[dice.below(5) as usize],
            roles: roles[dice.below(4) as usize].to_vec(),
            using: filter(dice),
            check: (dice.below(4) == 0).then(|| filter(dice)),
            restrictive: dice.below(5) == 0,
        };
        let body = json!({
            "operation": policy.operation, "roles": policy.roles, "using": policy.using, "check": policy.check,
            "kind": if policy.restrictive { "restrictive" } else { "permissive" },
        });
        let policy_name = format!("p{}", dice.below(6));
        self.operate(Method::PUT, &format!("{path}/{policy_name}"), &body).await;
        world.policies.insert(policy_name, policy);
    }

    /// A user joins a team, or leaves it.
    async fn change_members(
        &self,
        dice: &mut SeededDice,
        world: &mut PolicyTestCollection,
        members: &str,
    ) {
        let user = self.callers[dice.below(2) as usize].id.as_ref().unwrap();
        let team = ["red", "blue"][dice.below(2) as usize];
        let (path, teams) = (
            format!("/api/{members}/{user}-{team}"),
            world.members.entry(user.clone()).or_default(),
        );
        if teams.remove(team) {
            self.delete(&path).await;
        } else {
            self.operate(Method::PUT, &path, &json!({ "user": user, "team": team })).await;
            teams.insert(team);
        }
    }

    /// Random fields; `step` makes them differ from all others.
    fn fields(&self, dice: &mut SeededDice, step: usize) -> Value {
        let (ann, bob) = (&self.callers[0].id, &self.callers[1].id);
        let mut fields = json!({ "n": dice.below(4), "step": step });
        for (name, values) in [
            ("owner", vec![json!(ann), json!(bob), json!([ann, bob]), Value::Null]),
            ("team", vec![json!("red"), json!("blue"), Value::Null]),
            ("open", vec![json!(true), json!(false)]),
            ("role", vec![json!("anon"), json!("editor"), json!("authenticated")]),
        ] {
            if dice.below(3) != 0 {
                fields[name] = values[dice.below(values.len() as u64) as usize].clone();
            }
        }
        fields
    }

    /// Whether a random write of `caller` is done; it is if the model does it.
    async fn write(
        &self,
        dice: &mut SeededDice,
        world: &mut PolicyTestCollection,
        name: &str,
        caller: &PolicyTestCaller,
        step: usize,
        place: &str,
    ) -> bool {
        let (id, fields) = (dice.below(IDS).to_string(), self.fields(dice, step));
        let before = world.now().get(&*id).copied().cloned();
        let (operation, method, path, after) = match dice.below(5) {
            0 => ("insert", Method::POST, format!("/api/{name}"), Some(with_id(&id, &fields))),
            1 => ("put", Method::PUT, format!("/api/{name}/{id}"), Some(with_id(&id, &fields))),
            2 => {
                let after = before.as_ref().map(|before| merged(before, &fields));
                ("update", Method::PATCH, format!("/api/{name}/{id}"), after)
            }
            3 => ("delete", Method::DELETE, format!("/api/{name}/{id}"), None),
            _ => return self.write_all(dice, world, name, caller, &fields, place).await,
        };
        let request = |client: &TestClient| {
            let request = client.request(method.clone(), &path);
            match operation {
                "delete" => request,
                "insert" => request.json(&with_id(&id, &fields)),
                _ => request.json(&fields),
            }
        };
        let answer = self.ask(Some(caller), request).await;
        let expected = world.refusal(caller, operation, before.as_ref(), after.as_ref());
        let place = format!(
            "{place}: {operation} {id} by {:?}: {before:?} {after:?}: {answer}",
            caller.role
        );
        assert_eq!(answer.code().unwrap_or_default(), expected, "{place}");
        if !expected.is_empty() {
            return false;
        }
        if let Some(after) = &after {
            let shown = if world.sees(caller, after) { after.clone() } else { json!({ "id": id }) };
            assert_eq!(own(&answer.body), shown, "{place}");
        }
        world.write(answer.revision().unwrap(), &id, after);
        true
    }

    /// Whether a random write of `caller` to all documents that match a filter is done; it is if
    /// the model does it.
    async fn write_all(
        &self,
        dice: &mut SeededDice,
        world: &mut PolicyTestCollection,
        name: &str,
        caller: &PolicyTestCaller,
        fields: &Value,
        place: &str,
    ) -> bool {
        let filter = json!({ "n": { "$gte": dice.below(4) } });
        let (operation, method) =
            if dice.below(3) == 0 { ("delete", Method::DELETE) } else { ("update", Method::PATCH) };
        let request = |client: &TestClient| {
            let request = client.request(method.clone(), &format!("/api/{name}"));
            let request = request.query(&[("filter", &filter.to_string())]);
            if operation == "delete" { request } else { request.json(fields) }
        };
        let answer = self.ask(Some(caller), request).await;
        let is_found = |document: &Value| {
            matches(&filter, document)
                && world.sees(caller, document)
                && world.may(caller, operation, false, document) == Some(true)
        };
        let found = world.now().into_iter().filter(|(_, document)| is_found(document));
        let after = |document: &Value| (operation == "update").then(|| merged(document, fields));
        let changed: Vec<_> =
            found.map(|(id, document)| (id.to_owned(), after(document))).collect();
        let is_refused = |(_, after): &(String, Option<Value>)| {
            after
                .as_ref()
                .is_some_and(|after| world.may(caller, operation, true, after) != Some(true))
        };
        let expected = match world.is_closed(caller, operation) {
            true => closed(caller),
            false if changed.iter().any(is_refused) => "forbidden",
            false => "",
        };
        let place =
            format!("{place}: {operation} {filter} by {:?}: {changed:?}: {answer}", caller.role);
        assert_eq!(answer.code().unwrap_or_default(), expected, "{place}");
        if !expected.is_empty() {
            return false;
        }
        assert_eq!(answer.body["matched"], changed.len(), "{place}");
        for (id, after) in changed {
            world.write(answer.revision().unwrap(), &id, after);
        }
        true
    }

    /// Compares a read of `caller` by a random route with the model. Returns the number of
    /// documents.
    async fn look(
        &self,
        dice: &mut SeededDice,
        world: &PolicyTestCollection,
        name: &str,
        caller: &PolicyTestCaller,
        place: &str,
    ) -> usize {
        let door = dice.below(8);
        let filter =
            if dice.below(2) == 0 { json!({}) } else { json!({ "n": { "$gte": dice.below(4) } }) };
        let (path, filter_text) = (format!("/api/{name}"), filter.to_string());
        let get = async |path: &str, parameters: &[(&str, &str)]| {
            self.ask(Some(caller), |client| client.request(Method::GET, path).query(parameters))
                .await
        };
        let post = async |path: &str, body: &Value| {
            self.ask(Some(caller), |client| client.request(Method::POST, path).json(body)).await
        };
        let visible = |documents: BTreeMap<&str, &Value>| {
            let seen = documents
                .into_iter()
                .filter(|(id, one)| world.sees_now(caller, id) && world.sees(caller, one))
                .filter(|(_, one)| matches(&filter, one));
            seen.map(|(_, one)| one.clone()).collect::<Vec<_>>()
        };
        let (now, is_closed) = (visible(world.now()), world.is_closed(caller, "select"));
        let place = format!("{place}: door {door} with {filter} by {:?}", caller.role);
        // `None`: refused, as it has to be.
        let check = |answer: TestAnswer| match is_closed {
            true => {
                assert_eq!(answer.code(), Some(closed(caller)), "{place}: {answer}");
                None
            }
            false => Some(answer.ok().unwrap_or_else(|error| panic!("{place}: {error}"))),
        };
        match door {
            0 | 1 => {
                let (mut found, mut cursor) = (Vec::new(), None::<String>);
                loop {
                    let mut parameters =
                        vec![("filter", &*filter_text), ("limit", "3"), ("count", "exact")];
                    parameters.extend(cursor.as_deref().map(|cursor| ("cursor", cursor)));
                    let Some(answer) = check(get(&path, &parameters).await) else { return 0 };
                    assert_eq!(answer.body["count"], now.len(), "{place}: {answer}");
                    found.extend(answer.body["items"].as_array().unwrap().iter().map(own));
                    cursor = answer.body["next_cursor"].as_str().map(str::to_owned);
                    if cursor.is_none() {
                        break;
                    }
                }
                assert_eq!(found, now, "{place}");
            }
            2 => {
                let revisions: Vec<u64> =
                    world.versions.values().flatten().map(|(revision, _)| *revision).collect();
                let Some(revision) =
                    revisions.get(dice.below(revisions.len().max(1) as u64) as usize)
                else {
                    return 0;
                };
                let as_of = revision.to_string();
                let parameters = [("filter", &*filter_text), ("as_of", &*as_of)];
                let Some(answer) = check(get(&path, &parameters).await) else { return 0 };
                let found: Vec<Value> =
                    answer.body["items"].as_array().unwrap().iter().map(own).collect();
                assert_eq!(found, visible(world.at(*revision)), "{place}: as of {revision}");
            }
            3 => {
                let get =
                    |id: u64| json!({ "op": "get", "collection": name, "id": id.to_string() });
                let operations: Vec<Value> = (0..IDS).map(get).collect();
                let answer = post("/transactions", &json!({ "operations": operations })).await;
                let Some(answer) = check(answer) else { return 0 };
                let shown = answer.body["results"]
                    .as_array()
                    .unwrap()
                    .iter()
                    .map(|result| &result["document"]);
                let found: Vec<Value> = shown.filter(|one| !one.is_null()).map(own).collect();
                let all = world.now().into_values().filter(|one| world.sees(caller, one));
                assert_eq!(found, all.cloned().collect::<Vec<_>>(), "{place}: {answer}");
            }
            4 => {
                let query = json!({
                    "filter": filter, "group_by": ["n"], "aggregates": { "all": { "count": "*" }, "last": { "max": "step" } },
                });
                let Some(answer) = check(post(&format!("{path}/query"), &query).await) else {
                    return 0;
                };
                let mut groups = BTreeMap::new();
                for document in &now {
                    let (count, last) = groups.entry(document["n"].as_u64()).or_insert((0, 0));
                    (*count, *last) = (*count + 1, document["step"].as_u64().unwrap().max(*last));
                }
                let group = |item: &Value| {
                    (item["n"].as_u64(), (item["all"].as_u64(), item["last"].as_u64()))
                };
                let found: BTreeMap<_, _> =
                    answer.body["items"].as_array().unwrap().iter().map(group).collect();
                let expected =
                    groups.into_iter().map(|(n, (count, last))| (n, (Some(count), Some(last))));
                assert_eq!(found, expected.collect(), "{place}: {answer}");
            }
            5 => {
                let id = dice.below(IDS).to_string();
                let answer = get(&format!("{path}/{id}/_history"), &[]).await;
                let versions = world.versions.get(&id).into_iter().flatten();
                let seen =
                    versions.filter_map(|(revision, version)| Some((*revision, version.as_ref()?)));
                let is_visible = world.sees_now(caller, &id);
                let expected: Vec<_> =
                    seen.filter(|(_, one)| is_visible && world.sees(caller, one)).collect();
                if !is_closed && expected.is_empty() {
                    assert_eq!(answer.status, 404, "{place}: {answer}");
                    return 0;
                }
                let Some(answer) = check(answer) else { return 0 };
                let version =
                    |item: &Value| (item["from"].as_u64().unwrap(), own(&item["document"]));
                let found: Vec<_> =
                    answer.body["items"].as_array().unwrap().iter().map(version).collect();
                assert!(
                    found.iter().map(|(from, one)| (*from, one)).eq(expected),
                    "{place}: {answer}"
                );
            }
            6 => {
                let answer =
                    get(&format!("{path}/_changes"), &[("since", "0"), ("limit", "1000")]).await;
                let Some(answer) = check(answer) else { return 0 };
                let event = |line: &Value| {
                    let place = (
                        line["revision"].as_u64().unwrap(),
                        line["id"].as_str().unwrap().to_owned(),
                    );
                    (
                        place,
                        line["type"].as_str().unwrap().to_owned(),
                        own(&line["document"]),
                        own(&line["previous"]),
                    )
                };
                let mut found: Vec<_> = lines(&answer.body)
                    .iter()
                    .filter(|line| line["type"] != "bookmark")
                    .map(event)
                    .collect();
                found.sort_by(|one, other| one.0.cmp(&other.0));
                assert_eq!(found, events(world, caller), "{place}");
            }
            _ => {
                // Where nothing opens a collection, its table is empty.
                let answer =
                    get(&format!("/rest/v1/{name}?select=*&order=id"), &[]).await.ok().unwrap();
                let found: Vec<Value> =
                    answer.body.as_array().unwrap().iter().map(|row| row["id"].clone()).collect();
                let all = world.now().into_values().filter(|one| world.sees(caller, one));
                assert_eq!(
                    found,
                    all.map(|one| one["id"].clone()).collect::<Vec<_>>(),
                    "{place}: {answer}"
                );
            }
        }
        now.len()
    }
}

type PolicyTestEvent = ((u64, String), String, Value, Value);

/// The changes that `caller` follows: a document that comes into sight is inserted, and of one that
/// leaves it only the id is told. Of one that is hidden now nothing else is.
fn events(world: &PolicyTestCollection, caller: &PolicyTestCaller) -> Vec<PolicyTestEvent> {
    let mut events = Vec::new();
    for (id, versions) in &world.versions {
        let (mut before, is_hidden) = (None, !world.sees_now(caller, id));
        for (revision, after) in versions {
            let sees =
                |document: Option<&Value>| document.filter(|one| world.sees(caller, one)).cloned();
            let (mut was, is) = (sees(before), sees(after.as_ref()));
            let kind = match (&was, &is) {
                (Some(_), None) if is_hidden => {
                    was = None;
                    Some("delete")
                }
                _ if is_hidden => None,
                (None, None) => None,
                (Some(_), Some(_)) => Some("update"),
                (Some(_), None) => Some("delete"),
                (None, Some(_)) => Some("insert"),
            };
            let previous = if is.is_none() && after.is_some() { None } else { was };
            events.extend(kind.map(|kind| {
                let (is, previous) = (is.unwrap_or_default(), previous.unwrap_or_default());
                ((*revision, id.clone()), kind.to_owned(), is, previous)
            }));
            before = after.as_ref();
        }
    }
    events.sort_by(|one, other| one.0.cmp(&other.0));
    events
}

/// The lines of an answer in JSON lines, of which a single one is JSON itself.
fn lines(body: &Value) -> Vec<Value> {
    match body {
        Value::String(text) => {
            text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
        }
        single => vec![single.clone()],
    }
}

/// A document without the fields of the system.
fn own(document: &Value) -> Value {
    let mut document = document.clone();
    if let Some(fields) = document.as_object_mut() {
        fields.retain(|name, _| !name.starts_with('_'));
    }
    document
}

fn with_id(id: &str, fields: &Value) -> Value {
    let mut document = fields.clone();
    document["id"] = id.into();
    document
}

/// `document` after a merge patch.
fn merged(document: &Value, patch: &Value) -> Value {
    let mut merged = document.clone();
    let fields = merged.as_object_mut().unwrap();
    for (name, value) in patch.as_object().unwrap() {
        match value {
            Value::Null => drop(fields.remove(name)),
            value => drop(fields.insert(name.clone(), value.clone())),
        }
    }
    merged
}
