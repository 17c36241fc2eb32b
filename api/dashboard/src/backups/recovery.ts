/** The commands of the worst day, with what this cluster knows of its target. */
import type { Schemas } from '../api/request';
import { quoted } from '../ui/snippets';

/** The target of a schedule, without secrets. */
export interface Target {
  type: string;
  [setting: string]: unknown;
}

const DATA_DIR = '/var/lib/aerodb';
/** Stands for what is not known here. */
const SECRET = '…';

/** The variables by which the command finds the keys of an object store. */
export function variables(target: Target): [string, string][] {
  const known = (name: string, setting: string): [string, string][] =>
    typeof target[setting] === 'string' && target[setting] !== '' ? [[name, target[setting]]] : [];
  if (target.type === 's3')
    return [
      ...known('AWS_ACCESS_KEY_ID', 'access_key_id'),
      ['AWS_SECRET_ACCESS_KEY', SECRET],
      ...known('AWS_REGION', 'region'),
      ...known('AWS_ENDPOINT_URL', 'endpoint'),
    ];
  if (target.type === 'gcs') return [['GOOGLE_APPLICATION_CREDENTIALS', 'KEY-FILE.json']];
  if (target.type === 'azure')
    return [
      ...known('AZURE_STORAGE_ACCOUNT', 'account'),
      ['AZURE_STORAGE_KEY', SECRET],
      ...known('AZURE_STORAGE_ENDPOINT', 'endpoint'),
    ];
  return [];
}

/** The target of a schedule, as commands name it. */
const source = (schedule: Schemas['BackupSchedule'], cluster: string | undefined): string =>
  `--from ${quoted(schedule.from)}${cluster ? ` --cluster ${cluster}` : ''}`;

/** The command that restores a moment, or the last state without one. */
export function restoreCommand(
  schedule: Schemas['BackupSchedule'],
  cluster: string | undefined,
  at?: string,
): string {
  const from = source(schedule, cluster);
  const key = schedule.recipients.length > 0 ? ' --key-file backup.key' : '';
  return `aerodb backup restore ${from}${at ? ` --at ${at}` : ''}${key} --data-dir ${DATA_DIR}`;
}

/** All commands from an empty machine to a node with the last state. */
export function recovery(schedule: Schemas['BackupSchedule'], cluster: string | undefined): string {
  const target = schedule.target as unknown as Target;
  const value = (text: string) => (text === SECRET ? text : quoted(text));
  return [
    ...variables(target).map(([name, text]) => `export ${name}=${value(text)}`),
    `aerodb backup list ${source(schedule, cluster)}`,
    restoreCommand(schedule, cluster),
    'systemctl start aerodb',
  ].join('\n');
}

const FROM_A_FILE = [
  'aerodb backup list /backups',
  'aerodb backup restore /backups/FILE.aero --data-dir /var/lib/aerodb',
  'systemctl start aerodb',
].join('\n');

/** The commands of the worst day; none before it is known whether the cluster has a target. */
export function worstDay(
  scheduled: Pick<Schemas['ScheduledBackups'], 'schedule'> | undefined,
  cluster: string | undefined,
): string | undefined {
  if (!scheduled) return undefined;
  return scheduled.schedule ? recovery(scheduled.schedule, cluster) : FROM_A_FILE;
}
