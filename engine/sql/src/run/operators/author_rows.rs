//! Limits the scans in a login role's code to the rows that the role's own policies admit. The
//! host applies only the policies of the caller; see [`crate::run::program::authors`].

use std::collections::HashSet;
use std::rc::Rc;
use std::sync::Arc;

use crate::base::SqlResult;
use crate::plan::host::{ScanCursor, ScanPage, ScanRequest};
use crate::run::SqlSession;

type RowKeys = HashSet<Arc<str>>;

/// The cursor of a scan that the policies of an author limit.
struct LimitedScan {
    admitted: Rc<RowKeys>,
    /// The host's cursor.
    next: ScanCursor,
}

impl SqlSession<'_> {
    /// Reads one page as the caller, without the rows that an author could not read.
    #[cold]
    pub(super) fn scan_for_authors(&mut self, request: &ScanRequest<'_>) -> SqlResult<ScanPage> {
        let limited = request.cursor.as_ref().map(|it| it.downcast_ref::<LimitedScan>());
        let (admitted, cursor) = match limited {
            Some(Some(scan)) => (Some(scan.admitted.clone()), Some(scan.next.clone())),
            Some(None) => (None, request.cursor.clone()),
            None => (self.list_admitted_keys(request)?.map(Rc::new), None),
        };
        let Some(admitted) = admitted else { return self.host.scan(request, &mut self.meter) };
        let key_filters = request.key_filters.clone();
        let own = ScanRequest { cursor, key_filters, spare_rows: Default::default(), ..*request };
        let mut page = self.host.scan(&own, &mut self.meter)?;
        page.rows.retain(|row| admitted.contains(&row.key));
        page.bytes = None;
        page.next = page.next.map(|next| Rc::new(LimitedScan { admitted, next }) as ScanCursor);
        Ok(page)
    }

    /// The keys of the rows that `request` can return and that every author can read. `None` if no
    /// policy limits an author.
    fn list_admitted_keys(&mut self, request: &ScanRequest<'_>) -> SqlResult<Option<RowKeys>> {
        let mut admitted: Option<RowKeys> = None;
        self.run_as_each_author(|session| {
            if session.host.has_role_policies(request.table) {
                let mut keys = session.list_keys(request)?;
                if let Some(others) = &admitted {
                    keys.retain(|key| others.contains(key));
                }
                admitted = Some(keys);
            }
            Ok(())
        })?;
        Ok(admitted)
    }

    fn list_keys(&mut self, request: &ScanRequest<'_>) -> SqlResult<RowKeys> {
        let no_columns = vec![false; request.table.width()];
        let mut scan = ScanRequest {
            purpose: request.purpose,
            is_blind_write: request.is_blind_write,
            columns: Some(&no_columns),
            ..ScanRequest::new(request.table, request.conditions)
        };
        let mut keys = RowKeys::new();
        loop {
            self.poll_interrupt()?;
            let page = self.host.scan(&scan, &mut self.meter)?;
            self.meter.spend(16 + page.rows.len())?;
            keys.extend(page.rows.into_iter().map(|row| row.key));
            scan.cursor = page.next;
            if scan.cursor.is_none() {
                return Ok(keys);
            }
        }
    }
}
