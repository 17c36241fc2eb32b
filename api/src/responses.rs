//! The response types that the CLI shares with the server.

pub use crate::routes::admin::CollectionFigures;
pub use crate::routes::admin::indexes::{IndexDescription, IndexFieldSpec};
pub use crate::routes::cluster::{ClusterNode, Topology};
pub use crate::routes::snapshots::differences::{ChangedDocument, SnapshotDifferences};
pub use crate::routes::snapshots::restores::{RestoreDescription, RestoreProblem};
pub use crate::routes::snapshots::{SnapshotDescription, SnapshotList};
pub use crate::routes::telemetry::directory_use::DirectoryUse;
pub use crate::routes::telemetry::disk_use::{CollectionDiskUse, DiskUse};
pub use aerodb_api_backups::{BackupRetention, RecoveryState, ScheduledBackups};
pub use aerodb_api_sql::{StartedVacuum, VacuumProgress};
