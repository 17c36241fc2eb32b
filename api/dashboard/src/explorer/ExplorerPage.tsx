import {
  Autocomplete,
  Badge,
  Button,
  Grid,
  Group,
  NavLink,
  ScrollArea,
  Stack,
  Text,
  TextInput,
  Title,
} from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { getRouteApi } from '@tanstack/react-router';
import { useMemo, useState } from 'react';
import { description } from '../api/description';
import { isObject, parse, stringify } from '../api/json';
import { collections } from '../api/queries';
import { ApiError, send } from '../api/request';
import { list } from '../documents/store';
import { buckets } from '../files/files';
import { useLock } from '../frame/settings';
import { Snippets } from '../ui/CodeMenu';
import { Failure } from '../ui/Failure';
import { bytes, duration } from '../ui/format';
import { JsonEditor } from '../ui/LazyJsonEditor';
import { PageHeader } from '../ui/PageHeader';
import { Prose } from '../ui/Prose';
import { type Description, filled, headersOf, type Operation, operations } from './describe';
import { bodyExample, parameterExamples, type Sample, withoutExample } from './examples';

const route = getRouteApi('/explorer');
/** Of longer answers the beginning is shown. */
const SHOWN_BYTES = 200_000;

const COLORS: Record<string, string> = {
  GET: 'aero',
  POST: 'green',
  PUT: 'orange',
  PATCH: 'orange',
  DELETE: 'red',
};

/** Every operation of the API, to read about, to try and to copy. */
export function ExplorerPage() {
  const { operation: chosen, collection } = route.useSearch();
  const navigate = route.useNavigate();
  const [wanted, setWanted] = useState('');
  const { data, error } = useQuery(description);
  const all = useMemo(() => (data ? operations(data as Description) : []), [data]);
  const shown = all.filter(({ path, summary, id }) =>
    `${path} ${summary} ${id}`.toLowerCase().includes(wanted.toLowerCase()),
  );
  const tags = [...new Set(shown.map(({ tag }) => tag))];
  const sample = useSample(collection);
  const operation =
    all.find(({ id }) => id === chosen) ?? all.find(({ id }) => id === 'listDocuments') ?? all[0];
  return (
    <Stack>
      <PageHeader
        title="API reference"
        description="Every route of this node, with requests that you can run and copy."
      />
      {error && <Failure error={error} />}
      <Grid>
        <Grid.Col span={{ base: 12, md: 4 }}>
          <Stack gap="xs">
            <TextInput
              size="xs"
              placeholder="Search"
              aria-label="Search operations"
              value={wanted}
              onChange={(event) => setWanted(event.currentTarget.value)}
            />
            <ScrollArea.Autosize
              mah="calc(100dvh - 180px)"
              className="card"
              p={4}
              type="auto"
              scrollbars="y"
            >
              {tags.map((tag) => (
                <div key={tag}>
                  <Text size="xs" c="dimmed" px="xs" pt="xs">
                    {tag}
                  </Text>
                  {shown
                    .filter((one) => one.tag === tag)
                    .map((one) => (
                      <NavLink
                        key={one.id}
                        component="button"
                        active={one.id === operation?.id}
                        py={4}
                        label={one.path}
                        title={`${one.method} ${one.path}`}
                        noWrap
                        leftSection={<Method method={one.method} />}
                        onClick={() =>
                          navigate({ search: (before) => ({ ...before, operation: one.id }) })
                        }
                      />
                    ))}
                </div>
              ))}
            </ScrollArea.Autosize>
          </Stack>
        </Grid.Col>
        <Grid.Col span={{ base: 12, md: 8 }}>
          {operation && (
            <Request
              key={operation.id}
              operation={operation}
              sample={sample}
              onCollection={(to) =>
                navigate({ search: (before) => ({ ...before, collection: to }), replace: true })
              }
            />
          )}
        </Grid.Col>
      </Grid>
    </Stack>
  );
}

/** The chosen collection or the first one, with a document of it, and a bucket. */
function useSample(chosen: string | undefined): Sample {
  const all = useQuery(collections).data;
  const collection = chosen ?? all?.[0]?.name;
  const { data } = useQuery({
    queryKey: ['sample', collection],
    queryFn: ({ signal }) => list(collection ?? '', {}, null, signal, 1),
    enabled: all?.some(({ name }) => name === collection) ?? false,
  });
  const bucket = useQuery(buckets).data?.[0]?.id;
  return { collection, document: data?.items[0], bucket };
}

function Method({ method }: { method: string }) {
  return (
    <Badge size="xs" w={54} variant="light" color={COLORS[method] ?? 'gray'}>
      {method}
    </Badge>
  );
}

interface Answer {
  status: number;
  text: string;
  size: number;
  took: number;
}

function Request(props: {
  operation: Operation;
  sample: Sample;
  onCollection: (name: string) => void;
}) {
  const { operation, sample, onCollection } = props;
  const examples = parameterExamples(sample);
  const [given, setGiven] = useState<Record<string, string>>({});
  const [written, setBody] = useState<string | null>(null);
  // What stands in the path is there from the start; other parameters are only proposed.
  const places = operation.parameters.filter(({ in: place }) => place === 'path');
  const values = {
    ...Object.fromEntries(places.map(({ name }) => [name, examples[name] ?? ''])),
    ...given,
  };
  const body = written ?? bodyExample(operation, sample) ?? '';
  const [answer, setAnswer] = useState<Answer | null>(null);
  const [error, setError] = useState<unknown>(null);
  const [busy, setBusy] = useState(false);
  const [locked] = useLock();
  const path = filled(operation, values);
  const headers = headersOf(operation, values);
  const missing = operation.parameters.some(({ name, required }) => required && !values[name]);
  // Queries have a body, too, and change nothing.
  const reads = operation.method === 'GET' || /\/(query|explain)$/.test(operation.path);

  async function run() {
    setBusy(true);
    setError(null);
    setAnswer(null);
    const began = performance.now();
    try {
      const response = await send(path, {
        method: operation.method,
        headers:
          operation.body === undefined
            ? headers
            : { 'Content-Type': 'application/json', ...headers },
        ...(operation.body === undefined ? {} : { body }),
        // Streams that never end are cut off; what has come until then is shown.
        signal: AbortSignal.timeout(15_000),
      });
      const text = await response.text();
      const took = performance.now() - began;
      setAnswer({ status: response.status, text: pretty(text), size: text.length, took });
    } catch (failure) {
      setError(
        failure instanceof DOMException
          ? new ApiError(
              0,
              'timeout',
              'Timed out after 15 s',
              'For streaming responses, use the code below.',
            )
          : failure,
      );
    } finally {
      setBusy(false);
    }
  }

  return (
    <Stack className="card" p="md" gap="sm">
      <Group gap="xs">
        <Method method={operation.method} />
        <Title order={2} ff="monospace" fz="sm">
          {operation.path}
        </Title>
      </Group>
      <Text size="sm">
        <Prose text={operation.summary} />
      </Text>
      {operation.description && (
        <Text size="sm" c="dimmed" style={{ whiteSpace: 'pre-line' }}>
          <Prose text={operation.description} />
        </Text>
      )}
      {operation.parameters.map(({ name, required, description = '', in: place }) =>
        name === 'collection' && place === 'path' ? (
          <CollectionInput key={name} value={values[name] ?? ''} onChange={onCollection} />
        ) : (
          <TextInput
            key={`${place} ${name}`}
            size="xs"
            label={place === 'header' ? `${name} (header)` : name}
            description={
              <Prose text={examples[name] ? withoutExample(description) : description} />
            }
            placeholder={place === 'query' ? examples[name] : undefined}
            withAsterisk={required ?? false}
            value={values[name] ?? ''}
            onChange={(event) => setGiven({ ...given, [name]: event.currentTarget.value })}
          />
        ),
      )}
      {operation.body !== undefined && <JsonEditor label="Body" value={body} onChange={setBody} />}
      <Group>
        <Button size="xs" onClick={run} loading={busy} disabled={missing || (locked && !reads)}>
          Send
        </Button>
        {answer && (
          <Text size="sm" c="dimmed" role="status">
            {answer.status} · {duration(answer.took)} · {bytes(answer.size)}
          </Text>
        )}
      </Group>
      {error !== null && <Failure error={error} />}
      {answer && <JsonEditor label="Response" value={answer.text} readOnly />}
      <Snippets
        call={{ method: operation.method, path, headers, body: object(operation.body && body) }}
      />
    </Stack>
  );
}

/** The collections of this cluster; others can be written, too. */
function CollectionInput({ value, onChange }: { value: string; onChange: (name: string) => void }) {
  const { data } = useQuery(collections);
  return (
    <Autocomplete
      size="xs"
      label="collection"
      description="The examples below use the first document in this collection"
      withAsterisk
      data={(data ?? []).map(({ name }) => name)}
      value={value}
      onChange={onChange}
    />
  );
}

function pretty(text: string): string {
  try {
    return stringify(parse(text), 2).slice(0, SHOWN_BYTES);
  } catch {
    return text.slice(0, SHOWN_BYTES);
  }
}

function object(text: string | undefined) {
  try {
    const value = text ? parse(text) : undefined;
    return isObject(value) ? value : undefined;
  } catch {
    return undefined;
  }
}
