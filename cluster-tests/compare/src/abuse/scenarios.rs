//! The abuses, and the requests that carry each to each service.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::ValueEnum;
use serde_json::json;

use super::postgres::POSTGRES_SERVICE;
use super::roles::ROLES_SERVICE;

const MB: usize = 1_000_000;
const SHOWN_LINE_BYTES_MAX: usize = 80;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Abuse {
    /// Chunked bodies that stop after one byte, or just below the route's limit
    StalledBodies,
    /// Large responses of which the client reads only the headers
    UnreadResponses,
    /// Responses that embed 250 MB, in distinct rows or in copies of one row
    EmbeddedRows,
    /// 6 MB of empty rows
    TooManyRows,
    /// 6 MB in a few rows that are full of small values, and invalid at the end
    DenseRows,
    /// An invalid document of 11 levels against a recursive `oneOf` schema
    RecursiveSchema,
    /// A valid document whose validation takes most of the leader's work limit
    ExpensiveWrites,
    /// A regex that takes seconds for one document
    Regex,
    /// Case-insensitive patterns that are slow to compile, above and just below the limit
    RegexCompilation,
    /// An alias of 60,000 letters for a resource that is embedded in 20,000 rows
    EmbeddedNames,
    /// Small updates of a document that has 500,000 values
    DenseUpdates,
    /// OAuth sign-ins that are never finished
    Authorize,
    /// Empty files with 40 KB of metadata each, beyond the bucket's or the user's quota
    FileMetadata,
    /// JavaScript that loops, waits, or keeps the host busy with key derivation and decompression
    JavascriptWork,
    /// An infinite loop in a SQL function that writes, which runs until the worker's step limit
    SqlLoop,
    /// Unbounded recursion in a SQL function that writes
    SqlRecursion,
    /// A cross join of a billion rows in a SQL function that writes
    SqlCrossJoin,
    /// An infinite loop and a cross join in SQL functions that only read
    SqlReads,
    /// Inserts whose trigger is slow, but stays within the limits
    SqlTrigger,
    /// 450 kB of empty objects that each become a row of 100 columns, with and without `EXECUTE`
    SqlArguments,
    /// A SQL function that writes, and reads a row with 140,000 large floats
    SqlRowConversion,
    /// A regex on a view, with thousands of active states for each byte
    SqlRegex,
    /// Small calls that each need most of the memory of one query
    SqlMemory,
    /// Transactions of 20,000 rows, with and without a read that the other user's writes invalidate
    LargeTransactions,
    /// PostgreSQL connections that never finish their startup message
    PostgresStartups,
    /// PostgreSQL logins with a wrong password
    PostgresPasswords,
    /// Queries of a read-only login that run until the time limit or the memory limit
    PostgresReads,
    /// Results of 20 MB that a PostgreSQL client does not read
    PostgresUnreadRows,
    /// Distinct prepared statements that are never closed
    PostgresStatements,
    /// Statements of up to 1 MB with long lists, within and beyond the limits
    PostgresLargeStatements,
    /// Savepoints that each keep another 60 kB of settings
    PostgresSavepoints,
    /// Transactions that stay open, and wait for each other's locks
    PostgresTransactions,
    /// A login role's reads, writes and commits that compute or sleep without an end
    RoleStatements,
    /// A login role's idle transactions, which have a write, a definition or an open cursor
    RoleTransactions,
    /// A login role's endless results that it does not read, and loads that it does not finish
    RoleStalls,
    /// More connections of a login role than a node accepts
    RoleConnections,
}

/// One abuse against one route.
pub(super) struct Scenario {
    pub(super) abuse: Abuse,
    pub(super) service: &'static str,
    /// Method and path, or SQL. `{n}` in it stands for a number that no other request has.
    pub(super) line: &'static str,
    /// Header lines, each with its line break.
    pub(super) headers: String,
    pub(super) body: Vec<u8>,
}

impl Scenario {
    /// The request line for reports. A long one is cut, and followed by its length.
    pub(super) fn abbreviate_line(&self) -> String {
        match self.line.get(..SHOWN_LINE_BYTES_MAX).filter(|start| *start != self.line) {
            Some(start) => format!("{start}… ({} bytes)", self.line.len()),
            None => self.line.to_owned(),
        }
    }
}

impl Abuse {
    pub(super) fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    pub(super) fn scenarios(self) -> Vec<Scenario> {
        let at = |service, line, body: String| Scenario {
            abuse: self,
            service,
            line,
            headers: "content-type: application/json\r\n".to_owned(),
            body: body.into_bytes(),
        };
        let call = |line| at("rest", line, "{}".to_owned());
        let connect = |line| at(POSTGRES_SERVICE, line, String::new());
        let as_role = |line| at(ROLES_SERVICE, line, String::new());
        let blanks = |bytes| " ".repeat(bytes);
        let rows = || format!("[{}{{}}]", "{},".repeat(2 * MB));
        let rows_in = |member: &str| format!(r#"{{"{member}":{}}}"#, rows());
        match self {
            Self::StalledBodies => vec![
                at("api", "POST /transactions", blanks(8 * MB)),
                Scenario {
                    headers: "content-type: application/x-ndjson\r\n".to_owned(),
                    ..at("api", "POST /api/notes", blanks(2 * MB))
                },
                at("rest", "POST /rest/v1/notes", blanks(8 * MB)),
                at("offline", "POST /offline/v1/notes/push", blanks(8 * MB)),
                at("auth", "POST /auth/v1/token?grant_type=password", blanks(MB / 4)),
                at("storage", "POST /storage/v1/object/files/{n}", blanks(4 * MB)),
                at("functions", "POST /functions/v1/guest/echo", blanks(MB)),
                at("realtime", "POST /realtime/v1/api/broadcast", blanks(8 * MB)),
                at("admin", "POST /admin/collections", blanks(MB)),
            ],
            Self::UnreadResponses => vec![
                at("api", "GET /api/notes?limit=500", String::new()),
                at("api", "GET /api/notes/_changes", String::new()),
                at("rest", "GET /rest/v1/notes", String::new()),
                at("offline", "POST /offline/v1/notes/pull", "{}".to_owned()),
                at("storage", "GET /storage/v1/object/public/files/large", String::new()),
                at("functions", "GET /functions/v1/guest/flood", String::new()),
            ],
            Self::EmbeddedRows => vec![
                at("rest", "GET /rest/v1/albums?select=photos(*)", String::new()),
                at("rest", "GET /rest/v1/likes?select=photos(*)", String::new()),
                // Just below what one response may take on a node of 1 GiB.
                at("rest", "GET /rest/v1/albums?select=photos(*)&photos.id=lt.21", String::new()),
                Scenario {
                    headers: "accept: text/csv\r\n".to_owned(),
                    ..at("rest", "GET /rest/v1/albums?select=id,photos(*)", String::new())
                },
            ],
            Self::TooManyRows => vec![
                at("api", "POST /api/notes", rows()),
                at("api", "POST /transactions", rows_in("operations")),
                at("rest", "POST /rest/v1/notes", rows()),
                at("rest", "POST /rest/v1/rpc/transaction", rows_in("operations")),
                at("offline", "POST /offline/v1/notes/push", rows_in("changes")),
                at("realtime", "POST /realtime/v1/api/broadcast", rows_in("messages")),
            ],
            Self::DenseRows => {
                let row = format!(r#"{{"a":[{}0]}},"#, "0,".repeat(MB / 2 - 1));
                let body = format!(r#"[{}{{"id":[]}}]"#, row.repeat(6));
                vec![
                    at("api", "POST /api/notes", body.clone()),
                    at("rest", "POST /rest/v1/notes", body),
                ]
            }
            Self::RecursiveSchema => {
                let nest = |inner, _| json!({ "type": "list", "content": [inner] });
                let body = json!({ "body": (0..11).fold(json!({ "type": "heading" }), nest) });
                vec![
                    at("api", "POST /api/pages", body.to_string()),
                    at("rest", "POST /rest/v1/pages", body.to_string()),
                ]
            }
            Self::ExpensiveWrites => {
                let body = json!({ "values": vec![1; 50_000] }).to_string();
                vec![
                    at("api", "POST /api/series", body.clone()),
                    at("rest", "POST /rest/v1/series", body),
                ]
            }
            Self::Regex => {
                let filter = json!({ "text": { "$regex": "a[ab]{900}c" } });
                let query = json!({ "filter": filter, "select": "id", "timeout_ms": 100 });
                let line = "GET /rest/v1/texts?select=id&text=match.a%5Bab%5D%7B900%7Dc";
                vec![
                    at("api", "POST /api/texts/query", query.to_string()),
                    at("rest", line, String::new()),
                ]
            }
            Self::RegexCompilation => {
                // `^z[\p{Any}\p{Any}…]`, which matches no document.
                let line = |method: &str, classes: usize| -> &'static str {
                    let classes = "%5Cp%7BAny%7D".repeat(classes);
                    format!("{method} /rest/v1/texts?text=imatch.%5Ez%5B{classes}%5D").leak()
                };
                vec![
                    at("rest", line("GET", 140), String::new()),
                    at("rest", line("GET", 9), String::new()),
                    at("rest", line("DELETE", 140), String::new()),
                    at("rest", line("DELETE", 9), String::new()),
                ]
            }
            Self::EmbeddedNames => {
                let alias = "a".repeat(60_000);
                let line = format!("GET /rest/v1/posts?select=id,comments(id,{alias}:posts(id))");
                let line: &'static str = line.leak();
                vec![at("rest", line, String::new())]
            }
            Self::DenseUpdates => {
                let update = json!({ "$inc": { "count": 1 } });
                vec![at("api", "PATCH /api/counters/dense", update.to_string())]
            }
            Self::Authorize => {
                vec![at("auth", "GET /auth/v1/authorize?provider=github", String::new())]
            }
            // The loops come last, because they outlast their scenario.
            Self::JavascriptWork => vec![
                at("functions", "GET /functions/v1/script/wait", String::new()),
                at("functions", "GET /functions/v1/script/inflate", String::new()),
                at("functions", "GET /functions/v1/script/derive", String::new()),
                at("functions", "GET /functions/v1/script/loop", String::new()),
            ],
            Self::SqlLoop => vec![call("POST /rest/v1/rpc/write_loop")],
            Self::SqlRecursion => vec![call("POST /rest/v1/rpc/write_recursion")],
            Self::SqlCrossJoin => vec![call("POST /rest/v1/rpc/write_cross_join")],
            Self::SqlReads => {
                vec![call("POST /rest/v1/rpc/read_loop"), call("POST /rest/v1/rpc/read_cross_join")]
            }
            Self::SqlTrigger => vec![
                at("api", "POST /api/costly_rows", "{}".to_owned()),
                at("rest", "POST /rest/v1/costly_rows", "{}".to_owned()),
            ],
            Self::SqlArguments => {
                let body = json!({ "items": vec![json!({}); 150_000] }).to_string();
                vec![
                    at("rest", "POST /rest/v1/rpc/count_privately", body.clone()),
                    at("rest", "POST /rest/v1/rpc/count_forms", body),
                ]
            }
            Self::SqlRowConversion => vec![call("POST /rest/v1/rpc/trace_curves")],
            Self::SqlRegex => {
                let line = "GET /rest/v1/essay_list?body=match.(?:%5Ba-z%5D%7B1,200%7D)%7B1,40%7D0";
                vec![at("rest", line, String::new())]
            }
            Self::SqlMemory => vec![call("POST /rest/v1/rpc/count_series")],
            Self::LargeTransactions => vec![
                call("POST /rest/v1/rpc/rewrite_rows"),
                call("POST /rest/v1/rpc/rewrite_rows_after_scan"),
            ],
            Self::PostgresStartups => vec![connect("startup message")],
            Self::PostgresPasswords => vec![connect("select 1")],
            Self::PostgresReads => vec![
                connect("select count(*) from slots a, slots b, slots c where a.n + b.n > c.n"),
                connect(
                    "select count(distinct repeat(a.n || ' ' || b.n, 99)) from slots a, slots b",
                ),
            ],
            Self::PostgresUnreadRows => vec![connect("select repeat('x', 20000) from slots")],
            Self::PostgresStatements => vec![connect("select '{n}' from slots")],
            Self::PostgresLargeStatements => {
                let line = |head: &str, item: &str, count: usize| -> &'static str {
                    format!("select count(*) from {head}{})", vec![item; count].join(",")).leak()
                };
                vec![
                    connect(line("(values ", "(1)", 250_000)),
                    connect(line("(values ", "(1)", 99_000)),
                    connect(line("slots where id in (", "1", 99_000)),
                    connect(line("slots where id in (", "1+1", 30_000)),
                    connect(line("slots where id in (", "(select 1)", 90_000)),
                ]
            }
            Self::PostgresSavepoints => vec![connect("set app.note = '{n}'; savepoint kept")],
            Self::PostgresTransactions => vec![connect("begin; update slots set n = id")],
            Self::RoleStatements => vec![
                as_role("select count(*) from slots a, slots b, slots c where a.n + b.n > c.n"),
                as_role(
                    "insert into events select count(*) from slots a, slots b, slots c \
                     where a.n + b.n > c.n",
                ),
                as_role("begin; insert into checked values (1); commit"),
                as_role("select pg_sleep(3600)"),
                as_role("begin; insert into events values (1); select pg_sleep(3600)"),
            ],
            Self::RoleTransactions => vec![
                as_role("begin; insert into events values (1)"),
                as_role("begin; create table unfinished (id int)"),
                as_role("begin; declare c cursor for select * from slots a, slots b; fetch c"),
            ],
            Self::RoleStalls => vec![
                as_role("select * from slots a, slots b, slots c"),
                as_role("copy events (note) from stdin"),
            ],
            Self::RoleConnections => vec![as_role("select 1")],
            Self::FileMetadata => {
                let metadata = STANDARD.encode(json!({ "note": "x".repeat(40_000) }).to_string());
                let upload = |line| {
                    let mut upload = at("storage", line, String::new());
                    upload.headers += &format!("x-metadata: {metadata}\r\n");
                    upload
                };
                // Anonymous callers have no quota of their own, so `files` accepts their uploads.
                vec![
                    upload("POST /storage/v1/object/full/{n}"),
                    upload("POST /storage/v1/object/files/{n}"),
                ]
            }
        }
    }
}
