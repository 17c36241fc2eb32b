import { expect, test, vi } from 'vitest';
import { ApiError } from '../api/request';
import { restore } from './snapshots';

const requests = vi.hoisted(() => ({ exchange: vi.fn(), read: vi.fn() }));
vi.mock('../api/request', async (load) => ({ ...(await load<object>()), ...requests }));

test('a restore is followed while no node leads, and says what cannot come back', async () => {
  vi.useFakeTimers();
  const job = { id: 'job', state: 'checking', undo: '', problems: [], problem_count: 0 };
  const problem = { collection: 'notes', id: 'a', message: 'no title' };
  requests.exchange.mockResolvedValue(job);
  requests.read
    .mockRejectedValueOnce(new ApiError(503, 'no_leader', 'No leader', ''))
    .mockResolvedValue({ ...job, state: 'refused', problems: [problem], problem_count: 1 });
  const told = expect(restore('before', [])).rejects.toThrow(
    '1 document cannot be restored, for example notes a: no title',
  );
  await vi.runAllTimersAsync();
  await told;
});

test('a restore returns its warnings', async () => {
  const warnings = ['column "phone" of table "contacts" was dropped'];
  requests.exchange.mockResolvedValue({ id: 'job', state: 'done', warnings });
  expect(await restore('before', [])).toEqual(warnings);
});
