//! A session with a database, in a thread of its own: one transaction, so that all tables are as
//! of one moment.

use std::io::{self, BufRead, Read};
use std::pin::pin;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use aerodb_ddl::FullName;

use futures::StreamExt;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::timeout;
use tokio_postgres::{Client, Config, CopyOutStream, SimpleQueryMessage};

use crate::postgres::SqlStatement;
use crate::postgres::connection::address::DatabaseAddress;
use crate::postgres::connection::catalog::{
    LARGE_OBJECTS, PASS_ERROR, SAVEPOINT, SESSION_SETTINGS, definition_queries, table_query,
    unlocked_table_query,
};
use crate::postgres::connection::failure::{failed, silent, unconnected};
use crate::postgres::connection::tls::DatabaseTls;
use crate::postgres::dump::DumpContent;
use crate::postgres::rows::{RowFormat, RowPart, RowSource};
use crate::{NoteKind, PlanNote, SourceError};

/// The oldest version whose catalogs have all that is asked.
const OLDEST_VERSION: u32 = 12;
/// Rows are handed over in batches of this size.
const BATCH_BYTES: usize = 1 << 17;
/// Batches that wait for their reader.
const BATCHES_AHEAD: usize = 16;
/// How long one server may take to accept a connection, unless the address says it.
const CONNECT_MAX: Duration = Duration::from_secs(10);
/// How long one server may take for its greeting, and for its first answer.
const GREETING_MAX: Duration = Duration::from_secs(30);
/// How long an answer may take that reads the catalogs, or begins the rows of a table. Both wait
/// while another session changes the table.
const ANSWER_MAX: Duration = Duration::from_secs(300);

/// A session that sends rows, those of one table at a time.
#[derive(Debug)]
pub(crate) struct DatabaseConnection {
    requests: UnboundedSender<RowRequest>,
}

/// A `COPY`, and where its rows go.
#[derive(Debug)]
struct RowRequest {
    sql: String,
    rows: SyncSender<RowMessage>,
}

#[derive(Debug)]
enum RowMessage {
    Batch(Vec<u8>),
    Failed(SourceError),
    End,
}

/// Definitions of a database as texts, before its rows are known.
struct DatabaseDefinitions {
    server_version: String,
    statements: Vec<(String, String)>,
    /// Schema, name, columns as JSON, and the `COPY`.
    tables: Vec<[String; 4]>,
    has_large_objects: bool,
    /// Notes about tables that could not be locked.
    notes: Vec<PlanNote>,
}

/// Connects to a database, and reads what it has. The rows come when they are asked for.
pub(crate) fn read_database(url: &str) -> Result<DumpContent, SourceError> {
    let address = DatabaseAddress::parse(url)?;
    let tls = DatabaseTls::new(&address.check)?;
    let (requests, asked) = unbounded_channel();
    let (answer, answered) = sync_channel(1);
    let run = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        match runtime {
            Ok(runtime) => runtime.block_on(serve(address, tls, answer, asked)),
            Err(error) => drop(answer.send(Err(SourceError::new(error)))),
        }
    };
    thread::Builder::new()
        .name("source-database".to_owned())
        .spawn(run)
        .map_err(SourceError::new)?;
    let definitions = answered.recv().map_err(|_| lost_connection())??;
    let connection = Arc::new(DatabaseConnection { requests });
    let mut content = DumpContent {
        server_version: Some(definitions.server_version),
        has_all_grants: true,
        has_large_objects: definitions.has_large_objects,
        notes: definitions.notes,
        ..DumpContent::default()
    };
    for (place, text) in definitions.statements {
        content.statements.push(SqlStatement { text: text.trim().to_owned(), place });
    }
    for [schema, table, columns, sql] in definitions.tables {
        let part = RowPart {
            columns: serde_json::from_str(&columns).map_err(SourceError::new)?,
            source: RowSource::Query { connection: connection.clone(), sql },
            format: RowFormat::CopyStream,
            place: format!("{schema}.{table}, row "),
            first: 1,
            count: None,
        };
        content.rows.insert(FullName::new(schema, table), vec![part]);
    }
    Ok(content)
}

impl DatabaseConnection {
    /// Whether rows can still be asked for.
    pub(crate) fn check(&self) -> Result<(), SourceError> {
        if self.requests.is_closed() { Err(lost_connection()) } else { Ok(()) }
    }

    /// The rows of a `COPY … TO STDOUT`. Rows of the one before have to be read or dropped.
    pub(crate) fn copy_out(&self, sql: &str) -> Result<CopyStream, SourceError> {
        let (rows, messages) = sync_channel(BATCHES_AHEAD);
        let request = RowRequest { sql: sql.to_owned(), rows };
        self.requests.send(request).map_err(|_| lost_connection())?;
        Ok(CopyStream { messages, batch: Vec::new(), used: 0, has_ended: false })
    }
}

/// Rows that a database sends.
pub(crate) struct CopyStream {
    messages: Receiver<RowMessage>,
    batch: Vec<u8>,
    /// Bytes of the batch that were read.
    used: usize,
    has_ended: bool,
}

impl BufRead for CopyStream {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.used == self.batch.len() && !self.has_ended {
            match self.messages.recv() {
                Ok(RowMessage::Batch(batch)) => (self.batch, self.used) = (batch, 0),
                Ok(RowMessage::End) => self.has_ended = true,
                Ok(RowMessage::Failed(error)) => return Err(io::Error::other(error)),
                Err(_) => return Err(io::Error::other(lost_connection())),
            }
        }
        Ok(&self.batch[self.used..])
    }

    fn consume(&mut self, count: usize) {
        self.used += count;
    }
}

impl Read for CopyStream {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.fill_buf()?.read(into)?;
        self.consume(read);
        Ok(read)
    }
}

/// The thread's work: connects, answers with the definitions, and sends rows until nobody can ask
/// for them any more.
async fn serve(
    address: DatabaseAddress,
    tls: DatabaseTls,
    answer: SyncSender<Result<DatabaseDefinitions, SourceError>>,
    mut asked: UnboundedReceiver<RowRequest>,
) {
    let client = match connect(address.config, tls, GREETING_MAX).await {
        Ok(client) => client,
        Err(error) => {
            let _ = answer.send(Err(error));
            return;
        }
    };
    let definitions = read_definitions(&client).await;
    let is_ready = definitions.is_ok();
    if answer.send(definitions).is_err() || !is_ready {
        return;
    }
    while let Some(request) = asked.recv().await {
        let begun = timeout(ANSWER_MAX, client.copy_out(&request.sql)).await;
        let Ok(begun) = begun else {
            // The connection is still busy with this table.
            let _ = request.rows.send(RowMessage::Failed(silent(ANSWER_MAX)));
            return;
        };
        let sent = match begun {
            Ok(rows) => send_rows(rows, &request).await,
            Err(error) => Err(error),
        };
        let end = match sent {
            Ok(()) => RowMessage::End,
            Err(error) => {
                if client.is_closed() {
                    asked.close();
                } else {
                    // If this fails, too, the next table says why.
                    let _ = client.batch_execute(PASS_ERROR).await;
                }
                RowMessage::Failed(failed("cannot read the rows", &error))
            }
        };
        // Who has stopped reading does not want the end either.
        let _ = request.rows.send(end);
    }
}

/// Connects to a database that greets within `greeting_max`, whatever else it does.
async fn connect(
    mut config: Config,
    tls: DatabaseTls,
    greeting_max: Duration,
) -> Result<Client, SourceError> {
    let connect_max = config.get_connect_timeout().copied().unwrap_or(CONNECT_MAX);
    config.connect_timeout(connect_max);
    // The servers of an address are tried one after the other, each at several addresses.
    let servers = u32::try_from(config.get_hosts().len()).unwrap_or(1).max(1);
    let waited = (connect_max + greeting_max) * servers;
    match timeout(waited, config.connect(tls)).await {
        Ok(Ok((client, connection))) => {
            tokio::spawn(connection);
            Ok(client)
        }
        Ok(Err(error)) => Err(unconnected(&error)),
        Err(_) => Err(silent(waited)),
    }
}

async fn send_rows(rows: CopyOutStream, request: &RowRequest) -> Result<(), tokio_postgres::Error> {
    let mut rows = pin!(rows);
    let mut batch = Vec::new();
    while let Some(bytes) = rows.next().await {
        batch.extend_from_slice(&bytes?);
        if batch.len() >= BATCH_BYTES {
            let whole = std::mem::replace(&mut batch, Vec::with_capacity(BATCH_BYTES));
            if request.rows.send(RowMessage::Batch(whole)).is_err() {
                return Ok(());
            }
        }
    }
    let _ = request.rows.send(RowMessage::Batch(batch));
    Ok(())
}

async fn read_definitions(client: &Client) -> Result<DatabaseDefinitions, SourceError> {
    let server_version = texts::<1>(client, "SHOW server_version", GREETING_MAX).await?;
    let server_version = server_version.into_iter().next().map(|[version]| version);
    let server_version = server_version.unwrap_or_default();
    let server_version = server_version.split(' ').next().unwrap_or_default().to_owned();
    let major = server_version.split('.').next().and_then(|major| major.parse::<u32>().ok());
    if major.is_some_and(|major| major < OLDEST_VERSION) {
        let problem = format!("PostgreSQL {server_version} is too old to be read directly");
        return Err(
            SourceError::new(problem).advise("dump it with pg_dump, then specify the dump file")
        );
    }
    let notes = begin_snapshot(client).await?;
    let mut statements = Vec::new();
    for query in definition_queries() {
        let found = texts::<2>(client, &query, ANSWER_MAX).await?;
        statements.extend(found.into_iter().map(|[place, text]| (place, text)));
    }
    let tables = texts::<4>(client, &table_query(), ANSWER_MAX).await?;
    let has_large_objects = !texts::<1>(client, LARGE_OBJECTS, ANSWER_MAX).await?.is_empty();
    Ok(DatabaseDefinitions { server_version, statements, tables, has_large_objects, notes })
}

/// Starts the transaction and locks all tables before its first query takes the snapshot.
/// `TRUNCATE` and a rewriting `ALTER TABLE` are not MVCC-safe: they make an unlocked table look
/// empty to earlier snapshots. Returns notes about the tables that the user cannot lock.
async fn begin_snapshot(client: &Client) -> Result<Vec<PlanNote>, SourceError> {
    let query = unlocked_table_query();
    let tables = texts::<2>(client, &query, ANSWER_MAX).await?;
    let mut begin = SESSION_SETTINGS.to_owned();
    for [table, _] in tables.iter().filter(|[_, can_lock]| can_lock == "t") {
        begin.push_str(&format!("LOCK TABLE {table} IN ACCESS SHARE MODE;"));
    }
    begin.push_str(SAVEPOINT);
    let advice = "run the command again when no schema change is in progress";
    let begun = timeout(ANSWER_MAX, client.batch_execute(&begin)).await;
    let begun = begun.map_err(|_| silent(ANSWER_MAX))?;
    begun.map_err(|error| failed("cannot lock the tables", &error).advise(advice))?;
    let mut notes = Vec::new();
    for [table, can_lock] in texts::<2>(client, &query, ANSWER_MAX).await? {
        if can_lock == "t" {
            let problem = format!("table {table} was created while the tables were being locked");
            return Err(SourceError::new(problem).advise(advice));
        }
        let text = "the table cannot be locked, so it looks empty if it is altered meanwhile";
        let note = PlanNote::new(NoteKind::Unverified, format!("table {table}"), text);
        notes.push(note.advise("grant SELECT on the whole table to this user"));
    }
    Ok(notes)
}

/// The answer to a question about definitions, if it comes in time.
async fn answered<T>(
    answer: impl Future<Output = Result<T, tokio_postgres::Error>>,
    answer_max: Duration,
) -> Result<T, SourceError> {
    let answer = timeout(answer_max, answer).await.map_err(|_| silent(answer_max))?;
    answer.map_err(|error| failed("cannot read the database schema", &error))
}

/// The rows of a query as texts; null is an empty one.
async fn texts<const N: usize>(
    client: &Client,
    query: &str,
    answer_max: Duration,
) -> Result<Vec<[String; N]>, SourceError> {
    let messages = answered(client.simple_query(query), answer_max).await?;
    let row = |message: &SimpleQueryMessage| match message {
        SimpleQueryMessage::Row(row) => {
            Some(std::array::from_fn(|at| row.get(at).unwrap_or_default().to_owned()))
        }
        _ => None,
    };
    Ok(messages.iter().filter_map(row).collect())
}

fn lost_connection() -> SourceError {
    SourceError::new("the connection to the database was lost").advise("run the command again")
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// What is said of a database that gives this answer to a greeting, or none.
    async fn connection_to(
        answer: Option<Vec<u8>>,
        parameters: &str,
        greeting_max: Duration,
    ) -> SourceError {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let server = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut greeting = [0; 1_024];
            let _ = stream.read(&mut greeting).await.unwrap();
            match answer {
                Some(answer) => stream.write_all(&answer).await.unwrap(),
                None => std::future::pending().await,
            }
        });
        let url = format!("postgres://ann:secret@127.0.0.1:{port}/app?{parameters}");
        let DatabaseAddress { mut config, check } = DatabaseAddress::parse(&url).unwrap();
        config.connect_timeout(Duration::from_secs(1));
        let tls = DatabaseTls::new(&check).unwrap();
        let connected = connect(config, tls, greeting_max).await;
        server.abort();
        connected.err().unwrap()
    }

    fn refusal(code: &str) -> Vec<u8> {
        let fields = format!("SFATAL\0C{code}\0Mno\0\0");
        let length = u32::try_from(fields.len() + 4).unwrap().to_be_bytes();
        [&b"E"[..], &length, fields.as_bytes()].concat()
    }

    #[tokio::test]
    async fn refused_connections_are_told_with_what_helps() {
        for (code, advice) in [
            ("28P01", "password"),
            ("28000", "user"),
            ("3D000", "database name"),
            ("53300", "connections"),
        ] {
            let error = connection_to(Some(refusal(code)), "sslmode=disable", GREETING_MAX).await;
            assert!(error.problem.contains("refused the connection"), "{code}: {error}");
            assert!(error.advice.contains(advice), "{code}: {error}");
        }
        let error = connection_to(Some(b"N".to_vec()), "sslmode=require", GREETING_MAX).await;
        assert!(error.advice.contains("sslmode"), "{error}");
    }

    #[tokio::test]
    async fn database_that_never_answers_is_given_up() {
        let error = connection_to(None, "sslmode=disable", Duration::ZERO).await;
        assert!(error.problem.contains("has not responded"), "{error}");
        assert!(error.advice.contains("port"), "{error}");
    }
}
