import { Badge, Group } from '@mantine/core';
import { hasFactor, isBanned, type User } from './users';

/** What is special about a user, in a word each. */
export function UserMarks({ user }: { user: User }) {
  const marks: [string, string][] = [];
  if (user.deleted_at) marks.push(['deleted', 'gray']);
  if (isBanned(user)) marks.push(['banned', 'red']);
  if (user.is_anonymous) marks.push(['anonymous', 'gray']);
  else if (user.email && !user.email_confirmed_at)
    marks.push([user.invited_at ? 'invited' : 'unconfirmed', 'orange']);
  if (hasFactor(user)) marks.push(['MFA', 'green']);
  else if (user.role === 'admin') marks.push(['no MFA', 'orange']);
  return (
    <Group gap={4}>
      {marks.map(([name, color]) => (
        <Badge key={name} size="sm" variant="dot" color={color} tt="none">
          {name}
        </Badge>
      ))}
    </Group>
  );
}
