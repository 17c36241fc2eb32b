//! Stages the writes by which SQL uses other services: jobs, notifications, HTTP requests, users
//! and secrets.

mod backlog;
pub(super) mod cron;
pub(super) mod delayed_jobs;
pub(super) mod notifications;
pub(super) mod outbox;
pub(super) mod sealing;
pub(super) mod users;
pub(super) mod vault;
