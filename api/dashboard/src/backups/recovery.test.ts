import { expect, test } from 'vitest';
import type { Schemas } from '../api/request';
import { recovery, restoreCommand, worstDay } from './recovery';

const schedule = (target: object, from: string, recipients: string[] = []) =>
  ({ target, from, recipients }) as unknown as Schemas['BackupSchedule'];

test('the commands of the worst day name the target of this cluster', () => {
  const folder = schedule({ type: 'folder', path: '/my backups' }, '/my backups');
  expect(recovery(folder, 'c1')).toBe(
    [
      "aerodb backup list --from '/my backups' --cluster c1",
      "aerodb backup restore --from '/my backups' --cluster c1 --data-dir /var/lib/aerodb",
      'systemctl start aerodb',
    ].join('\n'),
  );
  const s3 = {
    type: 's3',
    bucket: 'b',
    access_key_id: 'AK',
    region: null,
    endpoint: 'https://s3.x',
  };
  const text = recovery(schedule(s3, 's3://b'), undefined);
  expect(text).toContain('export AWS_ACCESS_KEY_ID=AK\nexport AWS_SECRET_ACCESS_KEY=…\n');
  expect(text).toContain('export AWS_ENDPOINT_URL=https://s3.x');
  expect(text).not.toContain('AWS_REGION');
  const encrypted = schedule(s3, 's3://b', ['age1x']);
  expect(restoreCommand(encrypted, undefined, '2026-12-20T09:41:00Z')).toBe(
    'aerodb backup restore --from s3://b --at 2026-12-20T09:41:00Z --key-file backup.key --data-dir /var/lib/aerodb',
  );
});

test('no commands are shown before the target is known', () => {
  expect(worstDay(undefined, 'c1')).toBeUndefined();
  expect(worstDay({ schedule: null }, 'c1')).toContain('/backups/FILE.aero');
  const folder = schedule({ type: 'folder', path: '/b' }, '/b');
  expect(worstDay({ schedule: folder }, 'c1')).toBe(recovery(folder, 'c1'));
});
