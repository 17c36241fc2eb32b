//! Finds records, the newest first, in a bounded time.

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::str::FromStr;
use std::time::{Duration, Instant};

use memchr::memmem::Finder;
use memchr::memrchr;
use serde::{Deserialize, Serialize};

use super::files;
use super::record::{RecordLevel, RecordLine};
use super::time::{RecordTime, TIME_BYTES};

/// How a line begins.
const LINE_BEGIN: &[u8] = br#"{"time":""#;
/// Lines between two looks at the clock.
const LOOK_LINES: usize = 256;
/// Bytes of the lines of a page: it has to fit a message between nodes.
const PAGE_BYTES_MAX: usize = 4 << 20;
/// The last lines of a file may have made it longer than its bound.
const FILE_BYTES_SPARE: usize = 2 << 20;

/// A status of answers, or a class of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StatusFilter {
    /// This status.
    Exact(u16),
    /// Such as 5 for `5xx`.
    Class(u16),
}

impl FromStr for StatusFilter {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let class = text.strip_suffix("xx").or_else(|| text.strip_suffix("XX"));
        let number = |text: &str| text.parse::<u16>().map_err(|_| ());
        match class {
            Some(class) => number(class).and_then(|class| match class {
                1..=5 => Ok(Self::Class(class)),
                _ => Err(()),
            }),
            None => number(text).and_then(|status| match status {
                100..=599 => Ok(Self::Exact(status)),
                _ => Err(()),
            }),
        }
    }
}

/// What is looked for; all conditions hold together.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RecordQuery {
    /// Not before this time.
    #[serde(default)]
    pub since: Option<RecordTime>,
    /// Before this time.
    #[serde(default)]
    pub until: Option<RecordTime>,
    /// Of this level or a higher one.
    #[serde(default)]
    pub level: Option<RecordLevel>,
    /// Records of this name; for modules those below it, too.
    #[serde(default)]
    pub name: Option<String>,
    /// Of this request.
    #[serde(default)]
    pub request_id: Option<String>,
    /// Of this caller.
    #[serde(default)]
    pub caller: Option<String>,
    /// With this status.
    #[serde(default)]
    pub status: Option<StatusFilter>,
    /// With this text anywhere, in upper or lower case.
    #[serde(default)]
    pub text: Option<String>,
    /// Records at most.
    pub limit: usize,
    /// Milliseconds at most.
    pub time_ms_max: u64,
}

/// Records, the newest first.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RecordPage {
    /// The records.
    pub records: Vec<RecordLine>,
    /// All records from this time on were looked at; none: all that there are.
    pub searched_to: Option<RecordTime>,
    /// The newest record that was looked at, whether it is looked for or not.
    #[serde(default)]
    pub newest: Option<RecordTime>,
}

/// The time of the first of `lines`.
pub(super) fn time_of(lines: &[u8]) -> Option<&str> {
    let time = lines.strip_prefix(LINE_BEGIN)?.get(..TIME_BYTES)?;
    std::str::from_utf8(time).ok()
}

/// The time of the newest record in `dir`: later ones are not older, whatever the clock says.
pub(super) fn last_time(dir: &Path) -> io::Result<RecordTime> {
    let Some(newest) = files::list(dir)?.pop() else { return Ok(RecordTime::default()) };
    let content = newest.read(usize::MAX)?;
    let last = lines_backwards(&content).find_map(|line| time_of(line)?.parse().ok());
    Ok(last.unwrap_or(newest.start))
}

/// Searches the files in `dir`, each of about `file_bytes_max` at most.
pub(super) fn search(
    dir: &Path,
    file_bytes_max: usize,
    query: &RecordQuery,
) -> io::Result<RecordPage> {
    let deadline = Instant::now() + Duration::from_millis(query.time_ms_max);
    let matcher = RecordMatcher::new(query);
    let (mut page, mut bytes) = (RecordPage::default(), 0);
    let mut files: VecDeque<_> = files::list(dir)?.into();
    while let Some(file) = files.pop_back() {
        if query.until.is_some_and(|until| file.start >= until) {
            continue;
        }
        let content = file.read(file_bytes_max + FILE_BYTES_SPARE)?;
        let mut looked_at = 0;
        for line in lines_backwards(&content) {
            let Some(time) = time_of(line) else { continue };
            if matcher.until.as_deref().is_some_and(|until| time >= until) {
                continue;
            }
            if page.newest.is_none() {
                page.newest = time.parse().ok();
            }
            if matcher.since.as_deref().is_some_and(|since| time < since) {
                return Ok(page);
            }
            looked_at += 1;
            if looked_at % LOOK_LINES == 0 && Instant::now() >= deadline {
                // This line is left for the next page.
                page.searched_to = time.parse().ok().map(RecordTime::next);
                return Ok(page);
            }
            if let Some(record) = matcher.find(line) {
                bytes += line.len();
                let time = record.time;
                page.records.push(record);
                if page.records.len() >= query.limit || bytes >= PAGE_BYTES_MAX {
                    page.searched_to = Some(time);
                    return Ok(page);
                }
            }
        }
        let is_older_wanted = query.since.is_none_or(|since| file.start > since);
        if !is_older_wanted {
            return Ok(page);
        }
        if Instant::now() >= deadline && !files.is_empty() {
            page.searched_to = Some(file.start);
            return Ok(page);
        }
    }
    Ok(page)
}

/// Whole lines, the last one first.
fn lines_backwards(content: &[u8]) -> impl Iterator<Item = &[u8]> {
    // What follows the last line break is not written to its end yet.
    let mut rest = memrchr(b'\n', content).map(|end| &content[..end]);
    std::iter::from_fn(move || {
        let lines = rest?;
        let (line, before) = match memrchr(b'\n', lines) {
            Some(end) => (&lines[end + 1..], Some(&lines[..end])),
            None => (lines, None),
        };
        rest = before;
        Some(line)
    })
}

/// A query, made ready to look at many lines.
struct RecordMatcher<'q> {
    query: &'q RecordQuery,
    since: Option<String>,
    until: Option<String>,
    /// What a line has to contain as it is written.
    written: Vec<Finder<'static>>,
    text: Option<String>,
}

impl<'q> RecordMatcher<'q> {
    fn new(query: &'q RecordQuery) -> Self {
        let ids = [&query.request_id, &query.caller, &query.name].into_iter().flatten();
        let written = ids.filter_map(|text| serde_json::to_string(text).ok()).map(|text| {
            // Without the closing quote: a name stands for the modules below it, too.
            Finder::new(&text.as_bytes()[..text.len() - 1]).into_owned()
        });
        Self {
            query,
            since: query.since.as_ref().map(ToString::to_string),
            until: query.until.as_ref().map(ToString::to_string),
            written: written.collect(),
            text: query.text.as_ref().map(|text| text.to_lowercase()),
        }
    }

    /// The record in `line`, if it is looked for.
    fn find(&self, line: &[u8]) -> Option<RecordLine> {
        if !self.written.iter().all(|text| text.find(line).is_some()) {
            return None;
        }
        // A line that was cut off by the node's end is none.
        let record: RecordLine = serde_json::from_slice(line).ok()?;
        let query = self.query;
        let is_wanted = query.level.is_none_or(|level| record.level >= level)
            && query.name.as_ref().is_none_or(|name| is_below(&record.name, name))
            && query.request_id.as_ref().is_none_or(|id| record.request_id.as_ref() == Some(id))
            && query.caller.as_ref().is_none_or(|caller| record.caller.as_ref() == Some(caller))
            && query.status.is_none_or(|status| has_status(&record, status))
            && self.text.as_ref().is_none_or(|text| {
                record.texts().any(|found| found.to_lowercase().contains(text.as_str()))
            });
        is_wanted.then_some(record)
    }
}

/// Whether `name` is `wanted`, or a module in it.
fn is_below(name: &str, wanted: &str) -> bool {
    name.strip_prefix(wanted).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

fn has_status(record: &RecordLine, wanted: StatusFilter) -> bool {
    let status = record.fields.get("status").and_then(serde_json::Value::as_u64);
    status.is_some_and(|status| match wanted {
        StatusFilter::Exact(wanted) => status == u64::from(wanted),
        StatusFilter::Class(class) => status / 100 == u64::from(class),
    })
}

#[cfg(test)]
mod tests;
