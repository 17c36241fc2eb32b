import { Group, Text, Title } from '@mantine/core';
import { useDocumentTitle } from '@mantine/hooks';
import type { ReactNode } from 'react';

/** The top of every page: its title, its purpose, and its actions with the primary one last. */
export function PageHeader(props: {
  title: string;
  description?: ReactNode;
  /** Short facts next to the title, such as a count. */
  meta?: ReactNode;
  children?: ReactNode;
}) {
  const { title, description, meta, children } = props;
  useDocumentTitle(`${title} · AeroDB`);
  return (
    <Group justify="space-between" align="flex-start" gap="xs">
      <div style={{ flex: '1 1 320px', minWidth: 0 }}>
        <Group gap="sm" align="baseline" style={{ rowGap: 0 }}>
          <Title order={1} style={{ overflowWrap: 'anywhere' }}>
            {title}
          </Title>
          {meta && (
            <Text size="sm" c="dimmed" component="div">
              {meta}
            </Text>
          )}
        </Group>
        {description && (
          <Text size="sm" c="dimmed" mt={2} maw={760}>
            {description}
          </Text>
        )}
      </div>
      {children && <Group gap="xs">{children}</Group>}
    </Group>
  );
}
