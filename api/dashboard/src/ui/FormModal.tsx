import { Button, Modal, type ModalProps, Stack } from '@mantine/core';
import { useLocation } from '@tanstack/react-router';
import { type FormEvent, type ReactNode, useState } from 'react';
import { DialogActions } from './DialogActions';
import { DraftNotice, type ShownDraft } from './DraftNotice';
import { type Choices, FormChoices } from './FormChoices';
import { FormEditorsContext } from './formFields';
import { askToLeave, useLeaveGuard } from './leaveGuard';
import { useFormDraft } from './useFormDraft';

/**
 * A form in a window: it closes once `onSubmit` succeeds, and shows why it did not. What was typed
 * is there again when the form opens the next time, unless it was saved or cancelled.
 */
export function FormModal(props: {
  opened: boolean;
  onClose: () => void;
  title: string;
  /** The name of the button. */
  submit: string;
  /** Title of an error. */
  failed: string;
  /** Returns false to stay open. */
  onSubmit: () => Promise<unknown>;
  size?: ModalProps['size'];
  disabled?: boolean;
  /** Values of lists, which the draft keeps, too. */
  choices?: Choices;
  /** Replaces the automatic draft, for a form whose fields vary. With `null` there is none. */
  draft?: ShownDraft | null;
  isDestructive?: boolean;
  children: ReactNode;
}) {
  const { opened, title, submit, failed, onSubmit, size = 'md', disabled = false } = props;
  const [error, setError] = useState<unknown>(null);
  const [busy, setBusy] = useState(false);
  const { pathname } = useLocation();
  const isAutomatic = props.draft === undefined;
  const automatic = useFormDraft(`form${pathname}/${title}`, opened && isAutomatic);
  const editors = isAutomatic ? automatic.editors : null;
  const draft = props.draft ?? automatic.draft;
  const isUnkept = automatic.isUnkept || draft.isUnkept;
  // Saving may lead to another page.
  useLeaveGuard(opened && isUnkept && !busy);

  function close() {
    setError(null);
    props.onClose();
  }

  /** Escape and a click beside the window happen by accident. */
  async function dismiss() {
    if (!busy && (!isUnkept || (await askToLeave()))) close();
  }

  function cancel() {
    automatic.end();
    props.draft?.discard();
    close();
  }

  async function send(event: FormEvent) {
    event.preventDefault();
    setBusy(true);
    setError(null);
    try {
      if ((await onSubmit()) !== false) cancel();
    } catch (failure) {
      setError(failure);
    } finally {
      setBusy(false);
    }
  }

  return (
    <Modal
      opened={opened}
      onClose={dismiss}
      title={title}
      size={size}
      closeButtonProps={{ 'aria-label': 'Close' }}
    >
      <form ref={automatic.form} onSubmit={send} onChange={editors?.onChange}>
        <FormEditorsContext value={editors}>
          <Stack>
            <DraftNotice draft={draft} />
            {props.choices && <FormChoices choices={props.choices} />}
            {props.children}
            <DialogActions error={error} failed={failed}>
              <Button variant="default" onClick={cancel}>
                Cancel
              </Button>
              <Button
                type="submit"
                loading={busy}
                disabled={disabled}
                color={props.isDestructive ? 'red.9' : undefined}
              >
                {submit}
              </Button>
            </DialogActions>
          </Stack>
        </FormEditorsContext>
      </form>
    </Modal>
  );
}
