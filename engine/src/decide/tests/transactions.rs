//! Interactive transactions, as scripts in which several clients take turns.
//!
//! A line is `client action => expected`. Without an expectation, the action must succeed. The
//! client `http` sends ordinary commands, and any other one has a connection. An action is SQL, or
//! one of those in [`TestClients::act`]. One that `waits` is continued by `resume`.

mod column_cache;
mod definitions;
mod generations;
mod hazards;
mod hermitage;
pub(super) mod hidden;
mod hidden_commits;
mod key_conversions;
mod large_values;
mod loads;
mod locking;
mod sorted_builds;
mod truncation;

use std::collections::BTreeMap;

use proto::interactive_request::Action;
use proto::savepoint_change::Change;
use proto::{InteractiveRequest, IsolationLevel};

use super::sql_host::{describe, script};
use super::*;
use crate::testing::{command, replay};

const COLLECTIONS: &str = r#"
    index c {"name":"by_code","fields":["code"],"unique":true}
    create children [{"field":"parent","collection":"c"}]
    create bookings
    create loose
    number orders
    insert c [{"id":"1","n":10,"code":1},{"id":"2","n":20,"code":2}]
"#;
/// Acts as an exclusion constraint: bookings of one room must differ by at least 2 in `n`.
const OVERLAP_FUNCTION: &str = "create function pg_constraints.overlap()
    returns trigger language plpgsql as $$
    begin
      if (select count(*) from bookings b where b.room = new.room and abs(b.n - new.n) < 2) > 1 then
        raise exception using errcode = '23P01';
      end if;
      return null;
    end $$";
const OVERLAP_TRIGGER: &str = r#"create trigger "!overlap" after insert on bookings
    for each row execute function pg_constraints.overlap()"#;

/// A table with a text key and these integer columns.
fn describe_table(columns: &[&str]) -> proto::SqlTableSchema {
    let describe_column = |name: &&str| proto::SqlColumn {
        name: (*name).to_owned(),
        sql_type: if *name == "id" { "text" } else { "integer" }.to_owned(),
        not_null: *name == "id",
        ..Default::default()
    };
    proto::SqlTableSchema {
        columns: ["id"].iter().chain(columns).map(describe_column).collect(),
        primary_key: vec!["id".to_owned()],
        ..Default::default()
    }
}

fn define_tables(leader: &mut TestLeader) {
    let mut parents = describe_table(&["n", "code"]);
    parents.deferrable.insert("by_code".to_owned(), proto::SqlDeferral::default());
    let mut bookings = describe_table(&["room", "n"]);
    bookings.deferrable.insert("overlap".to_owned(), proto::SqlDeferral::default());
    bookings.triggers.push(OVERLAP_TRIGGER.to_owned());
    let tables = [("c", parents), ("bookings", bookings)].map(|(name, table)| {
        proto::ChangeSqlTable { collection: name.into(), table: Some(table), ..Default::default() }
    });
    let function =
        proto::SqlFunctionSource { source: OVERLAP_FUNCTION.into(), ..Default::default() };
    let sequence = proto::SqlSequence {
        schema: "public".into(),
        name: "tickets".into(),
        start: 1,
        increment: 1,
        bounds: None,
    };
    let change = proto::catalog_change::Change::ChangeSql(proto::ChangeSql {
        catalog_revision: leader.node.view().catalog_revision(),
        definitions: Some(proto::SqlDefinitions {
            functions: vec![function],
            sequences: vec![sequence],
            ..Default::default()
        }),
        tables: tables.into(),
        ..Default::default()
    });
    let changes = vec![proto::CatalogChange { change: Some(change) }];
    let change = proto::ChangeCatalog { changes, documents: None };
    let defined = leader.submit(&command(Op::ChangeCatalog(change)));
    assert!(defined.changed, "{defined:?}");
}

/// The rows, `ok`, or `error` with the SQLSTATE or code.
fn summarize(outcome: &Outcome) -> String {
    match outcome.result.as_ref().unwrap() {
        proto::outcome::Result::Refusal(refused) => {
            println!("{}", refused.detail);
            format!("error {}", refused.sql.as_ref().map_or(&refused.code, |it| &it.sqlstate))
        }
        proto::outcome::Result::Sql(sql) if sql.results.iter().any(|it| !it.columns.is_empty()) => {
            describe(outcome).replace('"', "")
        }
        _ => "ok".to_owned(),
    }
}

struct TestClients {
    transactions: BTreeMap<u64, OpenTransaction>,
    /// The blocked request of each connection. The commit has none.
    blocked_requests: BTreeMap<u64, (Option<InteractiveRequest>, LockWait)>,
    blocked_command: Option<(Command, LockWait)>,
    isolation: IsolationLevel,
    /// Whether decided commands stay unapplied.
    is_lagging: bool,
    leader: TestLeader,
}

impl TestClients {
    fn new(isolation: IsolationLevel) -> Self {
        Self::with_limits(isolation, Limits::default())
    }

    fn with_limits(isolation: IsolationLevel, limits: Limits) -> Self {
        let mut leader = check_with(limits, COLLECTIONS);
        leader.build(usize::MAX);
        define_tables(&mut leader);
        leader.build(usize::MAX);
        Self {
            transactions: BTreeMap::new(),
            blocked_requests: BTreeMap::new(),
            blocked_command: None,
            isolation,
            is_lagging: false,
            leader,
        }
    }

    /// Plays `lines`. An expectation can have one result for each isolation level, between `|`.
    #[track_caller]
    fn play(&mut self, lines: &str) {
        for line in lines.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let (action, expected) = line.split_once(" => ").unwrap_or((line, ""));
            let (client, action) = action.split_once(' ').unwrap();
            let found = self.act(client, action);
            let expected = expected.split(" | ").take(self.isolation as usize + 1).last().unwrap();
            let is_success = found != "waits" && !found.starts_with("error");
            let is_expected = found == expected || (expected.is_empty() && is_success);
            assert!(is_expected, "{:?}: {line}\nfound {found}", self.isolation);
        }
    }

    /// Performs one action of a script, and returns rows, `ok`, `waits` or `error <code>`.
    fn act(&mut self, client: &str, action: &str) -> String {
        // The first letter of a client's name is its ID in the lock table.
        let owner = u64::from(client.as_bytes()[0]);
        let change_savepoint = |change| {
            let savepoints = vec![proto::SavepointChange { change: Some(change) }];
            Some(InteractiveRequest { savepoints, ..Default::default() })
        };
        match (client, action) {
            ("log", _) => {
                self.is_lagging = action == "lags";
                self.apply();
            }
            ("http", "resume") => return self.resume_command(),
            ("http", sql) => return self.submit(script(&[sql]), WorkGrant::Whole),
            (_, "rollback") => drop(self.transactions.remove(&owner)),
            (_, "disconnect") => self.leader.decider.locks().release_session(owner),
            (_, "cancel") => self.transactions.get_mut(&owner).unwrap().cancel_request(),
            (_, "commit") => return self.attempt(owner, None),
            (_, "savepoint") => return self.attempt(owner, change_savepoint(Change::Create(true))),
            (_, "undo") => return self.attempt(owner, change_savepoint(Change::RollBackTo(0))),
            (_, "resume") => {
                let (request, wait) = self.blocked_requests[&owner].clone();
                return if wait.is_ready() { self.attempt(owner, request) } else { "waits".into() };
            }
            (_, sql) => {
                let run = proto::RunSql { statements: vec![sql.to_owned()], ..Default::default() };
                return self.run(owner, Action::Run(run));
            }
        }
        "ok".to_owned()
    }

    fn run(&mut self, owner: u64, action: Action) -> String {
        let caller = script(&[]).caller;
        self.attempt(
            owner,
            Some(InteractiveRequest { caller, action: Some(action), ..Default::default() }),
        )
    }

    fn begin(&self, owner: u64) -> Result<OpenTransaction, Refusal> {
        let options = TransactionOptions {
            owner,
            isolation: self.isolation,
            now_ms: self.leader.clock_ms,
            secret: [owner as u8; 32],
        };
        OpenTransaction::begin(self.leader.node.engine(), self.leader.decider.locks(), options)
            .unwrap()
    }

    /// Runs `request` in the transaction of `owner`, which begins if needed. `None` commits it.
    fn attempt(&mut self, owner: u64, request: Option<InteractiveRequest>) -> String {
        let mut transaction =
            self.transactions.remove(&owner).unwrap_or_else(|| self.begin(owner).unwrap());
        let now_ms = self.leader.clock_ms;
        let progress = match &request {
            Some(request) => self.serve_hidden_batches(|| {
                transaction.attempt_request(request, now_ms, Arc::default()).unwrap()
            }),
            None => match self.serve_hidden_batches(|| {
                transaction.prepare_commit(None, now_ms, Arc::default()).unwrap()
            }) {
                RequestProgress::Done(Ok(prepared)) => {
                    return self
                        .submit(command(Op::CommitTransaction(0)), WorkGrant::Commit(prepared));
                }
                RequestProgress::Done(Err(refused)) => {
                    let result = Some(proto::outcome::Result::Refusal(refused));
                    return summarize(&Outcome { result, ..Outcome::default() });
                }
                RequestProgress::Blocked(wait) => RequestProgress::Blocked(wait),
            },
        };
        self.transactions.insert(owner, transaction);
        match progress {
            RequestProgress::Done(outcome) => summarize(&outcome),
            RequestProgress::Blocked(wait) if wait.is_ready() => self.attempt(owner, request),
            RequestProgress::Blocked(wait) => {
                self.blocked_requests.insert(owner, (request, wait));
                "waits".to_owned()
            }
        }
    }

    fn submit(&mut self, command: Command, grant: WorkGrant) -> String {
        let decided =
            self.leader.decider.decide_within(None, &command, self.leader.clock_ms, grant);
        self.apply();
        match decided.unwrap().verdict {
            Ok(verdict) => summarize(&outcome(verdict)),
            Err(CommandDeferral::Locked(wait)) => {
                self.blocked_command = Some((command, wait));
                "waits".to_owned()
            }
            Err(other) => panic!("{other:?}"),
        }
    }

    fn resume_command(&mut self) -> String {
        let Some((command, wait)) = self.blocked_command.take_if(|(_, wait)| wait.is_ready())
        else {
            return "waits".to_owned();
        };
        self.leader.decider.resume_wait(wait);
        self.submit(command, WorkGrant::Whole)
    }

    fn apply(&mut self) {
        if !self.is_lagging {
            self.leader.append();
            self.leader.apply();
        }
    }

    /// Checks that no lock outlives its transaction, and that indexes and replicas are exact.
    fn finish(mut self) {
        self.transactions.clear();
        assert!(self.leader.decider.locks().list().is_empty());
        let view = self.leader.node.view();
        for table in ["c", "children", "loose"].into_iter().filter_map(|it| view.collection(it)) {
            assert_eq!(view.index_problems(&table).unwrap(), [""; 0]);
        }
        let replica = replay(&self.leader.log, &mut SeededRandom::new(1));
        assert_eq!(replica.digest(), self.leader.node.digest());
    }
}

#[track_caller]
fn play(lines: &str) {
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    clients.play(lines);
    clients.finish();
}

#[test]
fn a_transaction_needs_its_epoch_and_its_feature_level() {
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    clients.play("a delete from c");
    clients.leader.new_term();
    clients.play("a commit => error 40001");
    assert_eq!(clients.submit(command(Op::CommitTransaction(1)), WorkGrant::Whole), "error 40001");
    clients.leader = TestLeader::at_level(10);
    assert_eq!(clients.begin(1).err().unwrap().code, "upgrade_unfinished");
}

#[test]
fn a_request_checks_its_caller_and_survives_cancellation() {
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    clients.play("a update c set n = 1 \n a savepoint");
    let run = proto::RunSql { statements: vec!["delete from c".into()], ..Default::default() };
    let anonymous = InteractiveRequest { action: Some(Action::Run(run)), ..Default::default() };
    let request = InteractiveRequest { caller: script(&[]).caller, ..anonymous.clone() };
    assert!(clients.attempt(b'a'.into(), Some(anonymous)).starts_with("error"));
    let transaction = clients.transactions.values_mut().next().unwrap();
    let progress = transaction.attempt_request(&request, 0, Arc::new(true.into())).unwrap();
    assert!(matches!(progress, RequestProgress::Done(it) if summarize(&it) == "error 57014"));
    // Neither delete has taken effect, so both rows remain with `n = 1`.
    clients.play("a commit \n http select sum(n) from c => [[2]]");
}

#[test]
fn an_abandoned_inline_attempt_leaves_no_gap_in_a_sequence() {
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    let sql = "update c set n = nextval('tickets') where id = '1'
               returning n, (select count(*) from generate_series(1, 100000))";
    let run = proto::RunSql { statements: vec![sql.into()], ..Default::default() };
    let request = InteractiveRequest {
        caller: script(&[]).caller,
        action: Some(Action::Run(run)),
        is_point: true,
        ..Default::default()
    };
    assert_eq!(clients.attempt(b'a'.into(), Some(request)), "[[1,100000]]");
    clients.play("a select nextval('tickets') => [[2]] \n a commit");
    clients.finish();
}

#[test]
fn a_long_transaction_has_a_budget_for_each_statement() {
    let mut clients = TestClients::new(IsolationLevel::ReadCommitted);
    for code in 3..=2_000 {
        clients.play(&format!("a insert into c values ('{code}', 0, {code})"));
    }
    clients.play("a commit \n b select count(*) from c => [[2000]]");
    clients.finish();
}
