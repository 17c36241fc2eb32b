/** Readable names of alert rules. The API and project files identify a rule by its ID. */
import { humanize } from '../ui/format';

export const BUILT_IN_NAMES = new Map([
  ['backup_archive_behind', 'Log archiving behind'],
  ['backup_cleanup_failed', 'Backup cleanup failed'],
  ['backup_missing', 'No backup'],
  ['backup_not_restorable', 'Backup verification failed'],
  ['backup_old', 'Backup too old'],
  ['backup_target_down', 'Backup destination unavailable'],
  ['backup_unproven', 'Backup verification overdue'],
  ['backups_missed', 'Scheduled backups missed'],
  ['certificate_not_ordered', 'HTTPS certificate not issued'],
  ['certificate_of_clients_expires', 'HTTPS certificate expiring'],
  ['certificate_of_nodes_expires', 'Peer certificate expiring'],
  ['clock_ahead', 'Clock ahead'],
  ['clock_behind', 'Clock behind'],
  ['disk_almost_full', 'Disk almost full'],
  ['disk_full_soon', 'Disk filling up'],
  ['errors', 'Server errors'],
  ['no_leader', 'No leader'],
  ['node_gone', 'Node unreachable'],
  ['node_recovering', 'Node recovery slow'],
  ['query_near_limit', 'Query near a limit'],
  ['replica_falls_behind', 'Replica cannot catch up'],
  ['replica_lags', 'Replica lagging'],
  ['settings_mismatched', 'Settings mismatched'],
  ['slow_fsync', 'Slow disk'],
  ['snapshot_outrun', 'Snapshot sent again'],
  ['state_diverged', 'Replicas diverged'],
  ['storage_damaged', 'Data corrupted'],
  ['storage_repaired', 'Corrupted data repaired'],
  ['trigger_loses_changes', 'Trigger about to lose changes'],
  ['trigger_waits', 'Trigger stalled'],
]);

export const nameRule = (id: string): string => BUILT_IN_NAMES.get(id) ?? humanize(id);
