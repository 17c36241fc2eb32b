import { Alert, Badge, Button, Group, Modal, Stack, Text } from '@mantine/core';
import { IconAlertTriangle } from '@tabler/icons-react';
import { useMemo } from 'react';
import { Code } from '../ui/Code';
import { DialogActions } from '../ui/DialogActions';
import { Notices } from './Notices';
import { countCommands, listRisks } from './risks';
import classes from './Sql.module.css';
import type { PendingWrite } from './useScriptRun';

/** Asks before a script that can write runs, and shows what its dry run found. */
export function ConfirmWrite(props: {
  pending: PendingWrite;
  onConfirm: () => void;
  onCancel: () => void;
}) {
  const { script, plan } = props.pending;
  const risks = useMemo(() => listRisks(script.sql), [script]);
  return (
    <Modal
      opened
      size="lg"
      className={classes.wrapped}
      title="Run a script that can write?"
      onClose={props.onCancel}
      closeButtonProps={{ 'aria-label': 'Close' }}
    >
      <Stack gap="sm">
        <Text size="sm">
          Nothing has changed yet. The script bypasses row-level security, and its changes are
          committed immediately.
        </Text>
        <Group gap={6}>
          {countCommands(plan.results.map(({ command }) => command)).map(([command, count]) => (
            <Badge key={command} variant="default" tt="none">
              {count > 1 ? `${command} × ${count}` : command}
            </Badge>
          ))}
        </Group>
        {risks.length > 0 && (
          <Alert color="red" icon={<IconAlertTriangle size={18} />}>
            {risks.map((risk) => (
              <Text size="sm" key={risk}>
                {risk}
              </Text>
            ))}
          </Alert>
        )}
        <Notices notices={plan.notices} />
        <Code text={script.sql.trim()} label="Script to run" />
        <DialogActions>
          <Button variant="default" onClick={props.onCancel} data-autofocus>
            Cancel
          </Button>
          <Button {...(risks.length > 0 ? { color: 'red.9' } : {})} onClick={props.onConfirm}>
            Run script
          </Button>
        </DialogActions>
      </Stack>
    </Modal>
  );
}
