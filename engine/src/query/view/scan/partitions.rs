//! Runs a query of the document API on each partition of a collection, and combines the results.

use aerodb_proto::Collection;
use bytes::Bytes;

use super::run::{ListResult, MemberReads, QueryRun};
use super::source::SourceDocument;
use crate::document::body::{self, BodyReader};
use crate::document::json::{MemberNames, Value};
use crate::document::query_error::QueryError;
use crate::query::view::cursor::PagePosition;
use crate::query::view::list::{CountMode, ListQuery};
use crate::query::view::plan::AccessPlan;
use crate::storage::error::Error;
use crate::storage::state::body::{BodyView, RecordBody};
use crate::storage::state::returned_body::ReturnedBody;

/// The sort key and the ID of a document.
type Position = (Vec<Value>, String);
type Visitor<'v> = dyn FnMut(&SourceDocument<'_>, &Value) -> Result<bool, QueryError> + 'v;

impl<'a> QueryRun<'a> {
    fn plan_partition(
        &self,
        partition: &Collection,
        query: &ListQuery,
    ) -> Result<AccessPlan, QueryError> {
        self.check_time()?;
        self.view.plan_to_run(
            partition,
            query,
            self.view.find_partition_revision(partition, self.revision),
        )
    }

    /// This run, for `query` on `partition`.
    fn narrow<'r>(
        &'r self,
        partition: &'r Collection,
        query: &'r ListQuery,
        plan: &'r AccessPlan,
    ) -> QueryRun<'r> {
        let revision = self.view.find_partition_revision(partition, self.revision);
        QueryRun {
            start: self.start.clone(),
            counter: plan.counter.as_ref(),
            alternative: plan.alternative.as_ref(),
            ..QueryRun::new(self.view, partition, query, revision, self.expired, self.actual)
        }
    }

    /// Visits the matches of all partitions in any order, until `visit` returns false.
    pub(super) fn visit_partitions(
        &self,
        read: MemberReads,
        visit: &mut Visitor<'_>,
    ) -> Result<(), QueryError> {
        let mut continues = true;
        for partition in self.view.list_partitions(self.collection) {
            let plan = self.plan_partition(partition, self.query)?;
            let run = QueryRun {
                members: self.members.clone(),
                ..self.narrow(partition, self.query, &plan)
            };
            let mut record = |scanned: &SourceDocument<'_>, value: &Value| {
                continues = visit(scanned, value)?;
                Ok(continues)
            };
            run.visit_matches(&plan.access, None, read, &mut record as &mut Visitor<'_>)?;
            if !continues {
                break;
            }
        }
        Ok(())
    }

    /// Reads the first rows of each partition, and keeps the first of them all.
    pub(in crate::query::view) fn read_partitioned_page<Body: ReturnedBody>(
        &self,
    ) -> Result<ListResult<Body>, QueryError> {
        let order = &self.query.order;
        let skip = self.skip();
        let wanted = skip.saturating_add(self.query.limit);
        let mut rows: Vec<(Position, Bytes)> = Vec::new();
        let mut count = 0;
        // A position after which some partition has rows that `rows` lacks.
        let mut horizon: Option<Position> = None;
        let query = ListQuery { select: None, offset: 0, limit: wanted, ..self.query.clone() };
        let bytes_max =
            if skip == 0 { self.page_bytes_max() } else { self.view.limits.query_bytes_max };
        for partition in self.view.list_partitions(self.collection) {
            let plan = self.plan_partition(partition, &query)?;
            let mut run = self.narrow(partition, &query, &plan);
            loop {
                let page: ListResult<Bytes> = if plan.access.is_ordered() {
                    run.read_ordered_page(&plan.access)?
                } else {
                    run.read_sorted_page(&plan.access)?
                };
                let is_first_page = run.start == self.start;
                count += page.count.filter(|_| is_first_page).unwrap_or(0);
                for body in page.items {
                    rows.push((self.read_position(&body)?, body));
                }
                rows.sort_by(|(left, _), (right, _)| order.compare(left, right));
                let mut bytes = 0;
                let fitting = rows.iter().take(wanted).take_while(|(_, body)| {
                    let fits = bytes <= bytes_max;
                    bytes += body.len();
                    fits
                });
                let fitting = fitting.count();
                if fitting < rows.len() {
                    rows.truncate(fitting);
                    horizon = rows.last().map(|(position, _)| position.clone());
                }
                // A page can end early because of its size, so continue while its rows are kept.
                let Some(next) = page.next else { break };
                if horizon.as_ref().is_some_and(|end| order.compare(&next, end).is_ge()) {
                    break;
                }
                if rows.len() == wanted && rows.last().is_some_and(|(last, _)| *last == next) {
                    horizon = Some(next);
                    break;
                }
                let (key, id) = next;
                run.start = Some(PagePosition { revision: run.revision, key, id });
            }
            if let Some(end) = &horizon {
                rows.retain(|(position, _)| order.compare(position, end).is_le());
            }
        }
        if horizon.is_some() && rows.len() <= skip {
            let problem = "the rows that `offset` skips exceed the query memory limit: paginate \
                           with a cursor";
            return Err(QueryError::TooExpensive(problem.to_owned()));
        }

        let mut items = Vec::new();
        let mut bytes = 0;
        let mut last = None;
        let mut has_more = horizon.is_some();
        let mut reader = BodyReader::new(self.members.clone());
        for (position, body) in rows.into_iter().skip(skip) {
            if bytes > self.page_bytes_max() {
                has_more = true;
                break;
            }
            let item = match &self.query.select {
                Some(select) => {
                    let value =
                        reader.read_view(BodyView::Json(&body)).map_err(report_corruption)?;
                    Body::from(Bytes::from(select.apply(value).to_bytes()))
                }
                None => Body::from_stored(RecordBody::from(body)),
            };
            bytes += item.measure_json();
            items.push(item);
            last = Some(position);
        }
        let count = (self.query.count != CountMode::None).then_some(count);
        Ok(ListResult { items, next: last.filter(|_| has_more), count })
    }

    fn read_position(&self, body: &[u8]) -> Result<Position, QueryError> {
        let mut members = MemberNames::default();
        members.add_name("id");
        let found = body::read(body, &members).map_err(report_corruption)?;
        let id = found.get("id").and_then(Value::as_str).unwrap_or_default().to_owned();
        Ok((self.key(BodyView::Json(body))?, id))
    }
}

fn report_corruption(error: impl std::fmt::Display) -> Error {
    Error::malformed("a document", error)
}
