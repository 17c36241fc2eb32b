import { expect, test } from 'vitest';
import { editTitle } from './editTitle';

test('an edit is called by the title of its document, or by its id until that is known', () => {
  const edit = { method: 'PATCH', path: '/api/chores/a%20b' };
  expect(editTitle(edit)).toBe('Update of chores/a b');
  expect(editTitle(edit, 'Feed the cat')).toBe('Update of Feed the cat in chores');
  expect(editTitle({ ...edit, method: 'DELETE' }, 'Feed the cat')).toBe(
    'Deletion of Feed the cat in chores',
  );
  expect(editTitle({ method: 'POST', path: '/api/chores' })).toBe('New document in chores');
});
