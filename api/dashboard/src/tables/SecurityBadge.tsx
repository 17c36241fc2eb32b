import { Badge } from '@mantine/core';
import type { Schemas } from '../api/request';
import type { SqlTable } from './relations';

type Subject = SqlTable | Schemas['SqlViewDescription'];

function describeSecurity(subject: Subject): [label: string, color: string] | undefined {
  if ('is_invoker' in subject)
    return subject.is_invoker ? ['Security invoker', 'green'] : ['Security definer', 'orange'];
  if (!subject.outline) return undefined;
  return subject.outline.has_row_security ? ['RLS enabled', 'green'] : ['RLS disabled', 'orange'];
}

/** Whether policies apply to those who read a table or view. */
export function SecurityBadge({ subject }: { subject: Subject }) {
  const [label, color] = describeSecurity(subject) ?? [];
  if (!label) return null;
  return (
    <Badge size="sm" variant="light" tt="none" color={color}>
      {label}
    </Badge>
  );
}
