import { Button, type ButtonProps } from '@mantine/core';
import { IconPlus } from '@tabler/icons-react';

export function AddButton(props: ButtonProps & { onClick: () => void }) {
  return <Button size="xs" w="fit-content" leftSection={<IconPlus size={14} />} {...props} />;
}
