import { Button } from '@mantine/core';
import { at } from '../api/json';
import type { Document } from './store';
import { ViewNote } from './ViewNote';

/** Leads from a document to those whose vectors are most like its own. */
export function FindSimilar(props: {
  document: Document;
  /** The fields whose vectors are in an index. */
  vectors: string[];
  onFind: (id: string, path: string) => void;
}) {
  const { document, vectors, onFind } = props;
  return vectors
    .filter((path) => at(document, path) != null)
    .map((path) => (
      <Button
        key={path}
        size="compact-xs"
        variant="default"
        onClick={() => onFind(document.id, path)}
      >
        {vectors.length > 1 ? `Find similar by ${path}` : 'Find similar'}
      </Button>
    ));
}

/** Says that the table has the documents that are most like one, and leads back to the others. */
export function SimilarTo(props: { title: string; onEnd: () => void }) {
  return (
    <ViewNote long={props.title} end="Show all" onEnd={props.onEnd}>
      Documents most similar to <b>{props.title}</b> are listed first.
    </ViewNote>
  );
}
