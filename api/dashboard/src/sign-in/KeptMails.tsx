import { Group, Stack, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { ButtonLink } from '../ui/ButtonLink';
import { Empty } from '../ui/Empty';
import { Failure } from '../ui/Failure';
import { time } from '../ui/format';
import { Letter } from './Letter';
import { mails } from './settings';

/** Mails that a cluster for development keeps instead of sending them. */
export function KeptMails() {
  const { data, error } = useQuery(mails);
  if (error) return <Failure error={error} />;
  if (data?.length === 0)
    return (
      <Empty
        title="No captured emails"
        action={
          <ButtonLink to="/sign-in" search={{ tab: 'mails' }}>
            Open email settings
          </ButtonLink>
        }
      >
        Turn on “Capture emails” in the email settings to view emails here instead of sending them.
      </Empty>
    );
  return data?.map((mail) => (
    <Stack key={mail.id ?? mail.time + mail.to} gap="xs" mb="md">
      <Group justify="space-between">
        <Text size="sm" fw={500}>
          {mail.subject}
        </Text>
        <Text size="sm" c="dimmed">
          to {mail.to}, {time(mail.time)}
        </Text>
      </Group>
      <Letter content={mail.text} isHtml={false} />
    </Stack>
  ));
}
