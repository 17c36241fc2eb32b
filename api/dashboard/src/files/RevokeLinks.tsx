import { Button } from '@mantine/core';
import { useQueryClient } from '@tanstack/react-query';
import { confirm } from '../ui/confirm';
import { revokeAll } from './files';

/** A button that ends all signed links to a file or, without a name, to a whole bucket. */
export function RevokeLinks(props: { bucket: string; name?: string; onRevoked?: () => void }) {
  const { bucket, name, onRevoked } = props;
  const client = useQueryClient();
  const what = name === undefined ? `files in ${bucket}` : name;
  return (
    <Button
      size="xs"
      variant="default"
      onClick={() =>
        confirm({
          title: `Revoke all signed URLs for ${what}?`,
          text: 'All existing signed URLs stop working within five seconds, including short-lived and upload URLs. You can create new ones immediately.',
          action: 'Revoke',
          message: 'Revoked all signed URLs',
          work: async () => {
            await revokeAll(bucket, name);
            onRevoked?.();
            await client.invalidateQueries({ queryKey: ['files', bucket, 'signed'] });
            await client.invalidateQueries({ queryKey: ['preview', bucket] });
          },
        })
      }
    >
      Revoke all signed URLs …
    </Button>
  );
}
