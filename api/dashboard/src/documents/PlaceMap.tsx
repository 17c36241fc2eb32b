import { Button, Group, NumberInput, Stack, Text } from '@mantine/core';
import { useElementSize } from '@mantine/hooks';
import { keepPreviousData, queryOptions, useQuery } from '@tanstack/react-query';
import { type FormEvent, type MouseEvent, useMemo, useState } from 'react';
import { client, collection as collectionQuery } from '../api/queries';
import { documentTitle, titleNames, titleSchema } from '../fields/titles';
import { Failure } from '../ui/Failure';
import { plural } from '../ui/format';
import { readFilter, text as textOf } from './filter';
import { MapLines } from './MapLines';
import { MapPoints, type PlacePoint } from './MapPoints';
import { circleOf, cornersOf, scaleOf, toPixels, toPlace, viewOf } from './mapView';
import classes from './PlaceMap.module.css';
import { filterAround, placesIn, type Surroundings, surroundingsIn } from './places';
import { DISTANCE } from './searchIndexes';
import { list, type View } from './store';

/** Documents on a map: one request reads them. */
const DOCUMENTS_MAX = 1_000;
/** Bytes of a title or of places: longer ones are left out. */
const PREVIEW = { 'Aerodb-Preview-Bytes': '2000' };
const FIRST = ` of the first ${plural(DOCUMENTS_MAX, 'document')}`;
const REREAD_MS = 10_000;
const SCALE_PX = 110;

const points = (collection: string, path: string, view: View) =>
  queryOptions({
    // What is read anew with the documents begins with these names.
    queryKey: ['documents', collection, 'places', path, view],
    queryFn: async ({ signal }) => {
      const schema = titleSchema(await client.ensureQueryData(collectionQuery(collection)));
      const select = [...new Set([path, DISTANCE, ...titleNames(schema)])];
      const wanted = { ...view, select };
      const page = await list(collection, wanted, null, signal, DOCUMENTS_MAX, PREVIEW);
      const found = page.items.flatMap((document): PlacePoint[] => {
        const title = documentTitle(document, schema);
        return placesIn(document, path).map((place) => ({ id: document.id, title, place }));
      });
      return { points: found, isWhole: page.next_cursor === null };
    },
    placeholderData: keepPreviousData,
    refetchInterval: view.as_of === undefined ? REREAD_MS : false,
  });

/** What is typed below the map, of which parts may be missing. */
interface Around {
  longitude?: number | undefined;
  latitude?: number | undefined;
  kilometres?: number | undefined;
}

function typed({ longitude, latitude, kilometres }: Around): Surroundings | undefined {
  if (longitude === undefined || latitude === undefined || !kilometres) return undefined;
  return { place: { longitude, latitude }, distance: kilometres * 1_000 };
}

const numberIn = (value: string | number | bigint): number | undefined =>
  typeof value === 'number' ? value : undefined;

/** Documents as points on a map of degrees, and a search around any place. */
export default function PlaceMap(props: {
  collection: string;
  /** The field with the places. */
  path: string;
  view: View;
  isReady: boolean;
  /** The conditions that the search around a place joins. */
  filter: string;
  /** The document that is open beside the map. */
  open: string | undefined;
  onOpen: (id: string) => void;
  onFilter: (filter: string) => void;
}) {
  const { collection, path, filter, onFilter } = props;
  const { ref, width, height } = useElementSize<HTMLDivElement>();
  const { data, error } = useQuery({
    ...points(collection, path, props.view),
    enabled: props.isReady,
  });
  const read = useMemo(() => readFilter(filter), [filter]);
  const conditions = typeof read === 'string' ? {} : read;
  const searched = surroundingsIn(conditions, path);
  const [around, setAround] = useState<Around>(() =>
    searched ? { ...searched.place, kilometres: searched.distance / 1_000 } : {},
  );
  const chosen = typed(around);
  const found = data?.points ?? [];
  const places = found.map(({ place }) => place);
  const view = viewOf([...places, ...(searched ? cornersOf(searched) : [])], width, height);
  const scale = scaleOf(view, SCALE_PX);

  function choose(event: MouseEvent<SVGSVGElement>) {
    const { left, top } = event.currentTarget.getBoundingClientRect();
    const place = toPlace(view, event.clientX - left, event.clientY - top);
    const kilometres = around.kilometres ?? scale.metres / 1_000;
    setAround({ ...place, kilometres });
  }

  function search(event: FormEvent) {
    event.preventDefault();
    if (chosen) onFilter(textOf(filterAround(conditions, path, chosen)));
  }

  return (
    <Stack gap="xs" flex={1}>
      {error && <Failure error={error} />}
      <div ref={ref} className={`card ${classes.map}`}>
        {width > 0 && (
          <>
            <MapLines view={view} scale={scale} />
            {/* biome-ignore lint/a11y/useKeyWithClickEvents: the fields below take the same */}
            <svg width={width} height={height} role="group" aria-label="Map" onClick={choose}>
              {chosen && (
                <ellipse
                  className={classes.around}
                  cx={toPixels(view, chosen.place).x}
                  cy={toPixels(view, chosen.place).y}
                  {...circleOf(view, chosen.place, chosen.distance)}
                />
              )}
              <MapPoints view={view} points={found} open={props.open} onOpen={props.onOpen} />
            </svg>
          </>
        )}
      </div>
      <form onSubmit={search}>
        <Group gap="xs" align="flex-end">
          <NumberInput
            size="xs"
            w={100}
            label="Longitude"
            hideControls
            min={-180}
            max={180}
            value={around.longitude ?? ''}
            onChange={(to) => setAround({ ...around, longitude: numberIn(to) })}
          />
          <NumberInput
            size="xs"
            w={100}
            label="Latitude"
            hideControls
            min={-90}
            max={90}
            value={around.latitude ?? ''}
            onChange={(to) => setAround({ ...around, latitude: numberIn(to) })}
          />
          <NumberInput
            size="xs"
            w={100}
            label="Radius (km)"
            hideControls
            min={0}
            value={around.kilometres ?? ''}
            onChange={(to) => setAround({ ...around, kilometres: numberIn(to) })}
          />
          <Button size="xs" type="submit" disabled={!chosen}>
            Search nearby
          </Button>
          {searched && (
            <Button
              size="xs"
              variant="default"
              onClick={() => {
                setAround({});
                onFilter(textOf(filterAround(conditions, path, undefined)));
              }}
            >
              Clear area
            </Button>
          )}
          <Text size="xs" c="dimmed" mb={7}>
            {data && `${plural(places.length, 'place')}${data.isWhole ? '' : FIRST}. `}
            {!chosen && 'Click on the map to search around a point.'}
          </Text>
        </Group>
      </form>
    </Stack>
  );
}
