import { Group } from '@mantine/core';
import type { ReactNode } from 'react';
import { Failure } from './Failure';

/**
 * The buttons of a dialog, with the primary one last, and the error of the last attempt. Both stay
 * visible while the dialog scrolls.
 */
export function DialogActions(props: { error?: unknown; failed?: string; children: ReactNode }) {
  return (
    <div className="dialog-actions">
      <Failure error={props.error} title={props.failed} />
      <Group gap="xs" className="dialog-buttons">
        {props.children}
      </Group>
    </div>
  );
}
