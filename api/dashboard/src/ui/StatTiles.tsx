import { SimpleGrid, Text } from '@mantine/core';

export interface StatTile {
  name: string;
  value: string;
  about: string;
  isFailure?: boolean;
}

/** A row of headline figures. */
export function StatTiles({ tiles }: { tiles: StatTile[] }) {
  return (
    <SimpleGrid cols={{ base: 2, md: 4 }} spacing="sm">
      {tiles.map(({ name, value, about, isFailure }) => (
        <div key={name} className="card" style={{ padding: '12px 16px' }}>
          <Text size="sm" c="dimmed">
            {name}
          </Text>
          <Text fz={24} fw={600} lh={1.3} className={isFailure ? 'failure' : undefined}>
            {value}
          </Text>
          <Text size="xs" c="dimmed">
            {about}
          </Text>
        </div>
      ))}
    </SimpleGrid>
  );
}
