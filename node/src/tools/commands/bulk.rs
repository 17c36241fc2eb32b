//! `aerodb delete` and `aerodb update`: all documents that a filter matches, however many, part by
//! part.

mod cascade;

use std::time::Duration;

use clap::Args;
use indicatif::ProgressBar;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};

use super::query_args::filter;
use crate::shared::client::{ApiRequest, ClusterClient, ConnectArgs, Error, segment};
use crate::shared::exit::{self, UserError};
use crate::shared::keys::random_key;
use crate::shared::output::CommandOutput;
use crate::shared::units;
use crate::tools::progress_bar::build_bar;

/// Which documents, and how they are gone through.
#[derive(Debug, Args)]
struct BulkArgs {
    /// Collection name
    collection: String,
    /// Document filter, such as '{"age": {"$gte": 21}}'; use '{}' to match all
    #[arg(long, short, value_name = "JSON")]
    filter: String,
    /// Count the matching documents without changing them
    #[arg(long)]
    dry_run: bool,
    /// Number of documents to change per revision, at most 2000
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=2_000))]
    batch_size: u32,
    /// Resume from the cursor printed by an earlier run
    #[arg(long, value_name = "CURSOR")]
    cursor: Option<String>,
    /// Idempotency key that makes the command safe to retry [default: random]
    #[arg(long, value_name = "KEY")]
    idempotency_key: Option<String>,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Documents that go.
#[derive(Debug, Args)]
#[command(after_help = r#"Examples:
  aerodb delete sessions --filter '{"ended_at": {"$lt": "2026-01-01T00:00:00Z"}}'
  aerodb delete auth.users --filter '{"id": "USER_ID"}' --cascade"#)]
pub(crate) struct DeleteCommand {
    #[command(flatten)]
    which: BulkArgs,
    /// Delete any number of descendants first, in batches. This is not atomic; run the command
    /// again to resume
    #[arg(long, conflicts_with_all = ["cursor", "idempotency_key"])]
    cascade: bool,
    /// Skip the confirmation prompt
    #[arg(long, short)]
    yes: bool,
}

/// Documents that change.
#[derive(Debug, Args)]
#[command(after_help = r#"Examples:
  aerodb update cities --filter '{"country": "CZ"}' --set country_name=Czechia --unset old_name
  aerodb update cities --filter '{}' --patch '{"$inc": {"version": 1}}'"#)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
pub(crate) struct UpdateCommand {
    #[command(flatten)]
    which: BulkArgs,
    /// Set a field, given as a path such as address.city. The value is parsed as JSON if possible,
    /// otherwise as a string (repeatable)
    #[arg(long, value_name = "FIELD=VALUE", group = "change", value_parser = assignment)]
    set: Vec<(String, Value)>,
    /// Remove a field (repeatable)
    #[arg(long, value_name = "FIELD", group = "change")]
    unset: Vec<String>,
    /// A JSON Merge Patch, or update operators such as '{"$inc": {"n": 1}}'
    #[arg(long, value_name = "JSON", group = "change", conflicts_with_all = ["set", "unset"])]
    patch: Option<String>,
}

fn assignment(text: &str) -> Result<(String, Value), String> {
    let (path, value) = text
        .split_once('=')
        .filter(|(path, _)| !path.is_empty())
        .ok_or("expected FIELD=VALUE, such as city=Oslo")?;
    Ok((path.to_owned(), serde_json::from_str(value).unwrap_or_else(|_| Value::from(value))))
}

/// Deletes, after a question.
pub(crate) async fn delete(command: DeleteCommand, output: CommandOutput) -> anyhow::Result<()> {
    let DeleteCommand { which, cascade, yes } = command;
    let work = BulkChange::new(&which, None, output)?;
    if cascade {
        output.note(format_args!("warning: {}", cascade::NOT_ATOMIC));
    }
    let question =
        format!("Delete the documents in {} that match {}?", which.collection, which.filter);
    if !which.dry_run && !yes && !output.confirm(&question)? {
        return Err(UserError::usage("nothing was deleted")
            .why("the operation was not confirmed")
            .remedy("enter y or pass --yes; use --dry-run to count the matching documents")
            .into());
    }
    if cascade {
        cascade::run(&which, &work.filter, &work.client, output).await
    } else if which.dry_run {
        work.count().await
    } else {
        work.run().await
    }
}

/// Changes.
pub(crate) async fn update(command: UpdateCommand, output: CommandOutput) -> anyhow::Result<()> {
    let change = command.change()?;
    let work = BulkChange::new(&command.which, Some(change), output)?;
    if command.which.dry_run { work.count().await } else { work.run().await }
}

impl UpdateCommand {
    /// The body of each request.
    fn change(&self) -> Result<Box<RawValue>, UserError> {
        if let Some(patch) = &self.patch {
            return serde_json::from_str(patch).map_err(|error| {
                UserError::usage("the patch is not valid JSON").why(error.to_string()).remedy(
                    r#"enclose it in single quotes, with field names in double quotes: --patch '{"n": 1}'"#,
                )
            });
        }
        let mut operators = Map::new();
        if !self.set.is_empty() {
            operators.insert("$set".to_owned(), self.set.iter().cloned().collect());
        }
        if !self.unset.is_empty() {
            operators.insert(
                "$unset".to_owned(),
                self.unset.iter().map(|path| (path.clone(), json!(1))).collect(),
            );
        }
        serde_json::value::to_raw_value(&operators)
            .map_err(|error| UserError::usage(error.to_string()))
    }
}

/// Answer of a node for a part.
#[derive(Deserialize)]
struct BulkAnswer {
    matched: u64,
    modified: u64,
    revision: u64,
    next_cursor: Option<String>,
}

/// Change to all matching documents.
struct BulkChange<'a> {
    which: &'a BulkArgs,
    filter: Box<RawValue>,
    /// None deletes.
    change: Option<Box<RawValue>>,
    client: ClusterClient,
    output: CommandOutput,
}

impl<'a> BulkChange<'a> {
    fn new(
        which: &'a BulkArgs,
        change: Option<Box<RawValue>>,
        output: CommandOutput,
    ) -> Result<Self, UserError> {
        let (filter, client) = (filter(&which.filter)?, which.connect.patient_client()?);
        Ok(Self { which, filter, change, client, output })
    }

    /// How many documents match now.
    async fn matching(&self) -> Result<u64, Error> {
        let path = format!("/api/{}/query", segment(&self.which.collection));
        let query = json!({"filter": self.filter, "limit": 1, "count": "exact"});
        let call = ApiRequest::read_with_body(path).raw_json(query.to_string());
        let answer: Value = self.client.send(&call).await?.json()?;
        Ok(answer["count"].as_u64().unwrap_or_default())
    }

    async fn count(&self) -> anyhow::Result<()> {
        let matched = self.matching().await?;
        let value = json!({"matched": matched, "modified": 0, "complete": false});
        let text = || format!("{} would be {}", units::plural(matched, "document"), self.done());
        Ok(self.output.result(&value, text)?)
    }

    /// Goes through all parts, each at a revision of its own.
    async fn run(&self) -> anyhow::Result<()> {
        let key = self.which.idempotency_key.clone().unwrap_or_else(random_key);
        let bar = self.bar().await?;
        let (mut matched, mut modified) = (0, 0);
        let mut cursor = self.which.cursor.clone();
        let revision = loop {
            let sent = tokio::select! {
                sent = self.part(cursor.as_deref(), &key) => sent.map_err(anyhow::Error::from),
                _ = tokio::signal::ctrl_c() => Err(UserError::failed("interrupted by a signal").into()),
            };
            let part = match sent {
                Ok(part) => part,
                Err(error) => {
                    bar.finish_and_clear();
                    return Err(self.stopped(&error, matched, cursor.as_deref(), &key).into());
                }
            };
            (matched, modified) = (matched + part.matched, modified + part.modified);
            bar.set_position(matched);
            cursor = part.next_cursor;
            if cursor.is_none() {
                break part.revision;
            }
        };
        bar.finish_and_clear();
        let value = json!({"matched": matched, "modified": modified, "revision": revision, "complete": true});
        let text = || match (&self.change, matched == modified) {
            (Some(_), false) => {
                format!(
                    "{} matched, {} changed",
                    units::plural(matched, "document"),
                    units::count(modified)
                )
            }
            _ => format!("{} {}", units::plural(modified, "document"), self.done()),
        };
        Ok(self.output.result(&value, text)?)
    }

    async fn part(&self, cursor: Option<&str>, key: &str) -> Result<BulkAnswer, Error> {
        let path = format!("/api/{}", segment(&self.which.collection));
        let call = match &self.change {
            None => ApiRequest::delete(path),
            Some(change) => ApiRequest::patch(path).raw_json(change.get().to_owned()),
        };
        let call = call
            .query("filter", self.filter.get())
            .query("limit", self.which.batch_size.to_string())
            .maybe_query("cursor", cursor)
            // One for each part: they have cursors of their own.
            .idempotency_key(part_key(key, cursor));
        self.client.send(&call).await?.json()
    }

    /// The parts before are done, and that one may be.
    fn stopped(
        &self,
        error: &anyhow::Error,
        matched: u64,
        cursor: Option<&str>,
        key: &str,
    ) -> UserError {
        let from = cursor.map(|cursor| format!(" --cursor '{cursor}'")).unwrap_or_default();
        let problem = error.downcast_ref::<Error>().and_then(Error::problem);
        let remedy = match problem.map(|problem| problem.code()) {
            Some(code) if code == "too_large" && self.change.is_none() => {
                format!(
                    "to resume with smaller batches, rerun the command with --batch-size \
                     100{from}; if a document has too many descendants, use --cascade instead"
                )
            }
            Some(code) if code == "too_large" => {
                format!(
                    "to resume with smaller batches, rerun the command with --batch-size 100{from}"
                )
            }
            _ => format!(
                "to resume without applying any change twice, rerun the command with{from} \
                 --idempotency-key {key}"
            ),
        };
        let what = format!("stopped after {}", units::plural(matched, "document"));
        UserError::failed(what)
            .why(error.to_string())
            .remedy(remedy)
            .with_exit(exit::code_of(error))
    }

    fn done(&self) -> &'static str {
        if self.change.is_some() { "changed" } else { "deleted" }
    }

    /// The progress bar; hidden where the output shows no progress.
    async fn bar(&self) -> Result<ProgressBar, Error> {
        if !self.output.shows_progress() {
            return Ok(ProgressBar::hidden());
        }
        let template = "{bar:30} {percent:>3} %  {human_pos} documents  {eta} left";
        let bar = build_bar(Some(self.matching().await?), template);
        bar.enable_steady_tick(Duration::from_millis(200));
        Ok(bar)
    }
}

/// A key has at most 255 characters, and an id may be half as long by itself.
fn part_key(key: &str, cursor: Option<&str>) -> String {
    use sha2::{Digest, Sha256};
    let digest = Sha256::digest(cursor.unwrap_or_default());
    let part = hex::encode(&digest[..16]);
    format!("{key}#{part}")
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct UpdateCommandLine {
        #[command(flatten)]
        update: UpdateCommand,
    }

    fn change(flags: &[&str]) -> Result<String, String> {
        let command = ["x", "c", "--filter", "{}"].iter().chain(flags);
        let alone =
            UpdateCommandLine::try_parse_from(command).map_err(|error| error.to_string())?;
        alone
            .update
            .change()
            .map(|change| change.get().to_owned())
            .map_err(|advice| advice.to_string())
    }

    #[test]
    fn update_flags_become_a_change() {
        let flags = [
            "--set", "a.b=1", "--set", "l=[1]", "--set", "t=a=b", "--set", "zip=0150", "--unset",
            "x",
        ];
        let expected = r#"{"$set":{"a.b":1,"l":[1],"t":"a=b","zip":"0150"},"$unset":{"x":1}}"#;
        assert_eq!(change(&flags).as_deref(), Ok(expected));
        assert_eq!(change(&["--patch", r#"{"a": 1.50}"#]).as_deref(), Ok(r#"{"a": 1.50}"#));
        for wrong in [
            &[][..],
            &["--set", "a"],
            &["--set", "=1"],
            &["--patch", "{a:1}"],
            &["--patch", "{}", "--unset", "a"],
        ] {
            assert!(change(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn bulk_parts_have_idempotency_keys_of_their_own() {
        let keys = [None, Some("after:a"), Some("after:b")].map(|cursor| part_key("k", cursor));
        assert!(
            keys[0] != keys[1] && keys[1] != keys[2] && keys.iter().all(|key| key.len() == 34),
            "{keys:?}"
        );
    }
}
