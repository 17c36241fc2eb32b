import { ActionIcon, Menu, Tooltip } from '@mantine/core';
import { IconLogout, IconShieldLock, IconUser } from '@tabler/icons-react';
import { Link } from '@tanstack/react-router';
import { useAccount } from '../api/account';
import { askAndSignOut } from './leave';

/** Sign-out, and for an admin the own second factor. */
export function AccountMenu() {
  const admin = useAccount();
  if (!admin)
    return (
      <Tooltip label="Sign out">
        <ActionIcon variant="subtle" color="gray" onClick={askAndSignOut} aria-label="Sign out">
          <IconLogout size={18} />
        </ActionIcon>
      </Tooltip>
    );
  return (
    <Menu position="bottom-end">
      <Menu.Target>
        <ActionIcon variant="subtle" color="gray" aria-label="Your account">
          <IconUser size={18} />
        </ActionIcon>
      </Menu.Target>
      <Menu.Dropdown>
        <Menu.Label>
          {admin.email || admin.id} · {admin.operator_role ?? 'owner'}
        </Menu.Label>
        <Menu.Item
          component={Link}
          to="/second-factor"
          leftSection={<IconShieldLock size={16} stroke={1.6} />}
        >
          Multi-factor authentication
        </Menu.Item>
        <Menu.Item leftSection={<IconLogout size={16} stroke={1.6} />} onClick={askAndSignOut}>
          Sign out
        </Menu.Item>
      </Menu.Dropdown>
    </Menu>
  );
}
