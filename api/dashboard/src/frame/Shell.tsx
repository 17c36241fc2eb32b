import {
  ActionIcon,
  AppShell,
  Badge,
  Burger,
  Button,
  ColorSwatch,
  Group,
  Kbd,
  Popover,
  Stack,
  Text,
  TextInput,
  Tooltip,
  UnstyledButton,
  useComputedColorScheme,
  useMantineColorScheme,
} from '@mantine/core';
import { useDisclosure } from '@mantine/hooks';
import { spotlight } from '@mantine/spotlight';
import { IconLock, IconLockOpen, IconMoon, IconSearch, IconSun } from '@tabler/icons-react';
import { useIsFetching, useQuery, useQueryClient } from '@tanstack/react-query';
import { Link, Outlet, useLocation } from '@tanstack/react-router';
import { Suspense, useEffect, useRef, useState } from 'react';
import { account } from '../api/account';
import { cluster } from '../api/queries';
import { useIsAdmin, useOwner, useSignInState } from '../api/session';
import { isClusterHealthy, problems } from '../cluster/problems';
import { AccountMenu } from './AccountMenu';
import { DeploymentBadge } from './DeploymentBadge';
import { useDeployment } from './deployment';
import { FactorStep } from './LazyFactorStep';
import { useLink } from './link';
import { Mark } from './Mark';
import { OtherNode } from './OtherNode';
import { Palette } from './Palette';
import { Problems } from './Problems';
import { Sidebar } from './Sidebar';
import { SignIn } from './SignIn';
import { SignInOver } from './SignInOver';
import { useLock, useLook } from './settings';
import { usePreloadedPages } from './usePreloadedPages';
import { WaitingEdits } from './WaitingEdits';

/** What stands around every page. */
export function Shell() {
  const client = useQueryClient();
  const state = useSignInState();
  const owner = useOwner();
  const isAdmin = useIsAdmin();
  const { busy, error } = useLink();
  const { isPending, failureCount } = useQuery({ ...account, enabled: isAdmin && state === 'in' });
  /** Whose data the page has. Another account may see less, and begins without any. */
  const [loadedFor, setLoadedFor] = useState(owner);
  // Pages ask for what the role covers only, so it has to be known.
  const isKnown = !(isAdmin && isPending && failureCount === 0);
  const isReady = state === 'in' && loadedFor === owner && isKnown;
  /** Whose page is open. It stays while its session has ended. */
  const [shown, setShown] = useState<string | null>(null);
  const isOpen = shown === owner && state !== 'out';
  useEffect(() => {
    if (loadedFor === owner) return;
    void client.resetQueries();
    setLoadedFor(owner);
  }, [loadedFor, owner, client]);
  useEffect(() => {
    if (shown === null) {
      if (isReady) setShown(owner);
    } else if (!isOpen) {
      client.removeQueries({ type: 'inactive' });
      setShown(null);
    }
  }, [shown, isReady, isOpen, owner, client]);
  if (busy) return null;
  if (!isOpen && (state === 'out' || state === 'ended')) return <SignIn reason={error} />;
  if (!isOpen && state === 'factor') return <FactorStep />;
  if (!isOpen) return null;
  return (
    <>
      <Frame key={owner} />
      {(state === 'ended' || state === 'factor') && <SignInOver step={state} />}
    </>
  );
}

function Frame() {
  const [opened, menu] = useDisclosure();
  usePreloadedPages();
  const [look] = useLook();
  const { pathname, href } = useLocation();
  const loading = useIsFetching({ predicate: ({ state }) => state.data === undefined }) > 0;
  /** On a phone, the menu stays open after a section is chosen, to show that section's pages. */
  const keepsMenu = useRef(false);
  // biome-ignore lint/correctness/useExhaustiveDependencies: the menu closes with each change of page
  useEffect(() => {
    if (!keepsMenu.current) menu.close();
    keepsMenu.current = false;
  }, [href]);
  return (
    <AppShell
      header={{ height: 48 }}
      navbar={{ width: 300, breakpoint: 'md', collapsed: { mobile: !opened } }}
      padding={{ base: 'md', md: 'lg' }}
    >
      <AppShell.Header
        style={look.color ? { borderTop: `3px solid ${COLORS[look.color]}` } : {}}
        bg="var(--surface)"
      >
        <Group h="100%" px="sm" justify="space-between" wrap="nowrap" gap="xs">
          <Group gap="xs" wrap="nowrap" miw={0}>
            <Burger
              opened={opened}
              onClick={menu.toggle}
              hiddenFrom="md"
              size="sm"
              aria-label="Menu"
            />
            <Mark size={24} />
            <ClusterName />
            <DeploymentBadge />
            <Health />
            <OtherNode />
          </Group>
          <Tools />
        </Group>
      </AppShell.Header>
      <AppShell.Navbar bg="var(--surface)" aria-label="Main">
        <Sidebar
          onSection={() => {
            keepsMenu.current = true;
          }}
          onPage={menu.close}
        />
      </AppShell.Navbar>
      <AppShell.Main aria-busy={loading}>
        {pathname !== '/' && pathname !== '/cluster' && <Problems critical />}
        <Suspense>
          <Outlet />
        </Suspense>
      </AppShell.Main>
      <Palette />
    </AppShell>
  );
}

const COLORS: Record<string, string> = {
  '': 'transparent',
  red: '#c92a2a',
  orange: '#d9730d',
  green: '#2b8a3e',
  blue: '#1971c2',
  purple: '#862e9c',
};

function ClusterName() {
  const [look, setLook] = useLook();
  const [name, setName] = useState<string | null>(null);
  const { deployment } = useDeployment();
  const project = deployment?.kind === 'local' ? deployment.project : '';
  const shown = (
    <Text fw={600} className="cut" maw={220} title={look.name || project || undefined}>
      {look.name || project || 'AeroDB'}
    </Text>
  );
  if (!setLook) return shown;

  function save() {
    if (name !== null && name.trim() !== look.name) void setLook?.({ ...look, name: name.trim() });
    setName(null);
  }

  return (
    <Popover width={260} position="bottom-start" withArrow trapFocus onClose={save}>
      <Popover.Target>
        <Tooltip label="Cluster name and color">
          <UnstyledButton miw={0}>{shown}</UnstyledButton>
        </Tooltip>
      </Popover.Target>
      <Popover.Dropdown>
        <Stack gap="sm">
          <TextInput
            label="Cluster name"
            description="Visible to all dashboard users"
            placeholder="Production"
            maxLength={60}
            value={name ?? look.name}
            onChange={(event) => setName(event.currentTarget.value)}
            onBlur={save}
            onKeyDown={(event) => event.key === 'Enter' && save()}
          />
          <Group gap={8}>
            {Object.entries(COLORS).map(([color, value]) => (
              <ColorSwatch
                key={color}
                component="button"
                aria-label={`Color: ${color || 'none'}`}
                aria-pressed={look.color === color}
                color={value}
                size={22}
                onClick={() => setLook({ name: name?.trim() ?? look.name, color })}
                style={look.color === color ? { outline: '2px solid currentColor' } : {}}
              />
            ))}
          </Group>
        </Stack>
      </Popover.Dropdown>
    </Popover>
  );
}

/** The state of the cluster in two words, on every page. */
function Health() {
  const { data, error } = useQuery(cluster);
  const worst = data ? problems(data)[0] : undefined;
  const [color, text] = error
    ? ['red', 'no response']
    : !data
      ? ['gray', 'connecting']
      : worst?.severity === 'critical'
        ? ['red', data.quorum.ok ? 'at risk' : 'no quorum']
        : !isClusterHealthy(data)
          ? ['orange', 'needs attention']
          : ['green', `${data.quorum.healthy} of ${data.quorum.size} nodes`];
  return (
    <Tooltip label={worst?.title ?? (color === 'green' ? 'All nodes are healthy' : text)}>
      <Badge
        component={Link}
        to="/cluster"
        color={color}
        variant="dot"
        tt="none"
        fw={500}
        style={{ cursor: 'pointer', flexShrink: 0 }}
      >
        {text}
      </Badge>
    </Tooltip>
  );
}

function Tools() {
  const [locked, setLocked] = useLock();
  const { setColorScheme } = useMantineColorScheme();
  const dark = useComputedColorScheme('light') === 'dark';
  const lock = locked
    ? 'Read-only mode: click to allow changes'
    : 'Click to switch to read-only mode';
  return (
    <Group gap={4} wrap="nowrap" flex="none">
      <WaitingEdits />
      <Button
        variant="default"
        size="compact-sm"
        leftSection={<IconSearch size={14} />}
        rightSection={<Kbd size="xs">Ctrl K</Kbd>}
        onClick={spotlight.open}
        visibleFrom="sm"
        fw={400}
      >
        Go to
      </Button>
      <Tooltip label={lock}>
        <ActionIcon
          variant={locked ? 'filled' : 'subtle'}
          color={locked ? 'orange.9' : 'gray'}
          onClick={() => setLocked(!locked)}
          aria-label="Read-only mode"
          aria-pressed={locked}
        >
          {locked ? <IconLock size={18} /> : <IconLockOpen size={18} />}
        </ActionIcon>
      </Tooltip>
      <Tooltip label={dark ? 'Light theme' : 'Dark theme'}>
        <ActionIcon
          variant="subtle"
          color="gray"
          onClick={() => setColorScheme(dark ? 'light' : 'dark')}
          aria-label={dark ? 'Light theme' : 'Dark theme'}
        >
          {dark ? <IconSun size={18} /> : <IconMoon size={18} />}
        </ActionIcon>
      </Tooltip>
      <AccountMenu />
    </Group>
  );
}
