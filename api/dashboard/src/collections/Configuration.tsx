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
import { References } from './References';
import { Schema } from './Schema';
import { Settings } from './Settings';
import { SqlColumns } from './SqlColumns';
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
  const canAdd = editable && (!isTable || unlocked === tab);
  return (
    <Stack maw={1100}>
      {tab !== 'triggers' && <SqlNotice collection={data} />}
      {isTable && editable && ['indexes', 'references', 'policies'].includes(tab) && (
        <AdditionsSwitch
          things={tab}
          checked={canAdd}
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
      {tab === 'fields' &&
        (isTable ? <SqlColumns collection={name} /> : <Fields {...common} stats={stats} />)}
      {tab === 'schema' && <Schema collection={data} editable={editable && !isTable} />}
      {tab === 'indexes' && <Indexes collection={data} editable={canAdd} stats={stats} />}
      {tab === 'references' && <References collection={data} editable={canAdd} />}
      {tab === 'policies' && <Policies collection={name} editable={canAdd} />}
      {tab === 'triggers' && <CollectionTriggers collection={data} />}
      {tab === 'import' && <Import {...common} />}
      {tab === 'api' && <Api collection={name} />}
      {tab === 'settings' && <Settings {...common} />}
    </Stack>
  );
}
