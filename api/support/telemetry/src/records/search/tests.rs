//! The store as its users see it: what was written is found, whatever happens to the files.

use std::fs;
use std::sync::Arc;

use super::*;
use crate::records::{Record, RecordLimits, RecordLog};

const FLUSH: Duration = Duration::from_secs(30);

fn query() -> RecordQuery {
    RecordQuery { limit: 1_000_000, time_ms_max: 60_000, ..RecordQuery::default() }
}

fn small() -> RecordLimits {
    RecordLimits { bytes_max: 1 << 20, file_bytes_max: 16 << 10, ..RecordLimits::default() }
}

fn log(dir: &Path, limits: RecordLimits) -> RecordLog {
    // The thread of a log that was closed gives its lock back once it has ended.
    let deadline = Instant::now() + FLUSH;
    loop {
        match RecordLog::open(dir, limits) {
            Ok(log) => return log,
            Err(error) => assert!(Instant::now() < deadline, "{error}"),
        }
        std::thread::yield_now();
    }
}

fn request(number: u64, status: u16) -> Record {
    Record::new(RecordLevel::Warn, "request", "Not found")
        .of_request(format!("r-{number}").into())
        .by(Some("user ada".into()))
        .with("status", status)
        .with("route", "/api/{collection}/{id}")
}

#[test]
fn records_are_found_by_each_of_their_properties() {
    let folder = tempfile::tempdir().unwrap();
    let log = log(folder.path(), small());
    for number in 0..200 {
        log.write(request(number, if number % 2 == 0 { 404 } else { 500 }));
        let line = Record::new(RecordLevel::Info, "aerodb_raft::propose", "this node leads");
        log.write(line.with("term", number));
        if number % 40 == 39 {
            log.flush(FLUSH);
        }
    }
    let count = |query: RecordQuery| log.search(&query).unwrap().records.len();
    assert!(files::list(folder.path()).unwrap().len() > 2, "some files are compressed");
    assert_eq!(count(query()), 400);
    let newest = log.search(&RecordQuery { limit: 2, ..query() }).unwrap();
    assert_eq!(newest.records[0].name, "aerodb_raft::propose");
    assert_eq!(newest.records[1].request_id.as_deref(), Some("r-199"));
    assert!(newest.records[0].time > newest.records[1].time);
    for (expected, query) in [
        (200, RecordQuery { level: Some(RecordLevel::Warn), ..query() }),
        (200, RecordQuery { name: Some("request".into()), ..query() }),
        (200, RecordQuery { name: Some("aerodb_raft".into()), ..query() }),
        (0, RecordQuery { name: Some("aerodb_ra".into()), ..query() }),
        (1, RecordQuery { request_id: Some("r-19".into()), ..query() }),
        (200, RecordQuery { caller: Some("user ada".into()), ..query() }),
        (100, RecordQuery { status: Some("404".parse().unwrap()), ..query() }),
        (100, RecordQuery { status: Some("5xx".parse().unwrap()), ..query() }),
        (200, RecordQuery { text: Some("NODE leads".into()), ..query() }),
        (200, RecordQuery { text: Some("{collection}".into()), ..query() }),
    ] {
        assert_eq!(count(query.clone()), expected, "{query:?}");
    }
    let middle = log.search(&query()).unwrap().records[150].time;
    assert_eq!(count(RecordQuery { since: Some(middle), ..query() }), 151);
    assert_eq!(count(RecordQuery { until: Some(middle), ..query() }), 249);
}

#[test]
fn pages_of_records_continue_one_another() {
    let folder = tempfile::tempdir().unwrap();
    let log = log(folder.path(), small());
    (0..1_000).for_each(|number| log.write(request(number, 404)));
    log.flush(FLUSH);
    let (mut until, mut found) = (None, Vec::new());
    loop {
        // No time at all: each page looks at a few lines, and says how far it came.
        let asked = RecordQuery { until, limit: 70, time_ms_max: 0, ..query() };
        let page = log.search(&asked).unwrap();
        found.extend(page.records.into_iter().map(|record| record.request_id.unwrap()));
        match page.searched_to {
            Some(to) => until = Some(to),
            None => break,
        }
    }
    let expected: Vec<_> = (0..1_000).rev().map(|number| format!("r-{number}")).collect();
    assert_eq!(found, expected);
}

#[test]
fn store_of_records_survives_its_process_and_keeps_its_bounds() {
    let folder = tempfile::tempdir().unwrap();
    let first = log(folder.path(), small());
    first.write(request(1, 404));
    first.flush(FLUSH);
    assert!(RecordLog::open(folder.path(), small()).is_err(), "a second process has no access");
    drop(first);
    // The process was killed in the middle of a line.
    let left = files::list(folder.path()).unwrap().remove(0);
    let cut = [fs::read(&left.path).unwrap(), br#"{"time":"2026-12"#.to_vec()].concat();
    fs::write(&left.path, cut).unwrap();
    let second = log(folder.path(), small());
    second.write(request(2, 404));
    second.flush(FLUSH);
    let found = second.search(&query()).unwrap().records;
    let ids: Vec<_> = found.iter().filter_map(|record| record.request_id.as_deref()).collect();
    assert_eq!(ids, ["r-2", "r-1"]);
    // Far more than it holds: the oldest go.
    for number in 0..200_000_u64 {
        second.write(request(number.wrapping_mul(0x9e37_79b9_7f4a_7c15), 404));
        if number % 10_000 == 0 {
            second.flush(FLUSH);
        }
    }
    second.flush(FLUSH);
    let bytes: u64 = files::list(folder.path()).unwrap().iter().map(|file| file.bytes).sum();
    assert!((small().bytes_max / 2..=small().bytes_max).contains(&bytes), "{bytes}");
}

#[test]
fn records_that_find_no_place_are_counted() {
    let folder = tempfile::tempdir().unwrap();
    let limits = RecordLimits { queued_bytes_max: 0, ..small() };
    let log = log(folder.path(), limits);
    let registry = prometheus::Registry::new();
    log.register(&registry).unwrap();
    let id: Arc<str> = "r".into();
    (0..5).for_each(|_| log.write(request(1, 404).of_request(id.clone())));
    let figures = prometheus::TextEncoder::new().encode_to_string(&registry.gather()).unwrap();
    assert!(figures.contains("aerodb_records_dropped_total 5"), "{figures}");
    log.flush(FLUSH);
    assert!(log.search(&query()).unwrap().records.is_empty());
}

#[test]
fn removed_file_of_records_is_begun_anew() {
    let folder = tempfile::tempdir().unwrap();
    let log = log(folder.path(), small());
    log.write(request(1, 404));
    log.flush(FLUSH);
    for file in files::list(folder.path()).unwrap() {
        fs::remove_file(file.path).unwrap();
    }
    log.write(request(2, 404));
    log.flush(FLUSH);
    let found = log.search(&query()).unwrap().records;
    assert_eq!(found.len(), 1);
    assert_eq!(found[0].request_id.as_deref(), Some("r-2"));
}
