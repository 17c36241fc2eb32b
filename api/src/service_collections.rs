//! The system collections that are created in advance, before a transaction takes the catalog lock.
//! Otherwise a service's first write would have to wait for that transaction to create them.
//!
//! The collections of notifications, rate limits, Vault and `VACUUM` are omitted, because their
//! existence turns on work that a cluster without these features does not need.

use aerodb_engine::prepare::SystemCollection;
use aerodb_engine::{credential, decide, delayed_jobs, snapshots, sql, view};

use crate::routes::{dashboard, documents, telemetry};

pub(crate) const SERVICE_COLLECTIONS: &[&[SystemCollection]] = &[
    aerodb_api_alerts::SYSTEM_COLLECTIONS,
    aerodb_api_auth::SYSTEM_COLLECTIONS,
    aerodb_api_backups::SYSTEM_COLLECTIONS,
    aerodb_api_core::SYSTEM_COLLECTIONS,
    aerodb_api_functions::SYSTEM_COLLECTIONS,
    aerodb_api_postgrest::SYSTEM_COLLECTIONS,
    aerodb_api_realtime::SYSTEM_COLLECTIONS,
    aerodb_api_storage::SYSTEM_COLLECTIONS,
    &[aerodb_api_blobs::UPLOADS, aerodb_api_blobs::OBJECT_STORES, aerodb_api_blobs::FORMER_STORES],
    &[
        credential::CLIENT_KEYS,
        credential::SESSIONS,
        credential::USERS,
        credential::USER_SECRETS,
        decide::SQL_OUTBOX,
        delayed_jobs::PENDING_JOBS,
        delayed_jobs::STARTED_JOBS,
        snapshots::SNAPSHOTS,
        sql::CRON_JOBS,
        sql::CRON_RUNS,
        view::TRIGGER_POSITIONS,
    ],
    &[
        dashboard::branding::SETTINGS,
        dashboard::saved_queries::QUERIES,
        documents::offline::client_record::CLIENTS,
        documents::offline::drawn_ids::GIVEN_IDS,
        telemetry::persisted_settings::COLLECTION,
    ],
];
