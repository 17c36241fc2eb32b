//! The `sql` workload: clients book seats, by calling a function or by inserting a document.
//! Triggers take the seat and write a receipt. [`crate::check::seats`] checks the result.

use std::time::Duration;

use aerodb_engine::{Limits, prepare};
use aerodb_proto as proto;
use proto::catalog_change::Change;
use proto::command::Op;
use rand::RngExt;
use serde_json::json;
use tokio::time::sleep;

use super::command::wrap_operation;
use super::{ATTEMPTS_MAX, SimClient};
use crate::check::observed_history::ObservedWriteEnd;
use crate::check::seats::{BOOKINGS, COLLECTIONS, ObservedBooking, SEATS, is_sold_out};
use crate::world::now;

const DEFINITION_RETRY_PAUSE: Duration = Duration::from_millis(50);

const BOOK_SEAT: &str = "
    create function book_seat(wanted text, ticket text) returns int language plpgsql as $$
    declare taken int;
    begin
      insert into bookings (concert, token) values (wanted, ticket) returning seat into taken;
      return taken;
    end $$";

/// The random `code` would differ between nodes if applying an entry ran SQL.
const WRITE_RECEIPT: &str = "
    create function write_receipt() returns trigger language plpgsql as $$
    begin
      insert into receipts (token, code) values (new.token, gen_random_uuid()::text);
      return null;
    end $$";

const TRIGGERS: [&str; 2] = [
    "create trigger take_seat before insert on bookings for each row execute function take_seat()",
    "create trigger write_receipt after insert on bookings
     for each row execute function write_receipt()",
];

/// Creates the collections, functions and triggers in one command.
fn build_definitions(catalog_revision: u64) -> Op {
    let take_seat = format!(
        "create function take_seat() returns trigger language plpgsql as $$
         declare wanted text := new.concert; free int;
         begin
           if not exists (select 1 from concerts where id = wanted) then
             insert into concerts (id, seats) values (wanted, {SEATS});
           end if;
           update concerts set seats = seats - 1 where id = wanted and seats > 0
           returning seats into free;
           if not found then raise exception 'sold out'; end if;
           new.seat := free;
           return new;
         end $$"
    );
    let functions = [take_seat.as_str(), WRITE_RECEIPT, BOOK_SEAT].map(|source| {
        let grantees = vec!["public".to_owned()];
        proto::SqlFunctionSource { source: source.trim().to_owned(), grantees, owner: None }
    });
    let triggers = TRIGGERS.map(str::to_owned).to_vec();
    let sql = proto::ChangeSql {
        catalog_revision,
        definitions: Some(proto::SqlDefinitions {
            functions: functions.to_vec(),
            ..Default::default()
        }),
        tables: vec![proto::ChangeSqlTable {
            collection: BOOKINGS.to_owned(),
            table: Some(proto::SqlTableSchema { triggers, ..Default::default() }),
            ..Default::default()
        }],
        ..Default::default()
    };
    let collections = COLLECTIONS.into_iter().map(|name| {
        Change::CreateCollection(proto::CreateCollection {
            name: name.to_owned(),
            ..Default::default()
        })
    });
    let changes = collections.chain([Change::ChangeSql(sql)]);
    let changes = changes.map(|change| proto::CatalogChange { change: Some(change) }).collect();
    Op::ChangeCatalog(proto::ChangeCatalog { changes, ..Default::default() })
}

fn build_call(concert: &str, token: &str) -> Op {
    let call = proto::SqlCall {
        schema: "public".to_owned(),
        name: "book_seat".to_owned(),
        arguments: json!({ "wanted": concert, "ticket": token }).to_string().into_bytes().into(),
    };
    Op::RunSql(proto::RunSql { call: Some(call), ..Default::default() })
}

fn build_insert(concert: &str, token: &str) -> Op {
    let fields = json!({ "concert": concert, "token": token }).to_string();
    let document = prepare::put(token, fields.as_bytes(), &Limits::default());
    Op::Insert(proto::InsertDocuments {
        collection: BOOKINGS.to_owned(),
        documents: document.into_iter().collect(),
        ..Default::default()
    })
}

impl SimClient {
    /// Books seats until the world is healed.
    pub(super) async fn book_seats(mut self) {
        self.define_sql(BOOKINGS, build_definitions).await;
        while !self.is_over() {
            self.book_seat().await;
            self.pause().await;
        }
    }

    /// Waits until the definitions that create `collection` are committed. Clients race to send
    /// them, and the cluster refuses them until it has reached the feature level of SQL.
    pub(super) async fn define_sql(&mut self, collection: &str, build: fn(u64) -> Op) {
        while !self.is_over() {
            let node = self.draw_node();
            let handle = self.world.places.get(&node).and_then(|host| host.handle.lock().clone());
            let view = handle.and_then(|handle| handle.local_view().ok());
            match view.map(|view| (view.collection(collection).is_some(), view.catalog_revision()))
            {
                Some((true, _)) => return,
                Some((false, revision)) => self.send_definitions(build(revision)).await,
                None => {}
            }
            sleep(DEFINITION_RETRY_PAUSE).await;
        }
    }

    async fn send_definitions(&mut self, definitions: Op) {
        let command = wrap_operation(definitions, None);
        if let (ObservedWriteEnd::Answered(outcome), _) = self.send_command(&command, 1).await
            && let Some(proto::outcome::Result::Refusal(refusal)) = outcome.result
            && !["conflict", "collection_exists", "upgrade_unfinished"].contains(&&*refusal.code)
        {
            self.world.checker.lock().violate(format!("the SQL definitions failed: {refusal:?}"));
        }
    }

    async fn book_seat(&mut self) {
        self.count += 1;
        let token = format!("{}-{}", self.number, self.count);
        // A new concert goes on sale every second, so that some calls succeed and some fail.
        let concert = format!("c{}", now().as_secs());
        let (is_call, has_key) = (self.rng.random_bool(0.5), self.rng.random_bool(0.5));
        let op =
            if is_call { build_call(&concert, &token) } else { build_insert(&concert, &token) };
        let key =
            has_key.then(|| proto::IdempotencyKey { key: token.clone(), ..Default::default() });
        let floor = *self.world.floor.lock();
        let attempts = if has_key { ATTEMPTS_MAX } else { 1 };
        let (end, _) = self.send_command(&wrap_operation(op, key), attempts).await;
        if let ObservedWriteEnd::Answered(outcome) = &end {
            self.world.raise_floor(outcome.revision);
            let coverage = &mut self.world.checker.lock().coverage;
            coverage.seats_by_call += u64::from(outcome.changed && is_call);
            coverage.seats_by_insert += u64::from(outcome.changed && !is_call);
            coverage.sold_out += u64::from(is_sold_out(outcome));
        }
        self.world.history.lock().bookings.push(ObservedBooking { token, concert, floor, end });
    }
}
