//! Checks that the runner fails on wrong results and on files that it does not fully understand.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};

use crate::aerodb::Node;
use crate::script::Script;

/// Scripts, each with a part of the error that it must cause.
const FAILING_SCRIPTS: [(&str, &str); 20] = [
    ("query I\nselect 1\n----\n2", "wrong result"),
    ("query T\nselect ''\n----\nNULL", "wrong result"),
    ("query T\nselect 'a '\n----\na", "wrong result"),
    ("query T\nselect 1\n----\n1", "wrong result"),
    ("statement count 2\nselect 1", "wrong result"),
    ("statement error (23505)\nselect 1 / 0", "error (22012)"),
    ("statement error\nselect 1 / 0", "error (22012)"),
    ("statement error (22012)\nselect 1", "expected an error"),
    ("connection anon\nstatement ok\ndelete from auth.users", "error 42501"),
    ("query T\nGET /rest/v1/rpc/one\n----\n200\n2", "wrong result"),
    ("query T\nGET /rest/v1/rpc/one\n----\n201\n1", "wrong result"),
    ("query T\nGET /rest/v1/rpc/one\n----\n200\ncontent-type: text/csv\n1", "wrong result"),
    ("query T\nGET /rest/v1/rpc/two\n----\n404 42883", "404 PGRST202"),
    ("query T\nPOST /rest/v1/rpc/one\n----\n200\n1", "PostgreSQL would miss this write"),
    ("halt", "unsupported directive"),
    ("query I rowsrot\nselect 1\n----\n1", "unsupported option"),
    ("statement error division\nselect 1 / 0", "checked by SQLSTATE"),
    ("onlyif aerobd\nstatement ok\nselect 1", "unknown database"),
    ("connection anonymous\nstatement ok\nselect 1", "unknown connection"),
    ("onlyif postgres\nstatement ok\nselect 1", "nothing runs"),
];

pub(crate) async fn run() -> Result<()> {
    let node = Node::start(&BTreeSet::new(), &[]).await?;
    let replay = async |text: &str| node.replay(&Script::parse("script", text)?).await;
    replay("statement ok\ncreate function one() returns int language sql as 'select 1'").await?;
    replay("query T\nGET /rest/v1/rpc/one\n----\n200\n1").await?;
    for (text, expected) in FAILING_SCRIPTS {
        let error = replay(text).await.err().map(|error| format!("{error:#}"));
        let is_reported = error.as_ref().is_some_and(|error| error.contains(expected));
        ensure!(is_reported, "expected {expected:?}, got {error:?} for:\n{text}");
    }
    Ok(())
}
