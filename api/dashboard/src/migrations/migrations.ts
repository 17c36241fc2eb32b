/** Reads and drives SQL migrations, with the same requests as `aerodb migration`. */
import { queryOptions } from '@tanstack/react-query';
import { ApiError, exchange, patiently, read, type Schemas, url } from '../api/request';
import * as snapshots from '../snapshots/snapshots';
import { failed } from '../ui/notify';

export type MigrationStatus = Schemas['SqlMigrationStatus'];
export type MigrationProgress = Schemas['MigrationProgress'];
type MigrationFile = Schemas['SqlMigrationFile'];

const PATH = '/admin/sql/migrations';

export const readStatus = (signal?: AbortSignal) => read<MigrationStatus>(PATH, signal);

export const migrations = queryOptions({
  queryKey: ['sql', 'migrations'],
  queryFn: ({ signal }) => readStatus(signal),
});

/** `startedAt` tells the attempts of one version apart. */
export const migrationSql = (version: string, startedAt: number | undefined) =>
  queryOptions({
    queryKey: ['sql', 'migrations', version, startedAt],
    queryFn: async ({ signal }) =>
      (await read<MigrationStatus>(url(PATH, { version }), signal)).script,
  });

/** Every action can be repeated. */
export const sendAction = (request: Schemas['SqlMigrationRequest']) =>
  patiently(() => exchange<MigrationStatus>('POST', PATH, request));

export const generateName = (prefix: string): string =>
  `${prefix}-${crypto.getRandomValues(new Uint32Array(1))[0]?.toString(16)}`;

/** Deletes a migration's snapshot, unless a revert may still need it. */
async function releaseSnapshot(name: string): Promise<void> {
  try {
    if ((await readStatus()).current?.snapshot !== name) await snapshots.remove(name);
  } catch {
    // The migration's own result matters more. A leftover is listed on the Snapshots page.
  }
}

async function runSteps(version: string): Promise<void> {
  for (;;) {
    const { applied, current, buckets } = await sendAction({ action: 'advance', version });
    if (applied.some((it) => it.version === version)) return;
    if (current?.version !== version || current.phase === 'reverting')
      throw new Error(`Migration ${version} was reverted.`);
    if (buckets.length > 0)
      throw new Error('This migration changes buckets. Finish it with “aerodb migration resume”.');
    if (current.phase === 'ready') await sendAction({ action: 'finish', version });
  }
}

/** Applies a file. After a failure, the cluster undoes it if that loses nothing. */
export async function applyMigration(file: MigrationFile): Promise<void> {
  const { version } = file;
  const snapshot = generateName('migration-step');
  await snapshots.create(snapshot);
  try {
    await sendAction({ action: 'start', file, snapshot });
    await runSteps(version);
  } catch (error) {
    if (error instanceof ApiError && !error.passes)
      await sendAction({ action: 'abandon', version }).catch((failure) =>
        failed(failure, 'Could not roll back the migration'),
      );
    throw error;
  } finally {
    await releaseSnapshot(snapshot);
  }
}

export async function resumeMigration({ version, snapshot }: MigrationProgress): Promise<void> {
  await runSteps(version);
  await releaseSnapshot(snapshot);
}

export async function revertMigration({ version, snapshot }: MigrationProgress): Promise<void> {
  const { restores, current } = await sendAction({ action: 'revert', version });
  if (current?.version !== version)
    throw new Error(`Migration ${version} is already finished or reverted.`);
  if (restores.length > 0) await snapshots.restore(current.snapshot, restores);
  await sendAction({ action: 'finish_revert', version });
  await releaseSnapshot(snapshot);
}
