import {
  Alert,
  Button,
  Group,
  Select,
  Stack,
  Text,
  Textarea,
  TextInput,
  Title,
} from '@mantine/core';
import { Fragment, useState } from 'react';
import { isObject, type JsonObject, parse, stringify } from '../api/json';
import { EntryLink } from '../fields/ReferenceInput';
import { Failure } from '../ui/Failure';
import { useLatest } from '../ui/useLatest';
import { CallerInput, callerOf } from './CallerInput';
import { type Operation, type Trial as Result, tryPolicies } from './policies';
import { type Refused, readRequest } from './refused';

const OPERATIONS: { value: Operation; label: string }[] = [
  { value: 'select', label: 'read' },
  { value: 'insert', label: 'insert' },
  { value: 'update', label: 'update' },
  { value: 'delete', label: 'delete' },
];

const INTEGER_ID_DIGITS = 16;

/** The documents of a trial: one by its id, those of a filter, or a new one. */
function documentsOf({ operation, subject }: Refused, hasIntegerKey: boolean): JsonObject {
  const text = subject.trim();
  if (hasIntegerKey && /^\d+$/.test(text)) return { id: text.padStart(INTEGER_ID_DIGITS, '0') };
  if (!text.startsWith('{')) return text ? { id: text } : { filter: {} };
  return operation === 'insert' ? { document: parse(text) } : { filter: parse(text) };
}

/** Explains why a request is refused or allowed: which clause of a policy decides. */
export function Trial(props: { collection: string; noun?: string; hasIntegerKey?: boolean }) {
  const { collection, noun = 'Document', hasIntegerKey = false } = props;
  const empty: Refused = { collection, caller: '', operation: 'select', subject: '', change: '' };
  const [asked, setAsked] = useState(empty);
  const [pasted, setPasted] = useState('');
  const [result, setResult] = useState<Result | null>(null);
  const [error, setError] = useState<unknown>(null);
  const begin = useLatest();
  const { operation } = asked;
  const set = (change: Partial<Refused>) => {
    begin();
    setAsked({ ...asked, ...change });
    setResult(null);
  };

  async function run(wanted: Refused) {
    const isLatest = begin();
    setError(null);
    setResult(null);
    try {
      const change = wanted.operation === 'update' && wanted.change ? parse(wanted.change) : null;
      const trial = {
        collection: wanted.collection,
        caller: callerOf(wanted.caller),
        operation: wanted.operation,
        ...documentsOf(wanted, hasIntegerKey && wanted.collection === collection),
        ...(isObject(change) ? { change } : {}),
      };
      const found = await tryPolicies(trial);
      if (isLatest()) setResult(found);
    } catch (failure) {
      if (isLatest()) setError(failure);
    }
  }

  function paste(text: string) {
    setPasted(text);
    setError(null);
    if (text.trim() === '') return;
    try {
      const found = readRequest(text);
      setAsked(found);
      void run(found);
    } catch (failure) {
      setResult(null);
      setError(failure);
    }
  }

  return (
    <Stack className="card" p="sm" gap="sm" component="section">
      <Title order={2}>Troubleshoot a request</Title>
      {!collection.startsWith('_') && (
        <Textarea
          size="xs"
          label="Denied request"
          description="Paste the result of “Copy as cURL” from your browser’s developer tools, or enter a method, path and body. This is a dry run."
          placeholder={`PATCH /api/${collection}/ID {"text":"hello"}`}
          autosize
          maxRows={6}
          value={pasted}
          onChange={(event) => paste(event.currentTarget.value)}
        />
      )}
      <form
        onSubmit={(event) => {
          event.preventDefault();
          void run(asked);
        }}
      >
        <Group align="flex-end" gap="sm">
          <CallerInput value={asked.caller} onChange={(caller) => set({ caller })} />
          <Select
            size="xs"
            w={110}
            label="Operation"
            data={OPERATIONS}
            value={operation}
            onChange={(to) => set({ operation: (to ?? 'select') as Operation })}
            allowDeselect={false}
          />
          <TextInput
            size="xs"
            w={280}
            label={operation === 'insert' ? `New ${noun.toLowerCase()}` : noun}
            placeholder={operation === 'insert' ? '{"text":"hello"}' : 'ID or filter'}
            value={asked.subject}
            onChange={(event) => set({ subject: event.currentTarget.value })}
          />
          {operation === 'update' && (
            <TextInput
              size="xs"
              w={220}
              label="Changed fields"
              placeholder='{"text":"hello"}'
              value={asked.change}
              onChange={(event) => set({ change: event.currentTarget.value })}
            />
          )}
          <Button size="xs" type="submit" variant="default">
            Explain
          </Button>
        </Group>
      </form>
      {error !== null && <Failure error={error} title="Could not test the request" />}
      {result && asked.collection !== collection && (
        <Text size="sm">Evaluated against the policies of {asked.collection}:</Text>
      )}
      {result?.items.length === 0 && <Text size="sm">{noun} not found.</Text>}
      {result && <Verdicts collection={asked.collection} items={result.items} noun={noun} />}
    </Stack>
  );
}

/** Documents that a verdict names. */
const NAMED_MAX = 3;

/** What would become of each document; those with the same reason together. */
function Verdicts(props: { collection: string; items: Result['items']; noun: string }) {
  const { collection, items, noun } = props;
  // Those of services, such as files, have no page of documents.
  const hasTitles = !collection.startsWith('_');
  const groups = new Map<string, Result['items']>();
  for (const item of items) groups.set(item.reason, [...(groups.get(item.reason) ?? []), item]);
  return [...groups].map(([reason, alike]) => {
    const [first] = alike;
    if (!first) return null;
    const ids = alike.flatMap(({ id }) => id ?? []);
    const others = ids.length - NAMED_MAX;
    const verdict = first.allowed ? 'allowed' : `denied with status ${first.status}`;
    return (
      <Alert
        key={reason}
        color={first.allowed ? 'green' : 'red'}
        title={
          <>
            {ids.length === 0 && noun}
            {ids.slice(0, NAMED_MAX).map((id, index) => (
              <Fragment key={id}>
                {index > 0 && ', '}
                {hasTitles ? <EntryLink collection={collection} id={id} /> : id}
              </Fragment>
            ))}
            {others > 0 && ` and ${others} more`}: {verdict}
          </>
        }
      >
        <Text size="sm">{reason}</Text>
        {first.deciding.map(({ policy, holds, clause, unmet, sql }) => (
          <Text size="sm" key={policy}>
            “{policy}” {holds ? 'matches' : 'does not match'}
            {clause && (
              <>
                : <code>{stringify(clause)}</code>
              </>
            )}
            {sql && (
              <>
                : <code>{sql}</code>
              </>
            )}
            {unmet && `: ${unmet}`}
          </Text>
        ))}
      </Alert>
    );
  });
}
