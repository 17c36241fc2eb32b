//! What a service costs: its requests beside the same ones a layer below, in the same round.

use std::path::{Path, PathBuf};
use std::time::Duration;

use aerodb_load::http::{Api, HttpEndpoint, HttpTarget, RequestWriter};
use aerodb_load::{KeyDistribution, LoadOptions, LoadRequest, LoadRun};
use anyhow::{Context, Error, Result, ensure};
use cluster_tests::{SERVICE_KEY, TestNode};
use serde_json::{Value, json};

use crate::measured::LoadMeasurement;
use crate::product::aerodb::code;
use crate::product::{Aerodb, NodeServer};
use crate::table::{ComparisonReport, ComparisonTable, MedianSpread};

/// Documents that are inserted at once.
const BATCH: u64 = 1_000;
/// One document in so many is the user's. Only those are read by id.
const OWNED_EVERY: u64 = 10;
/// Authors of the documents: the first 50 have different ones.
const AUTHORS: u64 = 100;
const WITH_AUTHORS: &str = "/rest/v1/notes?limit=50&select=*,authors(name)";
/// A small component, which says hello.
const FUNCTION: &[u8] = include_bytes!("../../../api/support/wasm/tests/guest.wasm");

#[derive(Debug, clap::Args)]
pub(crate) struct ServiceComparisonArgs {
    /// Number of rounds
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds per measurement
    #[arg(long, value_name = "SECONDS", default_value_t = 4.0)]
    time: f64,
    /// Number of documents
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1_000..))]
    documents: u64,
    /// Connections, spread over three nodes
    #[arg(long, default_value_t = 32, value_parser = clap::value_parser!(u32).range(1..=350))]
    connections: u32,
    /// The AeroDB binary [default: the one built beside this binary]
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum RequestCaller {
    ServiceKey,
    User,
    /// To the bare server of Node.js.
    Stranger,
}

/// A request that is measured.
struct ServiceRequest {
    what: &'static str,
    sender: RequestCaller,
    /// The path; where it ends with `/` or `.`, an id follows.
    path: &'static str,
    /// The place of the request that it is compared with.
    beside: Option<usize>,
}

const fn request(
    what: &'static str,
    sender: RequestCaller,
    path: &'static str,
    beside: Option<usize>,
) -> ServiceRequest {
    ServiceRequest { what, sender, path, beside }
}

const REQUESTS: [ServiceRequest; 10] = {
    use RequestCaller::{ServiceKey, Stranger, User};
    [
        request("a document by id, `/api`", ServiceKey, "/api/notes/", None),
        request("the same as a user under a policy", User, "/api/notes/", Some(0)),
        request("a document by id, `/rest/v1`", ServiceKey, "/rest/v1/notes?id=eq.", Some(0)),
        request("the same as a user under a policy", User, "/rest/v1/notes?id=eq.", Some(2)),
        request("a page of 50, `/api`", ServiceKey, "/api/notes?limit=50", None),
        request("a page of 50, `/rest/v1`", ServiceKey, "/rest/v1/notes?limit=50", Some(4)),
        request("the same as a user, with an index", User, "/rest/v1/notes?limit=50", Some(5)),
        request("a page of 50 with a column of each author", ServiceKey, WITH_AUTHORS, Some(5)),
        request("a bare Node.js server", Stranger, "/hello", None),
        request("a function (a small component)", ServiceKey, "/functions/v1/hello", Some(8)),
    ]
};

pub(crate) async fn run(args: &ServiceComparisonArgs, report: &mut ComparisonReport) -> Result<()> {
    let aerodb = Aerodb::start(args.binary.as_ref(), 3, &[]).await?;
    let node = NodeServer::start(Path::new("node")).await?;
    report.version("AeroDB", env!("CARGO_PKG_VERSION"));
    report.settings(json!({
        "rounds": args.rounds, "seconds": args.time, "documents": args.documents, "nodes": 3,
        "connections": args.connections, "load_generator_threads": 1, "loop": "closed",
    }));
    let token = fill(&aerodb, args.documents).await?;
    let columns = [" request", "per second", "ratio", "server µs", "failed"];
    let mut table = ComparisonTable::new("Service overhead", &columns);
    let mut all: [Vec<LoadMeasurement>; REQUESTS.len()] = Default::default();
    for round in 0..args.rounds {
        for (request, measured) in REQUESTS.iter().zip(&mut all) {
            let (nodes, pids) = match request.sender {
                RequestCaller::ServiceKey => (endpoints(&aerodb, SERVICE_KEY)?, aerodb.pids()),
                RequestCaller::User => (endpoints(&aerodb, &token)?, aerodb.pids()),
                RequestCaller::Stranger => (vec![node.endpoint()?], node.pids()),
            };
            let found = LoadMeasurement::take(load(args), &pids, |load| {
                LoadRun::start(load, HttpTarget::new(nodes, GetRequests(request.path)))?.finish()
            })?;
            eprintln!("round {round}: {} {:.0}/s", request.what, found.rate);
            table.measured(found.value(json!({ "request": request.what, "path": request.path })));
            measured.push(found);
        }
    }
    for (request, measured) in REQUESTS.iter().zip(&all) {
        // Of each round: the machine may be busier in another one.
        let ratio = request.beside.map(|beside| {
            let rounds = measured.iter().zip(&all[beside]);
            let ratio = MedianSpread::of(rounds.map(|(found, other)| found.rate / other.rate));
            format!("{:.2}", ratio.median)
        });
        table.row(vec![
            request.what.to_owned(),
            MedianSpread::of(measured.iter().map(|one| one.rate)).whole(),
            ratio.unwrap_or_default(),
            format!("{:.0}", MedianSpread::of(measured.iter().map(|one| one.server_us)).median),
            measured.iter().map(|one| one.failed).sum::<u64>().to_string(),
        ]);
    }
    report.add(table);
    Ok(())
}

fn load(args: &ServiceComparisonArgs) -> LoadOptions {
    LoadOptions {
        connections: args.connections,
        threads: 1,
        rate: None,
        warmup: Duration::from_secs(1),
        duration: Duration::from_secs_f64(args.time),
        timeout: Duration::from_secs(10),
        reads_percent: 100,
        inserts: false,
        documents: args.documents,
        value_bytes: 256,
        keys: KeyDistribution::Uniform,
    }
}

fn endpoints(aerodb: &Aerodb, token: &str) -> Result<Vec<HttpEndpoint>> {
    let token = format!("Bearer {token}");
    let headers = [("authorization", token.as_str())];
    let urls = aerodb.cluster.nodes().iter().map(TestNode::url);
    urls.map(|url| HttpEndpoint::new(&url, &headers).map_err(Error::msg)).collect()
}

/// Makes the documents, their policy and index, the function and a user, whose access token this
/// gives.
async fn fill(aerodb: &Aerodb, documents: u64) -> Result<String> {
    let client = aerodb.cluster.client(1);
    let user = json!({ "email": "user@example.com", "password": "a long word for a user 7" });
    let session = client.post("/auth/v1/signup", &user).await?.ok()?.body;
    let token =
        session["access_token"].as_str().context("the sign-up response has no access token")?;
    client.post("/admin/collections", &json!({ "name": "authors" })).await?.ok()?;
    let author = |number| json!({ "id": format!("a{number}"), "name": format!("Author {number}") });
    client.post("/api/authors", &(0..AUTHORS).map(author).collect()).await?.ok()?;
    let references = json!([{ "field": "by", "collection": "authors" }]);
    let notes = json!({ "name": "notes", "references": references });
    client.post("/admin/collections", &notes).await?.ok()?;
    let index = json!({ "name": "owner", "fields": ["owner"] });
    client.post("/admin/collections/notes/indexes", &index).await?.ok()?;
    let policy = json!({
        "name": "own", "operation": "all", "roles": ["authenticated"], "using": { "owner": "$auth.uid" },
    });
    client.post("/admin/collections/notes/policies", &policy).await?.ok()?;
    let text = "x".repeat(160);
    for from in (0..documents).step_by(usize::try_from(BATCH)?) {
        let document = |number: u64| {
            let owner = match number % OWNED_EVERY {
                0 => session["user"]["id"].clone(),
                other => format!("user {other}").into(),
            };
            let (id, by) = (aerodb_load::id(number), format!("a{}", number % AUTHORS));
            json!({ "id": id, "owner": owner, "by": by, "n": number, "text": text })
        };
        let batch: Vec<Value> = (from..documents.min(from + BATCH)).map(document).collect();
        client.post("/rest/v1/notes", &Value::Array(batch)).await?.ok()?;
    }
    let deployed = client.request(reqwest::Method::PUT, "/admin/functions/hello");
    deployed.bytes("application/wasm", FUNCTION).send().await?.ok()?;
    // An empty answer would be quick, too.
    let own = client.with_token(Some(token)).get("/rest/v1/notes?limit=50").await?.ok()?;
    let rows = own.body.as_array().map_or(0, Vec::len);
    ensure!(rows == 50, "the user sees {rows} documents of a page");
    Ok(token.to_owned())
}

/// Gets of one path, or of the user's documents below it.
struct GetRequests(&'static str);

impl Api for GetRequests {
    fn call(&self, request: &LoadRequest, call: &mut RequestWriter<'_>) {
        match request {
            LoadRequest::Read { number } if self.0.ends_with(['/', '.']) => {
                let id = aerodb_load::id(number - number % OWNED_EVERY);
                call.write("GET", &[self.0, &id], None);
            }
            _ => call.write("GET", &[self.0], None),
        }
    }

    fn refusal(&self, status: u16, body: &[u8]) -> String {
        code(status, body)
    }
}
