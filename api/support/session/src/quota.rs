//! Accounts for the memory and disk space of connections.
//!
//! A [`QuotaLease`] reserves bytes in a connection's [`ByteQuota`] until the lease is dropped. Each
//! reservation is checked against both the connection's limit and its login's share of the node.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlResult};
use prometheus::IntGauge;

use crate::shares::{LoginRights, LoginUsage, NodeCapacity};

/// The name and value of a limit.
#[derive(Clone, Copy)]
pub struct ByteLimit {
    /// The name of the limit in errors.
    pub name: &'static str,
    /// Its value.
    pub bytes: usize,
}

impl ByteLimit {
    fn check(self, used: usize) -> SqlResult<()> {
        if used <= self.bytes {
            return Ok(());
        }
        let message = format!("the statement exceeds {} ({})", self.name, self.bytes);
        let mut error = SqlError::new(sqlstate::CONFIGURATION_LIMIT_EXCEEDED, message);
        error.hint = Some(
            "Send less data in one statement, close cursors and prepared statements, release \
             savepoints, or read fewer rows."
                .to_owned(),
        );
        Err(error)
    }
}

/// One connection's use of a resource of the node.
pub struct ByteQuota {
    /// What the connection uses.
    pub used: AtomicUsize,
    /// The most that it can use.
    pub limit: ByteLimit,
    /// What all connections use.
    pub used_on_node: IntGauge,
    /// The most that they can use.
    pub capacity: NodeCapacity,
    /// What its login may do.
    pub rights: LoginRights,
    /// What all connections of that login use.
    pub login: Arc<LoginUsage>,
    /// Selects this resource in `login`.
    pub select: fn(&LoginUsage) -> &AtomicUsize,
}

impl ByteQuota {
    fn used_by_login(&self) -> &AtomicUsize {
        (self.select)(&self.login)
    }

    /// Creates an empty lease, which can grow later.
    pub fn open_lease(self: &Arc<Self>) -> QuotaLease {
        QuotaLease { quota: self.clone(), bytes: 0 }
    }

    /// Reserves `bytes`, or fails at a limit.
    pub fn lease(self: &Arc<Self>, bytes: usize) -> SqlResult<QuotaLease> {
        // A request that can never fit must not make those of others fail while it is counted.
        self.limit.check(bytes)?;
        let mut lease = self.open_lease();
        lease.grow(bytes)?;
        Ok(lease)
    }
}

/// Bytes that count against a quota until this is dropped.
pub struct QuotaLease {
    quota: Arc<ByteQuota>,
    bytes: usize,
}

impl QuotaLease {
    /// Sets the lease to `bytes`. It is unchanged after an error, and shrinking never fails.
    pub fn resize(&mut self, bytes: usize) -> SqlResult<()> {
        if bytes > self.bytes {
            let mut added = self.quota.lease(bytes - self.bytes)?;
            self.bytes += std::mem::take(&mut added.bytes);
        }
        if bytes < self.bytes {
            drop(Self { quota: self.quota.clone(), bytes: self.bytes - bytes });
            self.bytes = bytes;
        }
        Ok(())
    }

    /// Reserves `bytes` more. They count even if a limit is exceeded, so the caller must drop the
    /// lease after an error.
    pub fn grow(&mut self, bytes: usize) -> SqlResult<()> {
        let quota = &self.quota;
        self.bytes += bytes;
        quota.used_on_node.add(bytes as i64);
        let of_login = quota.used_by_login().fetch_add(bytes, Ordering::Relaxed) + bytes;
        quota.limit.check(quota.used.fetch_add(bytes, Ordering::Relaxed) + bytes)?;
        let bytes = quota.capacity.find_limit(quota.rights, of_login);
        ByteLimit { name: quota.capacity.name, bytes }.check(quota.used_on_node.get() as usize)
    }
}

impl Drop for QuotaLease {
    fn drop(&mut self) {
        self.quota.used.fetch_sub(self.bytes, Ordering::Relaxed);
        self.quota.used_by_login().fetch_sub(self.bytes, Ordering::Relaxed);
        self.quota.used_on_node.sub(self.bytes as i64);
    }
}
