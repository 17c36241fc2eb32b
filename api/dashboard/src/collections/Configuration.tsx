import { Loader, SegmentedControl, Stack } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { getRouteApi } from '@tanstack/react-router';
import { useState } from 'react';
import { collection as collectionQuery, stats as statsQuery } from '../api/queries';
import { useEditable } from '../frame/settings';
import { Policies } from '../policies/Policies';
import { Failure } from '../ui/Failure';
import { Api } from './Api';
import { CollectionTriggers } from './CollectionTriggers';
import { Fields } from './Fields';
import { Import } from './Import';
import { Indexes } from './Indexes';
import { TableDefinition } from './lazyTabs';
import { References } from './References';
import { Schema } from './Schema';
import { Settings } from './Settings';
import { AdditionsSwitch, SqlNotice } from './SqlNotice';

const route = getRouteApi('/collections/$collection');

/** Every tab of a collection except its documents. */
export function Configuration({ name, tab }: { name: string; tab: string }) {
  const navigate = route.useNavigate();
  const editable = useEditable('collections');
  const { data, error } = useQuery({
    ...collectionQuery(name),
    // Schemas and references are validated in the background.
    refetchInterval: 3_000,
  });
  const { data: stats } = useQuery(statsQuery(name));
  /** The tab for which changes outside SQL are turned on. */
  const [unlocked, setUnlocked] = useState<string>();
  if (!data) return error ? <Failure error={error} /> : <Loader size="sm" />;
  const common = { collection: data, editable };
  const isTable = data.defined_in_sql === true;
  const isNative = !isTable || unlocked === tab;
  const hasNativeForm = ['indexes', 'references', 'policies'].includes(tab);
  const definition = <TableDefinition collection={name} tab={tab} />;
  return (
    <Stack maw={1100}>
      {isTable && hasNativeForm && (
        <AdditionsSwitch
          things={tab === 'references' ? 'foreign keys' : tab}
          checked={isNative}
          onChange={(isOn) => setUnlocked(isOn ? tab : undefined)}
        />
      )}
      {(tab === 'fields' || tab === 'schema') && (
        <SegmentedControl
          size="xs"
          aria-label="Schema view"
          style={{ alignSelf: 'flex-start' }}
          value={tab}
          onChange={(to) =>
            navigate({ search: (before) => ({ ...before, tab: to }), replace: true })
          }
          data={[
            { value: 'fields', label: isTable ? 'Columns' : 'Fields' },
            { value: 'schema', label: 'JSON Schema' },
          ]}
        />
      )}
      {tab === 'fields' && (isTable ? definition : <Fields {...common} stats={stats} />)}
      {tab === 'schema' && <Schema collection={data} editable={editable && !isTable} />}
      {hasNativeForm && !isNative && definition}
      {tab === 'indexes' && isNative && <Indexes {...common} stats={stats} />}
      {tab === 'references' && isNative && <References {...common} />}
      {tab === 'policies' && isNative && <Policies collection={name} editable={editable} />}
      {tab === 'triggers' && <CollectionTriggers collection={data} />}
      {tab === 'import' && <Import {...common} />}
      {tab === 'api' && <Api collection={name} />}
      {tab === 'settings' && <Settings {...common} />}
      {tab === 'settings' && isTable && definition}
      {tab !== 'triggers' && <SqlNotice collection={data} />}
    </Stack>
  );
}
