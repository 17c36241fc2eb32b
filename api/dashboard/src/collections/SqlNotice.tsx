import { Button, Group, Stack, Switch, Text } from '@mantine/core';
import { Link } from '@tanstack/react-router';
import { useAccess } from '../api/account';
import type { Collection } from '../api/queries';
import { PageLink } from '../ui/PageLink';

/** Says that SQL defines a collection, and lists its SQL triggers. */
export function SqlNotice({ collection }: { collection: Collection }) {
  const { name, defined_in_sql: isTable, sql_triggers: triggers = [] } = collection;
  const canRun = useAccess('sql') === 'write';
  if (!isTable && triggers.length === 0) return null;
  return (
    <Group className="card" p="sm" justify="space-between" gap="xs">
      <Stack gap={4} flex="1 1 280px">
        {isTable && (
          <Text size="sm">
            <b>Defined in SQL.</b> The forms for its definition show their SQL before they run it.
          </Text>
        )}
        {triggers.length > 0 && (
          <Group gap="xs" style={{ rowGap: 0, overflowWrap: 'anywhere' }}>
            <Text size="sm">SQL triggers:</Text>
            {triggers.map((trigger) => (
              <PageLink
                key={trigger}
                size="sm"
                to="/sql"
                search={{ tab: 'triggers', open: `${name}/${trigger}` }}
              >
                {trigger}
              </PageLink>
            ))}
          </Group>
        )}
      </Stack>
      {canRun && (
        <Button
          size="xs"
          variant="default"
          renderRoot={(root) => <Link {...root} to="/sql" search={{ table: name }} />}
        >
          Open SQL editor
        </Button>
      )}
    </Group>
  );
}

/**
 * Switches to the controls for what was added to a SQL table through the native API. The API does not
 * say which indexes, references and policies those are, so the controls are hidden by default.
 */
export function AdditionsSwitch(props: {
  /** Such as `indexes`. */
  things: string;
  checked: boolean;
  onChange: (checked: boolean) => void;
}) {
  return (
    <Switch
      size="sm"
      label={`Manage ${props.things} outside SQL`}
      description="Also lists those added through the native API. Only SQL can change what SQL created."
      checked={props.checked}
      onChange={(event) => props.onChange(event.currentTarget.checked)}
    />
  );
}
