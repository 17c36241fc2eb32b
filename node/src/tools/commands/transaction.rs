//! `aerodb transaction`: several operations, all of them or none; from a file, or decided by a
//! program that runs again whenever the documents have changed meanwhile.

mod program;

use std::path::{Path, PathBuf};

use clap::Args;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::text;
use crate::shared::client::{
    ConnectArgs, DocumentAddress, ReadSet, TransactOutcome, resend, transact,
};
use crate::shared::exit::UserError;
use crate::shared::keys::random_key;
use crate::shared::output::{Align, CommandOutput, TextTable, cell};
use crate::shared::units;

/// Default of --retries.
const RETRIES_DEFAULT: u32 = 10;

/// The operations, or what decides about them.
#[derive(Debug, Args)]
#[command(
    after_help = r#"The file contains an array of operations, or an object that wraps the array:
  [{"op":"patch","collection":"acct","id":"a1","patch":{"$inc":{"n":-5}},"if":{"n":{"$gte":5}}},
   {"op":"patch","collection":"acct","id":"a2","patch":{"$inc":{"n":5}}}]

Read-modify-write, retried automatically after a conflict:
  aerodb transaction --read acct/a1 --read acct/a2 --build \
    'jq "[.documents[] | {op:\"put\", collection, id, document: (.document | .n = .n / 2)}]"'"#
)]
pub(crate) struct TransactionCommand {
    /// JSON file that contains the operations, or - for standard input
    #[arg(value_name = "FILE", required_unless_present = "read", conflicts_with = "read")]
    file: Option<PathBuf>,
    /// Document that the operations depend on. All such documents are read at the same revision
    /// (repeatable)
    #[arg(long, value_name = "COLLECTION/ID", value_parser = place, requires = "build")]
    read: Vec<DocumentAddress>,
    /// Shell command that reads {"revision", "documents": [{"collection", "id", "document"}]} from
    /// standard input and prints an array of operations; [] changes nothing. It may run more than
    /// once
    #[arg(long, value_name = "COMMAND", requires = "read")]
    build: Option<String>,
    /// Maximum number of retries after a conflict. A transaction from a file is retried only when
    /// an `if`, `if_exists` or `if_absent` condition fails, and never if the file specifies a
    /// revision [default: 0 with a file, 10 with --build]
    #[arg(long, value_name = "N")]
    retries: Option<u32>,
    /// Idempotency key. Repeating the command with the same key returns the original response
    /// [default: random]
    #[arg(long, value_name = "KEY", conflicts_with = "read")]
    idempotency_key: Option<String>,
    #[command(flatten)]
    connect: ConnectArgs,
}

fn place(text: &str) -> Result<DocumentAddress, String> {
    match text.split_once('/') {
        Some((collection, id)) if !collection.is_empty() && !id.is_empty() => {
            Ok(DocumentAddress { collection: collection.to_owned(), id: id.to_owned() })
        }
        _ => Err("expected COLLECTION/ID, such as acct/a1".to_owned()),
    }
}

/// Does it, and shows what came of each operation.
pub(crate) async fn run(command: TransactionCommand, output: CommandOutput) -> anyhow::Result<()> {
    let done = match (&command.file, &command.build) {
        (Some(file), _) => {
            let body = whole(file)?;
            let client = command.connect.client()?;
            let key = command.idempotency_key.clone().unwrap_or_else(random_key);
            resend(&client, &body, &key, command.retries.unwrap_or(0)).await?
        }
        (None, build) => {
            let build = build.as_deref().unwrap_or_default();
            let client = command.connect.client()?;
            let decide = async |seen: &ReadSet| {
                operations(&program::ask(build, seen).await?).map_err(Into::into)
            };
            transact(&client, &command.read, command.retries.unwrap_or(RETRIES_DEFAULT), decide)
                .await?
        }
    };
    show(&done, output)
}

fn show(done: &TransactOutcome, output: CommandOutput) -> anyhow::Result<()> {
    let Some(answer) = &done.answer else {
        let value = json!({"revision": null, "results": [], "attempts": done.attempts});
        return Ok(output.result(&value, || "nothing to do: no operations".to_owned())?);
    };
    let mut value: Value = answer.json()?;
    if let Some(results) = value["results"].as_array_mut() {
        results.truncate(done.operations);
    }
    value["attempts"] = done.attempts.into();
    Ok(output.result(&value, || render(&value))?)
}

fn render(answer: &Value) -> String {
    let columns = [
        ("op", Align::Left),
        ("document", Align::Left),
        ("", Align::Left),
        ("result", Align::Left),
    ];
    let mut table = TextTable::new(columns);
    let results = super::items(answer, "results");
    for result in results {
        let id = format!("{}/{}", cell(result.get("collection")), cell(result.get("id")));
        let created = if result["created"] == true { "created" } else { "" };
        let now = match &result["document"] {
            Value::Null => "not found".to_owned(),
            document => fields(document),
        };
        table.row([cell(result.get("op")), id, created.to_owned(), now]);
    }
    let mut text = format!("{table}\n\n{}", units::plural(results.len() as u64, "operation"));
    if let Some(revision) = answer["revision"].as_u64() {
        text.push_str(&format!(" at revision {revision}"));
    }
    if let Some(attempts @ 2..) = answer["attempts"].as_u64() {
        text.push_str(&format!(", on attempt {attempts}"));
    }
    text
}

/// A document without what the row says already.
fn fields(document: &Value) -> String {
    let own = |(name, _): &(&String, &Value)| *name != "id" && !name.starts_with('_');
    let own: serde_json::Map<_, _> = document
        .as_object()
        .into_iter()
        .flatten()
        .filter(own)
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect();
    Value::Object(own).to_string()
}

/// The body that a file holds. The node validates its content.
fn whole(file: &Path) -> Result<Box<RawValue>, UserError> {
    body(&text::read(file)?).map_err(|error| {
        UserError::usage(format!("{} does not contain a valid transaction", text::name_of(file)))
            .why(error.to_string())
            .remedy(
                r#"provide an array of operations: [{"op":"delete","collection":"c","id":"a"}]"#,
            )
    })
}

/// An object is a body already; an array is the operations of one.
fn body(text: &str) -> serde_json::Result<Box<RawValue>> {
    let value: &RawValue = serde_json::from_str(text)?;
    match value.get().starts_with('[') {
        true => RawValue::from_string(format!(r#"{{"operations":{value}}}"#)),
        false => Ok(value.to_owned()),
    }
}

/// The operations that a program printed: an array, or an object with nothing else in it. Nothing
/// at all is none.
fn operations(text: &str) -> Result<Vec<Box<RawValue>>, UserError> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct ProgramOutput {
        operations: Vec<Box<RawValue>>,
    }
    let text = text.trim();
    let read = match text.bytes().next() {
        None => return Ok(Vec::new()),
        Some(b'{') => serde_json::from_str(text).map(|ProgramOutput { operations }| operations),
        Some(_) => serde_json::from_str(text),
    };
    read.map_err(|error| {
        UserError::failed("the --build command did not print valid operations; nothing was written")
            .why(error.to_string())
            .remedy("print an array of operations, and nothing else, to standard output")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documents_are_named_by_collection_and_id() {
        let read = |text| place(text).map(|place| (place.collection, place.id));
        assert_eq!(read("acct/a1"), Ok(("acct".into(), "a1".into())));
        assert_eq!(read("c/a/b"), Ok(("c".into(), "a/b".into())));
        for wrong in ["", "a", "/a", "c/"] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn transaction_body_may_be_an_array_of_operations() {
        assert_eq!(body(" [1.50] ").unwrap().get(), r#"{"operations":[1.50]}"#);
        assert_eq!(body(r#" {"a":1} "#).unwrap().get(), r#"{"a":1}"#);
        assert!(body("[1] 2").is_err());
    }

    #[test]
    fn transaction_program_prints_operations() {
        let count = |text| operations(text).map(|operations| operations.len());
        for (text, expected) in
            [("", 0), ("[]\n", 0), (r#"[{"op":"get"}]"#, 1), (r#"{"operations":[1,2]}"#, 2)]
        {
            assert_eq!(count(text).unwrap(), expected, "{text}");
        }
        for wrong in ["null", "7", "{}", r#"{"operations":[],"read_revision":7}"#, "[1] done"] {
            assert!(count(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn transaction_results_are_shown_as_a_table() {
        let answer = json!({"revision":9,"attempts":2,"results":[
            {"op":"put","collection":"c","id":"a","created":true,"document":{"id":"a","_revision":9,"n":1}},
            {"op":"delete","collection":"c","id":"b","document":null}]});
        let expected = "\
OP      DOCUMENT           RESULT
put     c/a       created  {\"n\":1}
delete  c/b                not found

2 operations at revision 9, on attempt 2";
        assert_eq!(render(&answer), expected);
    }
}
