import { ActionIcon, Tooltip } from '@mantine/core';
import { IconCheck, IconCopy } from '@tabler/icons-react';
import { useState } from 'react';

/** The clipboard needs HTTPS or localhost; elsewhere the text is selected and copied as of old. */
async function copy(text: string) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  const area = document.createElement('textarea');
  area.value = text;
  document.body.append(area);
  area.select();
  document.execCommand('copy');
  area.remove();
}

/** Code with a button that copies it. */
export function Code(props: {
  text: string;
  label: string;
  isWrapped?: boolean;
  maxHeight?: string;
}) {
  const { text, label, maxHeight = 360 } = props;
  const [copied, setCopied] = useState(false);
  return (
    <div className="card" style={{ position: 'relative' }}>
      <pre
        // biome-ignore lint/a11y/noNoninteractiveTabindex: long lines are scrolled with the keyboard
        tabIndex={0}
        role="region"
        aria-label={label}
        // A border as wide as the button: text scrolls beside it, not below.
        style={{
          margin: 0,
          borderRadius: 5,
          padding: '8px 10px',
          borderRight: '36px solid var(--surface)',
          overflow: 'auto',
          maxHeight,
          ...(props.isWrapped && { whiteSpace: 'pre-wrap', overflowWrap: 'anywhere' }),
        }}
      >
        {text}
      </pre>
      <Tooltip label={copied ? 'Copied' : 'Copy'}>
        <ActionIcon
          variant="subtle"
          color="gray"
          style={{ position: 'absolute', top: 4, right: 4, background: 'var(--surface)' }}
          aria-label={copied ? 'Copied' : `Copy: ${label}`}
          onClick={async () => {
            await copy(text);
            setCopied(true);
            setTimeout(() => setCopied(false), 2_000);
          }}
        >
          {copied ? <IconCheck size={16} /> : <IconCopy size={16} />}
        </ActionIcon>
      </Tooltip>
    </div>
  );
}
