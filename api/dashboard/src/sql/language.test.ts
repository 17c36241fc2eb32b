import { CompletionContext } from '@codemirror/autocomplete';
import { EditorState } from '@codemirror/state';
import { expect, test } from 'vitest';
import { buildCompletions, dialect } from './language';

const sources = buildCompletions(
  [
    { schema: 'public', name: 'notes', columns: [{ name: 'dueAt' }] },
    { schema: 'public', name: 'constructor', columns: [{ name: 'team' }] },
    { schema: 'auth', name: 'users', columns: [{ name: 'email' }] },
  ],
  [],
);

/** The completions at the `|` in `script`. */
async function complete(script: string): Promise<string[]> {
  const state = EditorState.create({ doc: script.replace('|', ''), extensions: dialect });
  const context = new CompletionContext(state, script.indexOf('|'), false);
  const results = await Promise.all(sources.map((source) => source(context)));
  const options = results.flatMap((result) => result?.options ?? []);
  return options.map(({ label, apply }) => (typeof apply === 'string' ? apply : label));
}

test('columns come from the tables of the current statement', async () => {
  const options = await complete('select 1 from auth.users; select d| from notes');
  expect(options).toEqual(expect.arrayContaining(['"dueAt"', 'distinct', 'date_trunc', 'notes']));
  expect(options).not.toContain('email');
});

test('a qualifier narrows the completions', async () => {
  expect(await complete('select n.| from notes n')).toEqual(['"dueAt"']);
  expect(await complete('select c.| from constructor c')).toEqual(['team']);
  expect(await complete('select auth.|')).toEqual(expect.arrayContaining(['users', 'auth.uid']));
});

test('nothing is completed in strings and comments', async () => {
  expect(await complete("select 'no|' from notes")).toEqual([]);
  expect(await complete('-- no|')).toEqual([]);
});
