//! SQL functions and triggers: clients take seats by calling a function, or by inserting an order
//! whose trigger calls it. A reading function counts the seats on any node.

use anyhow::Result;
use async_trait::async_trait;
use rand::RngExt;
use serde_json::json;

use super::{Workload, WorkloadClient};
use crate::checker::Checker;
use crate::checker::seats::{BOOKINGS, ORDERS, SEATS, SeatChecker};
use crate::client::{JepsenOperation, OperationQuery};

/// How often a new concert goes on sale.
const CONCERT_INTERVAL_NS: u64 = 500_000_000;
const PAGE_ROWS_MAX: u64 = 1_000;

/// `token` has no unique index, so a request that takes effect twice leaves two bookings.
const SCHEMA: &str = "
    create table concerts (id text primary key, free int not null);
    create table bookings (id uuid primary key default gen_random_uuid(), token text not null,
                           concert text not null references concerts, seat int);
    create index on bookings (concert);
    create function assign_seat() returns trigger language plpgsql as $$
    begin
      update concerts set free = free - 1 where id = new.concert and free > 0
      returning free into new.seat;
      if not found then return null; end if;
      return new;
    end $$;
    create trigger assign_seat before insert on bookings
    for each row execute function assign_seat();
    create function take_seat(wanted text, ticket text, capacity int) returns int
    language plpgsql as $$
    declare taken int;
    begin
      insert into concerts values (wanted, capacity) on conflict do nothing;
      insert into bookings (token, concert) values (ticket, wanted) returning seat into taken;
      return taken;
    end $$;
    create function fill_order() returns trigger language plpgsql as $$
    begin perform take_seat(new.wanted::text, new.w::text, new.capacity::int); return null; end $$;
    create trigger fill_order after insert on orders for each row execute function fill_order();
    create function count_seats(wanted text) returns jsonb language sql as $$
      select jsonb_build_object('free', (select free from concerts where id = wanted),
                                'booked', (select count(*) from bookings where concert = wanted))
    $$;";

/// Concerts with few seats.
#[derive(Debug)]
pub(super) struct SeatWorkload;

#[async_trait]
impl Workload for SeatWorkload {
    /// The tables are not listed, because `replay` cannot predict what SQL writes.
    fn collections(&self) -> Vec<String> {
        vec![ORDERS.into()]
    }

    async fn setup(&self, worker: &mut WorkloadClient) -> Result<()> {
        worker.define_sql(SCHEMA).await
    }

    async fn step(&self, worker: &mut WorkloadClient) {
        let (wanted, token) =
            (format!("c{}", worker.recorder().now_ns() / CONCERT_INTERVAL_NS), worker.tag());
        let op = match worker.rng.random_range(0..100) {
            0..40 => JepsenOperation::Rpc {
                function: "take_seat".into(),
                arguments: json!({ "wanted": wanted, "ticket": token, "capacity": SEATS }),
                writes: true,
                key: None,
            },
            40..70 => JepsenOperation::Insert {
                collection: ORDERS.into(),
                documents: vec![json!({ "wanted": wanted, "w": token, "capacity": SEATS })],
                many: false,
                key: None,
            },
            _ => JepsenOperation::Rpc {
                function: "count_seats".into(),
                arguments: json!({ "wanted": wanted }),
                writes: false,
                key: None,
            },
        };
        if op.is_write() && worker.chance(50) {
            worker.run_until_known(op).await;
        } else {
            worker.run(op).await;
        }
    }

    async fn finish(&self, worker: &mut WorkloadClient) {
        let query = OperationQuery { limit: Some(PAGE_ROWS_MAX), ..OperationQuery::default() };
        worker.walk(BOOKINGS, query).await;
    }

    fn checkers(&self) -> Vec<Box<dyn Checker>> {
        vec![Box::new(SeatChecker)]
    }
}
