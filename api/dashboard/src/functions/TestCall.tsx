import { Alert, Badge, Button, Group, Select, Stack, Text, TextInput, Title } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import { collections } from '../api/queries';
import { currentKey } from '../api/session';
import { Code } from '../ui/Code';
import { Failure } from '../ui/Failure';
import { duration } from '../ui/format';
import { JsonEditor } from '../ui/LazyJsonEditor';
import { type Answer, call, type Fn, linesOf } from './functions';
import { Lines } from './Lines';
import { failureOf, sampleBody } from './samples';

const METHODS = ['POST', 'GET', 'PUT', 'PATCH', 'DELETE'];

/** Calls a function, and shows its answer beside what it printed. */
export function TestCall({ fn, source }: { fn: Fn; source: string }) {
  const [first] = useQuery(collections).data ?? [];
  const [path, setPath] = useState(fn.name);
  const [method, setMethod] = useState('POST');
  const [typed, setTyped] = useState<string | null>(null);
  const body = typed ?? sampleBody(source, first?.name ?? 'notes');
  const [answer, setAnswer] = useState<Answer | null>(null);
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState<unknown>(null);

  async function run() {
    setBusy(true);
    setError(null);
    try {
      setAnswer(await call(path, method, body, await currentKey()));
    } catch (failure) {
      setAnswer(null);
      setError(failure);
    } finally {
      setBusy(false);
    }
  }

  return (
    <Stack className="card" p="sm" gap="sm" component="section">
      <Title order={2}>Test invocation</Title>
      <Group align="flex-end" gap="sm">
        <Select
          size="xs"
          w={100}
          aria-label="Method"
          data={METHODS}
          value={method}
          onChange={(to) => setMethod(to ?? 'POST')}
          allowDeselect={false}
        />
        <TextInput
          size="xs"
          w={320}
          maw="100%"
          aria-label="Path"
          leftSection={<Text size="xs">/functions/v1/</Text>}
          leftSectionWidth={104}
          value={path}
          onChange={(event) => setPath(event.currentTarget.value)}
        />
        <Button size="xs" variant="default" onClick={run} loading={busy}>
          Invoke
        </Button>
      </Group>
      {method !== 'GET' && <JsonEditor label="Body" value={body} onChange={setTyped} />}
      {error !== null && <Failure error={error} title="No response" />}
      {answer && <Result name={path.split('/')[0] ?? fn.name} answer={answer} />}
    </Stack>
  );
}

function Result({ name, answer }: { name: string; answer: Answer }) {
  const { status, type, text, took_ms, request_id } = answer;
  const { data: lines = [] } = useQuery(linesOf(name, request_id));
  const reason = status >= 500 ? failureOf(lines) : undefined;
  return (
    <Stack gap="xs" role="status">
      <Group gap="xs">
        <Badge color={status < 400 ? 'green.8' : 'red.8'}>{status}</Badge>
        <Text size="sm" c="dimmed">
          {type} in {duration(took_ms)}
        </Text>
      </Group>
      {reason && (
        <Alert color="red" title="Error details">
          <Text size="sm" style={{ overflowWrap: 'anywhere' }}>
            {reason}
          </Text>
        </Alert>
      )}
      {text && <Code text={text} label="Response" />}
      {lines.length > 0 && (
        <>
          <Text size="sm">Logs from this invocation:</Text>
          <Lines lines={lines} label="Invocation logs" />
        </>
      )}
    </Stack>
  );
}
