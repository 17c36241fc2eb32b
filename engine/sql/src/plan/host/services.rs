//! The arguments that SQL functions pass to the host's services: outgoing HTTP requests, realtime
//! broadcasts, delayed jobs, cron jobs and Vault secrets.

use crate::base::{SqlError, SqlResult};
use crate::value::{JsonValue, SqlMeter, SqlValue};

/// A request of `net.http_post` or a database webhook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpRequest {
    /// The method.
    pub method: String,
    /// The URL. The host must apply the private-network guard.
    pub url: String,
    /// Query parameters, as an object.
    pub parameters: JsonValue,
    /// Headers, as an object.
    pub headers: JsonValue,
    /// The body.
    pub body: JsonValue,
    /// How long to wait for a response.
    pub timeout_ms: i64,
}

/// A message of `realtime.send`.
#[derive(Clone, Debug)]
pub struct ChannelMessage<'a> {
    /// The name of the channel.
    pub topic: &'a str,
    /// The name of the event.
    pub event: &'a str,
    /// The content.
    pub payload: JsonValue,
    /// Whether it goes to the private channel with this name.
    pub is_private: bool,
}

/// A delayed job of `jobs.schedule`.
#[derive(Clone, Debug)]
pub struct NewJob<'a> {
    /// The function or webhook that it invokes.
    pub target: &'a str,
    /// Identifies it among the pending jobs of the target.
    pub key: &'a str,
    /// The body that the target receives, as JSON text.
    pub payload: String,
    /// When it is due, in milliseconds since 1970. The time can be in the past.
    pub due_ms: u64,
    /// Whether it overwrites a pending job with its key. Otherwise that job is kept.
    pub replaces: bool,
}

/// Identifies a scheduled job.
#[derive(Clone, Copy, Debug)]
pub enum CronJobKey<'a> {
    /// Its `jobid`.
    Id(i64),
    /// Its `jobname`.
    Name(&'a str),
}

/// A call of a function in the schema `cron`.
#[derive(Clone, Copy, Debug)]
pub enum CronChange<'a> {
    /// Creates a job, or changes the one with this name.
    Schedule {
        /// The name, if it has one.
        name: Option<&'a str>,
        /// When it runs.
        schedule: &'a str,
        /// The SQL that it runs.
        command: &'a str,
    },
    /// Changes the parts of a job that are given.
    Alter {
        /// The job.
        id: i64,
        /// When it runs.
        schedule: Option<&'a str>,
        /// The SQL that it runs.
        command: Option<&'a str>,
        /// Whether it runs.
        is_active: Option<bool>,
    },
    /// Removes a job.
    Unschedule(CronJobKey<'a>),
}

/// A call of `vault.create_secret` or `vault.update_secret`. An update keeps the absent parts.
pub struct SecretChange<'a> {
    /// The secret to update, or `None` to create one.
    pub id: Option<String>,
    /// The plaintext.
    pub value: Option<&'a str>,
    /// The unique name.
    pub name: Option<&'a str>,
    /// The description.
    pub description: Option<&'a str>,
}

/// Stages work for other services, which commits with the transaction.
pub trait ServiceHost {
    /// Changes a scheduled job, and returns its ID. The interpreter has checked the privilege.
    fn change_cron_job(&mut self, change: &CronChange<'_>, meter: &mut SqlMeter) -> SqlResult<i64>;

    /// Encrypts and stores a secret, and returns its ID. The interpreter has checked the privilege.
    fn store_secret(
        &mut self,
        change: SecretChange<'_>,
        meter: &mut SqlMeter,
    ) -> SqlResult<SqlValue>;

    /// Stores a delayed job. The interpreter has checked the privilege.
    fn schedule_job(&mut self, job: NewJob<'_>, meter: &mut SqlMeter) -> SqlResult<()>;

    /// Deletes a delayed job that has not started, and returns whether there was one.
    fn cancel_job(&mut self, target: &str, key: &str, meter: &mut SqlMeter) -> SqlResult<bool>;

    /// Queues a message, to be broadcast after the commit.
    fn enqueue_broadcast(&mut self, message: &ChannelMessage<'_>) -> SqlResult<()>;

    /// Puts a request into the outbox, to be sent after the commit, and returns its id.
    fn enqueue_request(&mut self, request: HttpRequest) -> SqlResult<i64>;
}

/// A host that refuses jobs, secrets, broadcasts and HTTP requests with `25006`.
pub trait WithoutServices {}

impl<Host: WithoutServices> ServiceHost for Host {
    fn change_cron_job(&mut self, _: &CronChange<'_>, _: &mut SqlMeter) -> SqlResult<i64> {
        Err(SqlError::read_only())
    }

    fn store_secret(&mut self, _: SecretChange<'_>, _: &mut SqlMeter) -> SqlResult<SqlValue> {
        Err(SqlError::read_only())
    }

    fn schedule_job(&mut self, _: NewJob<'_>, _: &mut SqlMeter) -> SqlResult<()> {
        Err(SqlError::read_only())
    }

    fn cancel_job(&mut self, _: &str, _: &str, _: &mut SqlMeter) -> SqlResult<bool> {
        Err(SqlError::read_only())
    }

    fn enqueue_broadcast(&mut self, _: &ChannelMessage<'_>) -> SqlResult<()> {
        Err(SqlError::read_only())
    }

    fn enqueue_request(&mut self, _: HttpRequest) -> SqlResult<i64> {
        Err(SqlError::read_only())
    }
}
