//! A query as flags: `aerodb query` asks it, `aerodb explain` asks how it would be answered.

use std::convert::Infallible;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::shared::client::ApiRequest;
use crate::shared::exit::UserError;
use crate::shared::units;

/// Read consistency options.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum ConsistencyArg {
    /// Reflects every previously acknowledged write.
    Linearizable,
    /// Reflects all writes up to a previously observed revision.
    Session,
    /// Reads the node's local state and reports its staleness.
    Stale,
}

impl ConsistencyArg {
    /// The word for it in a request.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Linearizable => "linearizable",
            Self::Session => "session",
            Self::Stale => "stale",
        }
    }
}

/// How exactly all that match are counted.
#[derive(Clone, Copy, Debug, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum CountArg {
    /// Count every matching document.
    Exact,
    /// Estimate the count from the returned page.
    Estimated,
}

/// Which documents, or which figures of them.
#[derive(Debug, Args)]
pub(crate) struct QueryArgs {
    /// Document filter, such as '{"age": {"$gte": 21}}'
    #[arg(long, short, value_name = "JSON")]
    filter: Option<String>,
    /// Comma-separated fields to return, such as name,address.city [default: all]
    #[arg(long, short, value_name = "FIELDS", conflicts_with_all = ["group_by", "aggregate", "distinct"])]
    select: Option<String>,
    /// Sort order, such as age.desc,name.asc [default: by ID]
    #[arg(long, value_name = "FIELDS")]
    order: Option<String>,
    /// Maximum number of results, at most 1000
    #[arg(long, short, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1000))]
    limit: u32,
    /// Number of results to skip
    #[arg(long, value_name = "N", conflicts_with = "cursor")]
    offset: Option<u64>,
    /// Pagination cursor (next_cursor from the previous page)
    #[arg(long, value_name = "CURSOR")]
    cursor: Option<String>,
    /// Also count all matching documents. The count is exact by default
    #[arg(long, value_name = "MODE", num_args = 0..=1, require_equals = true, default_missing_value = "exact")]
    count: Option<CountArg>,
    /// Comma-separated fields to group by, such as city,address.street
    #[arg(long, value_name = "FIELDS", value_delimiter = ',')]
    group_by: Vec<String>,
    /// Aggregate to compute per group, or over all matches: total=sum:amount, n=count. Supports
    /// count, sum, avg, min and max (repeatable)
    #[arg(long, short, value_name = "NAME=FUNCTION:FIELD", value_parser = figure)]
    aggregate: Vec<AggregateArg>,
    /// Return the distinct combinations of values in these fields
    #[arg(long, value_name = "FIELDS", value_delimiter = ',', conflicts_with_all = ["group_by", "aggregate"])]
    distinct: Vec<String>,
    /// Read consistency level [default: linearizable]
    #[arg(long, value_enum)]
    consistency: Option<ConsistencyArg>,
    /// Minimum revision to read, with --consistency session
    #[arg(long, value_name = "REVISION")]
    min_revision: Option<u64>,
    /// Maximum staleness, with --consistency stale
    #[arg(long, value_name = "TIME", value_parser = units::parse_duration)]
    max_staleness: Option<Duration>,
    /// Read the collection as of a revision or snapshot
    #[arg(long, value_name = "REVISION|SNAPSHOT")]
    as_of: Option<AsOf>,
    /// Query timeout, such as 500ms or 2m [default and maximum: the node's limit, 30s unless
    /// configured]
    #[arg(long, value_name = "TIME", value_parser = units::parse_duration)]
    timeout: Option<Duration>,
}

/// The body of a query request; options that are not given are left out.
#[derive(Serialize)]
struct QueryRequestBody<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    filter: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    select: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    order: Option<&'a str>,
    limit: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    offset: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cursor: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<CountArg>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    group_by: &'a [String],
    #[serde(skip_serializing_if = "serde_json::Map::is_empty")]
    aggregates: serde_json::Map<String, serde_json::Value>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    distinct: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    as_of: Option<AsOf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    timeout_ms: Option<u128>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    analyze: bool,
}

impl QueryArgs {
    /// The request that asks `path` for it. `analyze` is for explanations only.
    pub(super) fn call(&self, path: String, analyze: bool) -> anyhow::Result<ApiRequest> {
        let call = ApiRequest::read_with_body(path)
            .json(&self.body(analyze)?)?
            .maybe_query("consistency", self.consistency.map(ConsistencyArg::as_str))
            .maybe_query(
                "max_staleness_ms",
                self.max_staleness.map(|time| time.as_millis().to_string()),
            );
        Ok(match self.min_revision {
            Some(revision) => call.header("aerodb-min-revision", revision.to_string()),
            None => call,
        })
    }

    fn body(&self, analyze: bool) -> Result<QueryRequestBody<'_>, UserError> {
        let mut aggregates = serde_json::Map::new();
        for AggregateArg { name, function, of } in &self.aggregate {
            if aggregates.insert(name.clone(), serde_json::json!({ *function: of })).is_some() {
                return Err(UserError::usage(format!("duplicate aggregate name '{name}'")));
            }
        }
        Ok(QueryRequestBody {
            filter: self.filter.as_deref().map(filter).transpose()?,
            select: self.select.as_deref(),
            order: self.order.as_deref(),
            limit: self.limit,
            offset: self.offset,
            cursor: self.cursor.as_deref(),
            count: self.count,
            group_by: &self.group_by,
            aggregates,
            distinct: &self.distinct,
            as_of: self.as_of.clone(),
            timeout_ms: self.timeout.map(|time| time.as_millis()),
            analyze,
        })
    }

    /// How long a node may work on it, if that was said.
    pub(super) fn timeout(&self) -> Option<Duration> {
        self.timeout
    }

    /// Whether it asks for figures rather than documents.
    pub(super) fn is_grouped(&self) -> bool {
        !(self.group_by.is_empty() && self.aggregate.is_empty() && self.distinct.is_empty())
    }

    /// The fields by which groups are made.
    pub(super) fn grouped_by(&self) -> &[String] {
        if self.distinct.is_empty() { &self.group_by } else { &self.distinct }
    }

    /// The columns of a table of the answer, in the order in which they were asked for; none when
    /// all fields were.
    pub(super) fn columns(&self) -> Vec<&str> {
        let fields = self.select.iter().flat_map(|select| select.split(',')).map(str::trim);
        let figures = self.aggregate.iter().map(|figure| figure.name.as_str());
        self.grouped_by().iter().map(String::as_str).chain(figures).chain(fields).collect()
    }

    /// Sort order; `None` for order by id.
    pub(super) fn order(&self) -> Option<&str> {
        self.order.as_deref().filter(|order| !order.is_empty())
    }

    /// Whether not every document is meant.
    pub(super) fn is_filtered(&self) -> bool {
        self.filter.is_some()
    }

    /// How many are passed over, and how many are taken then.
    pub(super) fn page(&self) -> (u64, u64) {
        (self.offset.unwrap_or(0), self.limit.into())
    }

    /// Whether all that match are counted.
    pub(super) fn is_counted(&self) -> bool {
        self.count.is_some()
    }
}

/// A filter that is not even JSON is found here, where the shell's quoting can be explained. It is
/// sent as it is written.
pub(crate) fn filter(text: &str) -> Result<Box<RawValue>, UserError> {
    serde_json::from_str(text).map_err(|error| {
        UserError::usage("the filter is not valid JSON")
            .why(error.to_string())
            .remedy(r#"enclose it in single quotes, with field names in double quotes: --filter '{"age": {"$gte": 21}}'"#)
    })
}

/// A figure of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
struct AggregateArg {
    name: String,
    function: &'static str,
    /// The field that it is made of, or `*`.
    of: String,
}

/// Reads `total=sum:amount`. A count needs no field.
fn figure(text: &str) -> Result<AggregateArg, String> {
    let (name, figure) = text
        .split_once('=')
        .filter(|(name, _)| !name.is_empty())
        .ok_or("missing aggregate name: expected NAME=FUNCTION:FIELD, such as total=sum:amount")?;
    let (function, of) = figure.split_once(':').unwrap_or((figure, ""));
    let function = ["count", "sum", "avg", "min", "max"]
        .into_iter()
        .find(|known| *known == function)
        .ok_or_else(|| {
            format!("unknown aggregate function '{function}': expected count, sum, avg, min or max")
        })?;
    let of = match of {
        "" if function == "count" => "*",
        "" => return Err(format!("{function} requires a field: {name}={function}:amount")),
        "*" if function != "count" => {
            return Err(format!("{function} requires a field; only count accepts *"));
        }
        of => of,
    };
    Ok(AggregateArg { name: name.to_owned(), function, of: of.to_owned() })
}

/// A revision, or the name of a snapshot that stands for one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum AsOf {
    Revision(u64),
    Snapshot(String),
}

impl FromStr for AsOf {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(text.parse().map_or_else(|_| Self::Snapshot(text.to_owned()), Self::Revision))
    }
}

impl fmt::Display for AsOf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Revision(revision) => revision.fmt(f),
            Self::Snapshot(name) => name.fmt(f),
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct QueryCommandLine {
        #[command(flatten)]
        question: QueryArgs,
    }

    /// The question that these flags ask.
    pub(crate) fn question(flags: &[&str]) -> Result<QueryArgs, clap::Error> {
        QueryCommandLine::try_parse_from(["x"].iter().chain(flags)).map(|alone| alone.question)
    }

    fn body(flags: &[&str]) -> String {
        serde_json::to_string(&question(flags).unwrap().body(false).unwrap()).unwrap()
    }

    #[test]
    fn query_flags_become_a_request_body() {
        assert_eq!(body(&[]), r#"{"limit":20}"#);
        assert_eq!(
            body(&[
                "-f",
                r#"{"a": 1.50}"#,
                "-s",
                "a,b.c",
                "--order",
                "a.desc",
                "-l",
                "5",
                "--offset",
                "2",
                "--count"
            ]),
            r#"{"filter":{"a": 1.50},"select":"a,b.c","order":"a.desc","limit":5,"offset":2,"count":"exact"}"#
        );
        assert_eq!(
            body(&[
                "--group-by",
                "city,a.b",
                "-a",
                "n=count",
                "-a",
                "t=sum:x",
                "--count=estimated",
                "--as-of",
                "7"
            ]),
            r#"{"limit":20,"count":"estimated","group_by":["city","a.b"],"aggregates":{"n":{"count":"*"},"t":{"sum":"x"}},"as_of":7}"#
        );
        assert_eq!(
            body(&["--distinct", "city", "--timeout", "1.5s"]),
            r#"{"limit":20,"distinct":["city"],"timeout_ms":1500}"#
        );
    }

    #[test]
    fn conflicting_query_flags_are_refused() {
        for flags in [
            &["--distinct", "a", "--group-by", "b"][..],
            &["--select", "a", "--group-by", "b"],
            &["--offset", "1", "--cursor", "c"],
            &["-a", "n"],
            &["-a", "n=median:x"],
            &["-a", "=count"],
            &["-a", "t=sum"],
            &["-a", "t=sum:*"],
            &["--limit", "0"],
        ] {
            assert!(question(flags).is_err(), "{flags:?}");
        }
        assert!(question(&["-a", "n=count", "-a", "n=sum:x"]).unwrap().body(false).is_err());
    }

    #[test]
    fn a_filter_that_is_not_json_is_explained() {
        assert!(filter(r#"{"a":1}"#).is_ok());
        assert!(filter("{a:1}").unwrap_err().to_string().contains("single quotes"));
    }
}
