/** Log entries in the words that the dashboard shows. */
import { errorCode, fieldText, type LogRecord, requestText } from '../telemetry/records';
import { duration, humanize, time } from '../ui/format';

/** The names that an entry's source can be filtered by. A module includes its submodules. */
export const SOURCE_NAMES = [
  'request',
  'function',
  'aerodb_raft',
  'aerodb_api',
  'node_started',
  'node_stopped',
  'leader_elected',
  'leader_promoted',
  'members_changing',
  'peer_unreachable',
  'snapshot_built',
  'snapshot_installed',
  'backup_made',
  'backup_failed',
  'setting_changed',
  'write_refused',
  'damage_found',
];

/** The part of the server that each crate implements. */
const COMPONENTS = new Map([
  ['aerodb_raft', 'Replication'],
  ['openraft', 'Replication'],
  ['aerodb_engine', 'Database'],
  ['aerodb_api', 'API'],
  ['aerodb_api_acme', 'Certificates'],
  ['aerodb_api_alerts', 'Alerts'],
  ['aerodb_api_auth', 'Auth'],
  ['aerodb_api_backups', 'Backups'],
  ['aerodb_api_blobs', 'Storage'],
  ['aerodb_api_functions', 'Function runtime'],
  ['aerodb_api_postgres', 'SQL'],
  ['aerodb_api_postgrest', 'REST API'],
  ['aerodb_api_realtime', 'Realtime'],
  ['aerodb_api_session', 'SQL'],
  ['aerodb_api_sql', 'SQL'],
  ['aerodb_api_storage', 'Storage'],
  ['aerodb_wasm', 'Function runtime'],
]);

/** The source of an entry, whose `name` is an event or the Rust module that wrote it. */
export function describeSource(name: string): string {
  const [crate = ''] = name.split('::');
  const isModule = name.includes('::') || name.startsWith('aerodb');
  return COMPONENTS.get(crate) ?? (isModule ? 'Server' : humanize(name));
}

/** The fields that the message of a request already contains. */
const REQUEST_FIELDS = ['method', 'route', 'status', 'ms', 'code', 'sqlstate', 'message'];
/** The fields that say when a repeated entry occurred. */
const TIME_FIELDS = ['first_at', 'last_at'];

export function describeEntry(record: LogRecord): { message: string; details: string[] } {
  if (record.name !== 'request') return { message: record.text, details: listDetails(record, []) };
  const status = fieldText(record, 'status');
  const took = duration(Number(fieldText(record, 'ms')));
  const cause = [errorCode(record), fieldText(record, 'message')].filter(Boolean).join(': ');
  return {
    message: `${record.text}: ${requestText(record)} returned ${status} in ${took}`,
    details: [cause, ...listDetails(record, REQUEST_FIELDS)].filter(Boolean),
  };
}

function listDetails(record: LogRecord, omitted: string[]): string[] {
  return Object.entries<unknown>(record.fields ?? {}).flatMap(([key, value]) => {
    // Nested values, such as the stages of a request, are on the request's page.
    if (typeof value === 'object' || omitted.includes(key)) return [];
    // The line already names the node that wrote it.
    if (key === 'node' && value === record.node) return [];
    const text = TIME_FIELDS.includes(key) ? time(String(value)) : String(value);
    return `${key.replaceAll('_', ' ')}: ${text}`;
  });
}
