import '@xyflow/react/dist/style.css';
import { Group, Switch, useComputedColorScheme } from '@mantine/core';
import { useReducedMotion } from '@mantine/hooks';
import { useQueries } from '@tanstack/react-query';
import {
  Background,
  Controls,
  type Edge,
  Handle,
  MarkerType,
  type Node,
  type NodeProps,
  Position,
  ReactFlow,
  ReactFlowProvider,
  useReactFlow,
  type Viewport,
} from '@xyflow/react';
import { useMemo, useRef, useState } from 'react';
import type { Collection } from '../api/queries';
import { list } from '../documents/store';
import { findTable, useDefinitions } from '../tables/relations';
import { PageLink } from '../ui/PageLink';
import { BOX_WIDTH, type Box, diagram, fieldsOf, listColumns } from './diagram';
import classes from './ReferenceDiagram.module.css';

/** Documents by which fields are found where there is no schema, and bytes of their values. */
const SAMPLE = 5;
const SHORT = { 'Aerodb-Preview-Bytes': '40' };
/** With more collections than this, fields are hidden at first. */
const DETAILED_MAX = 12;
/** Smaller letters cannot be read: then only a part is seen at first. */
const ZOOM_MIN = 0.85;
const HEIGHT_MAX = 860;
const MARGIN = 16;
/** Room below the boxes for the buttons. */
const CONTROLS = 44;

type BoxNode = Node<{ box: Box }, 'box'>;
const TYPES = { box: CollectionBox };

/** All collections with their fields, and which refer to which. */
export default function ReferenceDiagram({ collections }: { collections: Collection[] }) {
  return (
    <ReactFlowProvider>
      <Diagram collections={collections} />
    </ReactFlowProvider>
  );
}

function Diagram({ collections }: { collections: Collection[] }) {
  const scheme = useComputedColorScheme('light');
  const [detailed, setDetailed] = useState(collections.length <= DETAILED_MAX);
  const defined = useDefinitions();
  const samples = useQueries({
    queries: collections.map(({ name, defined_in_sql }) => ({
      queryKey: ['sample', name, SAMPLE],
      queryFn: ({ signal }: { signal: AbortSignal }) => list(name, {}, null, signal, SAMPLE, SHORT),
      staleTime: 60_000,
      enabled: detailed && !defined_in_sql,
    })),
    combine: (results) => results.map(({ data }) => data?.items),
  });
  const { nodes, edges } = useMemo(() => {
    const fields = new Map(
      collections.map((collection, index) => {
        const table = findTable(defined, collection.name);
        const columns = table && listColumns(table, defined?.tables ?? []);
        return [collection.name, columns ?? fieldsOf(collection, samples[index])];
      }),
    );
    return flow(diagram(collections, fields, !detailed));
  }, [collections, defined, samples, detailed]);
  const place = useRef<HTMLDivElement>(null);
  const width = Math.max(...nodes.map(({ position }) => position.x + BOX_WIDTH), 0);
  const height = Math.max(...nodes.map(({ position, data }) => position.y + data.box.height), 0);

  /** Shows the upper left, as large as it can be read. */
  function begin({ setViewport }: { setViewport: (to: Viewport) => unknown }) {
    const room = (place.current?.clientWidth ?? 0) - 2 * MARGIN;
    const zoom = Math.min(1, Math.max(ZOOM_MIN, room / Math.max(width, 1)));
    setViewport({ x: MARGIN, y: MARGIN, zoom });
  }

  return (
    <>
      <Group justify="space-between">
        <Switch
          size="xs"
          label="Show fields"
          checked={detailed}
          onChange={(event) => setDetailed(event.currentTarget.checked)}
        />
        <Group gap={6} fz="xs" className="quiet" aria-hidden>
          <KeyMark kind="primary" /> Primary key <KeyMark kind="foreign" /> Foreign key
        </Group>
      </Group>
      <div ref={place} style={{ height: Math.min(height + 2 * MARGIN + CONTROLS, HEIGHT_MAX) }}>
        <ReactFlow
          key={`${detailed} ${Boolean(defined)} ${collections.every((it, at) => it.defined_in_sql || samples[at])}`}
          nodes={nodes}
          edges={edges}
          nodeTypes={TYPES}
          className={scheme}
          onInit={begin}
          minZoom={0.2}
          nodesConnectable={false}
          nodesDraggable={false}
          // Links in the boxes take the focus.
          nodesFocusable={false}
          edgesFocusable={false}
          // The wheel moves the page.
          zoomOnScroll={false}
          preventScrolling={false}
          proOptions={{ hideAttribution: true }}
        >
          <Background />
          <Controls showInteractive={false} orientation="horizontal" />
        </ReactFlow>
      </div>
    </>
  );
}

function flow({ boxes, lines }: ReturnType<typeof diagram>): { nodes: BoxNode[]; edges: Edge[] } {
  const nodes = boxes.map(
    (box): BoxNode => ({
      id: box.name,
      type: 'box',
      position: { x: box.x, y: box.y },
      width: BOX_WIDTH,
      height: box.height,
      data: { box },
    }),
  );
  const edges = lines.map(
    ({ id, from, field, to, label }): Edge => ({
      id,
      source: from,
      sourceHandle: field,
      target: to,
      label,
      style: { stroke: 'var(--quiet)' },
      markerEnd: { type: MarkerType.ArrowClosed },
    }),
  );
  return { nodes, edges };
}

const KEY_MARKS = {
  primary: { text: 'PK', title: 'Primary key' },
  foreign: { text: 'FK', title: 'Foreign key' },
};

function KeyMark({ kind }: { kind: keyof typeof KEY_MARKS }) {
  const { text, title } = KEY_MARKS[kind];
  return (
    <abbr className={`${classes.key} ${classes[kind]}`} title={title}>
      {text}
    </abbr>
  );
}

/** A collection. The diagram moves to the one whose link has the focus. */
function CollectionBox({ data: { box } }: NodeProps<BoxNode>) {
  const { getZoom, setCenter } = useReactFlow();
  const still = useReducedMotion();
  const show = () =>
    setCenter(box.x + BOX_WIDTH / 2, box.y + box.height / 2, {
      zoom: Math.max(getZoom(), ZOOM_MIN),
      duration: still ? 0 : 200,
    });
  return (
    <div
      className={`card ${classes.box}`}
      role="group"
      aria-label={box.name}
      onFocus={({ target }) => target.matches(':focus-visible') && show()}
    >
      <Handle type="target" position={Position.Left} className={classes.handle} />
      <PageLink
        className={`cut ${classes.head}`}
        to="/collections/$collection"
        params={{ collection: box.name }}
        fz="inherit"
      >
        <span title={box.name}>{box.name}</span>
      </PageLink>
      {box.fields.map(({ name, type, isPrimaryKey, target }) => (
        <div key={name} className={classes.field} title={`${name}: ${target ?? type}`}>
          <span className="cut">{name}</span>
          {isPrimaryKey && <KeyMark kind="primary" />}
          {target && <KeyMark kind="foreign" />}
          <span className={`quiet cut ${classes.type}`}>{target ? `→ ${target}` : type}</span>
          {target && (
            <Handle id={name} type="source" position={Position.Right} className={classes.handle} />
          )}
        </div>
      ))}
      {box.more > 0 && <div className={`quiet ${classes.field}`}>and {box.more} more</div>}
    </div>
  );
}
