import { Button, Stack, Table, Text } from '@mantine/core';
import { useQueryClient } from '@tanstack/react-query';
import { attempt } from '../ui/confirm';
import { time } from '../ui/format';
import { done } from '../ui/notify';
import {
  asWanted,
  changeFunction,
  type Fn,
  type Trigger,
  triggerProblems,
  triggerText,
} from './functions';
import { NewTrigger } from './NewTrigger';

/** What calls the function by itself. */
export function Triggers({ fn, editable }: { fn: Fn; editable: boolean }) {
  const client = useQueryClient();
  async function save(triggers: Trigger[]) {
    await changeFunction(fn.name, { triggers: triggers.map(asWanted) });
    await client.invalidateQueries({ queryKey: ['functions'] });
  }

  async function add(trigger: Trigger) {
    await save([...fn.triggers, trigger]);
    done('Trigger created');
  }

  return (
    <Stack>
      {fn.triggers.length === 0 && (
        <Text size="sm">
          No triggers. Only requests to /functions/v1/{fn.name} invoke this function.
        </Text>
      )}
      {fn.triggers.length > 0 && (
        <Table.ScrollContainer minWidth={520} className="card">
          <Table>
            <Table.Tbody>
              {fn.triggers.map((trigger) => (
                <Table.Tr key={JSON.stringify(asWanted(trigger))}>
                  <Table.Td>{triggerText(trigger)}</Table.Td>
                  <Table.Td>
                    {trigger.next_at && `next run at ${time(trigger.next_at)}`}
                    {triggerProblems(trigger).map((text) => (
                      <Text size="sm" key={text}>
                        {text}
                      </Text>
                    ))}
                  </Table.Td>
                  <Table.Td className="number">
                    {editable && (
                      <Button
                        size="compact-xs"
                        variant="default"
                        onClick={() =>
                          attempt(
                            () => save(fn.triggers.filter((one) => one !== trigger)),
                            'Trigger removed',
                            'Could not remove the trigger',
                          )
                        }
                      >
                        Remove
                      </Button>
                    )}
                  </Table.Td>
                </Table.Tr>
              ))}
            </Table.Tbody>
          </Table>
        </Table.ScrollContainer>
      )}
      {editable && <NewTrigger title="New trigger" onAdd={add} />}
    </Stack>
  );
}
