import { Button, Group, List, Stack, Text } from '@mantine/core';
import { modals } from '@mantine/modals';
import { count, plural } from '../ui/format';
import type { NewFile } from './files';
import { chosenFiles, isNameTaken, type TakenChoice, takenNames } from './takenNames';

/** Names that are listed. */
const LISTED_MAX = 5;

/** Asks once what becomes of all files whose names are taken; nothing: none is to be uploaded. */
function ask(taken: string[]): Promise<TakenChoice | undefined> {
  const [only] = taken.length === 1 ? taken : [];
  return new Promise((resolve) => {
    const choose = (choice: TakenChoice) => {
      resolve(choice);
      modals.close(question);
    };
    const question = modals.open({
      title: `${only ?? plural(taken.length, 'file')} already ${only ? 'exists' : 'exist'}`,
      closeButtonProps: { 'aria-label': 'Close' },
      onClose: () => resolve(undefined),
      children: (
        <Stack>
          {!only && (
            <List size="sm">
              {taken.slice(0, LISTED_MAX).map((name) => (
                <List.Item key={name} style={{ overflowWrap: 'anywhere' }}>
                  {name}
                </List.Item>
              ))}
            </List>
          )}
          {taken.length > LISTED_MAX && (
            <Text size="sm">and {count(taken.length - LISTED_MAX)} more</Text>
          )}
          <Text size="sm">If you keep both, a number is added to the new file name.</Text>
          <Group>
            <Button data-autofocus onClick={() => choose('keep')}>
              Keep both
            </Button>
            <Button color="red.9" onClick={() => choose('replace')}>
              Replace
            </Button>
            <Button variant="default" onClick={() => choose('skip')}>
              Skip
            </Button>
          </Group>
        </Stack>
      ),
    });
  });
}

/** Files for a folder, without those that are not to be uploaded after all. */
export async function filesFor(
  bucket: string,
  folder: string,
  files: [string, File][],
): Promise<NewFile[]> {
  const named = files.map(([name, content]): [string, File] => [folder + name, content]);
  const isTaken = (name: string) => isNameTaken(bucket, name);
  const names = named.map(([name]) => name);
  const taken = await takenNames(names, isTaken);
  const asked = names.filter((name) => taken.has(name)).map((name) => name.slice(folder.length));
  const choice = asked.length > 0 ? await ask(asked) : 'skip';
  return choice ? chosenFiles(named, taken, choice, isTaken) : [];
}
