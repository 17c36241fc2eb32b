//! Reads, groups and writes of many documents by the engine alone: no network, no log, no fsync.
//! For work on the engine; `compare documents` measures these operations over HTTP beside
//! PostgreSQL.
//!
//! `deploy/bench documents 100000` loads that many documents, by repeating the quickstart's cities
//! with other populations. A second number sets the seconds for each row, and a word selects the
//! rows that begin with it. It prints the elapsed time and the working thread's CPU time, which is
//! more reliable on a shared machine. Neither includes RocksDB's background threads.

#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a bench says what it found, and where it cannot go on"
)]
#![allow(clippy::disallowed_methods, reason = "it measures real time")]

mod leader;

use std::hint::black_box;
use std::sync::Arc;
use std::time::{Duration, Instant};

use aerodb_engine::decide::CommandVerdict;
use aerodb_engine::filter::Filter;
use aerodb_engine::json::FieldPath;
use aerodb_engine::order::SortOrder;
use aerodb_engine::view::{Aggregate, CountMode, Grouping, IndexBuilder, ListQuery};
use aerodb_engine::{Limits, StateView, prepare};
use aerodb_proto as proto;
use leader::{BenchLeader, command};
use proto::bulk_write::Action;
use proto::command::Op;
use proto::outcome;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

/// The allocator of the product.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The data set of the quickstart.
const DATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/data/cities.jsonl");
/// Documents when no number is given.
const DOCUMENTS: u64 = 100_000;
/// Documents of one insert.
const BULK: u64 = 500;
/// Documents in the stretch of an index that is asked for.
const STRETCH: usize = 200;
/// Documents that one update changes, about.
const UPDATED: usize = 100;
/// Memory for blocks of tables, as the product has it.
const CACHE_BYTES: usize = 128 << 20;
/// How long each kind of work is done, seconds, when no second number is given.
const SECONDS: u64 = 1;

struct EngineBench {
    leader: BenchLeader,
    cities: Vec<Value>,
    rng: SmallRng,
    /// The populations of all documents, ascending.
    populations: Vec<i64>,
    /// Documents made so far.
    made: u64,
    /// Prefix of the rows to run.
    only: String,
    /// How long each kind of work is done.
    time: Duration,
}

impl EngineBench {
    fn new() -> Self {
        let text = std::fs::read_to_string(DATA).unwrap();
        let cities = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        let rng = SmallRng::seed_from_u64(1);
        let (leader, populations) = (BenchLeader::new(CACHE_BYTES), Vec::new());
        let (only, time) = (String::new(), Duration::ZERO);
        let mut bench = Self { leader, cities, rng, populations, made: 0, only, time };
        bench.index("population", &["population"]);
        bench.index("country", &["country"]);
        bench
    }

    /// Makes an index and builds it.
    fn index(&mut self, name: &str, fields: &[&str]) {
        let index = json!({"name": name, "fields": fields}).to_string();
        let index = Some(prepare::index(index.as_bytes(), &Limits::default()).unwrap());
        self.submit(Op::CreateIndex(proto::CreateIndex { collection: "c".into(), index }));
        let mut builder = IndexBuilder::default();
        while let Some(batch) = builder.prepare_next(&self.view(), 1_000).unwrap() {
            self.submit_internal(Op::BuildIndex(batch));
        }
    }

    /// Whether a row is asked for.
    fn wants(&self, what: &str) -> bool {
        what.starts_with(&self.only)
    }

    fn submit(&mut self, op: Op) -> proto::Outcome {
        match self.leader.submit(&[command(op)]).remove(0) {
            CommandVerdict::Proposed(outcome)
                if !matches!(outcome.result, Some(outcome::Result::Refusal(_))) =>
            {
                outcome
            }
            other => panic!("refused: {other:?}"),
        }
    }

    /// Submits a command of the leader itself.
    fn submit_internal(&mut self, op: Op) {
        self.leader.submit(&[proto::Command { op: Some(op), ..proto::Command::default() }]);
    }

    fn view(&self) -> Arc<StateView> {
        self.leader.engine.view().unwrap()
    }

    /// The next document: a city, with another population from the second time on.
    fn document(&mut self) -> Value {
        let cities = self.cities.len() as u64;
        let (city, repetition) = (&self.cities[(self.made % cities) as usize], self.made / cities);
        let mut document = city.clone();
        if repetition > 0 {
            let population =
                city["population"].as_i64().unwrap() * self.rng.random_range(512..=1_536) / 1_024;
            document["population"] = population.into();
        }
        document["id"] = format!("{}-{repetition}", city["id"].as_str().unwrap()).into();
        self.made += 1;
        self.populations.push(document["population"].as_i64().unwrap());
        document
    }

    /// An insert as it comes in, of so many new documents.
    fn body(&mut self, many: u64) -> Vec<u8> {
        let documents: Vec<Value> = (0..many).map(|_| self.document()).collect();
        Value::from(documents).to_string().into_bytes()
    }

    fn insert(&mut self, body: &[u8]) {
        let inserts =
            prepare::insert(body, &mut || unreachable!("they have ids"), &Limits::default())
                .unwrap();
        self.submit(Op::Insert(proto::InsertDocuments {
            collection: "c".into(),
            documents: inserts.documents,
            many: inserts.many,
            ..Default::default()
        }));
    }

    /// A filter on populations that about so many documents match.
    fn stretch(&mut self, documents: usize) -> Filter {
        let at = self.rng.random_range(0..self.populations.len() - documents);
        let (from, to) = (self.populations[at], self.populations[at + documents]);
        filter(&json!({"population": {"$gte": from, "$lt": to.max(from + 1)}}))
    }

    fn list(&self, query: &ListQuery) {
        let view = self.view();
        let collection = view.collection("c").unwrap();
        assert!(!black_box(view.list(&collection, query, &|| false).unwrap()).items.is_empty());
    }

    fn update(&mut self, filter: Filter) {
        let (view, text) = (self.view(), filter.to_string());
        let collection = view.collection("c").unwrap();
        let patch = json!({"checked": self.rng.random::<u32>()}).to_string();
        let patch = prepare::patch_many(patch.as_bytes(), &Limits::default()).unwrap();
        let search_indexes = filter.search_indexes(&collection);
        let (candidates, more) = view.matching(&collection, filter, &|| false).unwrap();
        self.submit(Op::Bulk(proto::BulkWrite {
            collection: "c".into(),
            collection_id: collection.id,
            filter: text.into(),
            read_revision: view.revision(),
            candidates,
            more,
            search_indexes,
            max_affected: 0,
            action: Some(Action::Patch(patch)),
            listed: None,
        }));
    }
}

fn filter(value: &Value) -> Filter {
    Filter::parse(&prepare::body(value.to_string().as_bytes(), &Limits::default()).unwrap())
        .unwrap()
}

/// Time spent.
#[derive(Clone, Copy, Default)]
struct BenchTime {
    time: Duration,
    processor: Duration,
}

impl BenchTime {
    fn on(&mut self, work: impl FnOnce()) {
        let (time, processor) = (Instant::now(), processor_time());
        work();
        self.time += time.elapsed();
        self.processor += processor_time() - processor;
    }

    fn print(self, what: &str, done: u64, times: u64) {
        let one = |spent: Duration| spent.as_secs_f64() * 1e6 / done as f64;
        println!(
            "{what:<28} {:>12.1} µs {:>12.1} µs busy {times:>10} times",
            one(self.time),
            one(self.processor)
        );
    }
}

/// Of this thread, since it began.
fn processor_time() -> Duration {
    let spent = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    Duration::new(spent.tv_sec as u64, spent.tv_nsec as u32)
}

/// Does it for a while, once at least, and prints what one of `parts` costs. The time of `prepare`
/// is not counted.
fn time<I>(
    bench: &mut EngineBench,
    what: &str,
    parts: u64,
    prepare: fn(&mut EngineBench) -> I,
    work: fn(&mut EngineBench, I),
) {
    if !bench.wants(what) {
        return;
    }
    let (began, mut spent, mut done) = (Instant::now(), BenchTime::default(), 0u64);
    while done == 0 || began.elapsed() < bench.time {
        let input = prepare(bench);
        spent.on(|| work(bench, input));
        done += parts;
    }
    spent.print(what, done, done / parts);
}

fn reads(bench: &mut EngineBench) {
    let id = |bench: &mut EngineBench| {
        let number = bench.rng.random_range(0..bench.made);
        let cities = bench.cities.len() as u64;
        format!(
            "{}-{}",
            bench.cities[(number % cities) as usize]["id"].as_str().unwrap(),
            number / cities
        )
    };
    time(bench, "get", 1, id, |bench, id| {
        let view = bench.view();
        let collection = view.collection("c").unwrap();
        assert!(black_box(view.get(&collection, &id).unwrap()).is_some());
    });
    let all = |_: &mut EngineBench| ();
    time(
        bench,
        "range, page of 50",
        1,
        |bench| bench.stretch(STRETCH),
        |bench, filter| {
            bench.list(&ListQuery {
                filter: Some(filter),
                order: SortOrder::parse("population").unwrap(),
                ..ListQuery::of(50)
            });
        },
    );
    let below = |bench: &mut EngineBench| {
        let at = bench.rng.random_range(50..bench.populations.len());
        filter(&json!({"population": {"$lte": bench.populations[at]}}))
    };
    time(bench, "sort, page of 50", 1, below, |bench, filter| {
        let order = SortOrder::parse("population.desc").unwrap();
        bench.list(&ListQuery { filter: Some(filter), order, ..ListQuery::of(50) });
    });
    time(bench, "top 10 without index", 1, all, |bench, ()| {
        bench
            .list(&ListQuery { order: SortOrder::parse("lat.desc").unwrap(), ..ListQuery::of(10) });
    });
    let country = |bench: &mut EngineBench| {
        let at = bench.rng.random_range(0..bench.cities.len());
        filter(&json!({"country": bench.cities[at]["country"]}))
    };
    time(bench, "count by indexed filter", 1, country, |bench, filter| {
        bench.list(&ListQuery {
            filter: Some(filter),
            count: CountMode::Exact,
            ..ListQuery::of(1)
        });
    });
    time(bench, "count of all", 1, all, |bench, ()| {
        bench.list(&ListQuery { count: CountMode::Exact, ..ListQuery::of(1) });
    });
    time(bench, "group by country", 1, all, |bench, ()| bench.list(&by_country()));
}

/// Groups of all documents.
fn by_country() -> ListQuery {
    let path = |text| FieldPath::parse(text).unwrap();
    let aggregates = vec![
        ("n".to_owned(), Aggregate::Count(None)),
        ("sum".to_owned(), Aggregate::Sum(path("population"))),
        ("mean".to_owned(), Aggregate::Avg(path("population"))),
    ];
    ListQuery {
        grouping: Some(Grouping { group_by: vec![path("country")], aggregates }),
        ..ListQuery::of(1_000)
    }
}

/// Groups out of an index alone. It comes last: the other rows are without that index.
fn groups_by_index(bench: &mut EngineBench) {
    let what = "group by index, an entry";
    if !bench.wants(what) {
        return;
    }
    bench.index("both", &["country", "population"]);
    bench.leader.engine.flush().unwrap();
    let view = bench.view();
    let explained =
        view.explain(&view.collection("c").unwrap(), &by_country(), false, &|| false).unwrap();
    assert!(explained.index_only, "no document is read");
    let entries = bench.made;
    time(bench, what, entries, |_| (), |bench, ()| bench.list(&by_country()));
}

fn main() {
    // cargo adds flags of its own.
    let arguments: Vec<String> =
        std::env::args().skip(1).filter(|argument| !argument.starts_with("--")).collect();
    let mut numbers = arguments.iter().filter_map(|argument| argument.parse::<u64>().ok());
    let documents = numbers.next().unwrap_or(DOCUMENTS);
    let mut bench = EngineBench::new();
    bench.time = Duration::from_secs(numbers.next().unwrap_or(SECONDS));
    bench.only =
        arguments.into_iter().find(|argument| argument.parse::<u64>().is_err()).unwrap_or_default();
    let (mut spent, mut left) = (BenchTime::default(), documents.max(BULK));
    while left > 0 {
        let many = left.min(BULK);
        let body = bench.body(many);
        spent.on(|| bench.insert(&body));
        left -= many;
    }
    spent.print("load, a document", documents, documents);
    bench.leader = bench.leader.restarted();
    bench.populations.sort_unstable();
    reads(&mut bench);
    time(
        &mut bench,
        "update of 100 by filter",
        1,
        |bench| bench.stretch(UPDATED),
        EngineBench::update,
    );
    time(
        &mut bench,
        "insert one",
        1,
        |bench| bench.document().to_string().into_bytes(),
        |bench, body| bench.insert(&body),
    );
    time(
        &mut bench,
        "insert of 500, a document",
        BULK,
        |bench| bench.body(BULK),
        |bench, body| bench.insert(&body),
    );
    groups_by_index(&mut bench);
}
