import { Group, NumberInput, Radio, Select, Stack, Text, TextInput } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { metricNames } from '../metrics/names';
import type { AlertRule } from './alerts';
import { PRESETS } from './presets';

const APP_ERRORS = 'aerodb_http_request_duration_seconds_count';

/** A rule with one condition, as the form has it. */
export interface SimpleRule {
  /** The ID of a preset, or empty for a rule on `metric`. */
  preset: string;
  summary: string;
  metric: string;
  figure: 'value' | 'rate' | 'quantile';
  compare: 'above' | 'below';
  limit: number | string;
  minutes: number | string;
  severity: 'warning' | 'critical';
}

const findPreset = (id: string) => PRESETS.find((preset) => preset.id === id);

export const EMPTY_RULE: SimpleRule = {
  preset: 'error_rate',
  summary: '',
  metric: '',
  figure: 'value',
  compare: 'above',
  limit: findPreset('error_rate')?.threshold ?? 0,
  minutes: 2,
  severity: 'warning',
};

/** The rule that the form describes. */
export function ruleOf(form: SimpleRule): AlertRule {
  const metric = form.metric.trim();
  const limit = Number(form.limit);
  const common = { severity: form.severity, for_seconds: Math.round(Number(form.minutes) * 60) };
  const preset = findPreset(form.preset);
  if (preset) return { ...common, ...preset.build(limit) };
  return {
    ...common,
    summary: form.summary.trim() || `${metric} is {value}.`,
    conditions: [
      {
        metric,
        function: form.figure,
        ...(form.compare === 'above' ? { above: limit } : { below: limit }),
      },
    ],
  };
}

/** Fields of a rule with one condition: a preset, or any metric. */
export function RuleForm(props: { value: SimpleRule; onChange: (value: SimpleRule) => void }) {
  const { value, onChange } = props;
  const { data = [] } = useQuery(metricNames);
  const set = (part: Partial<SimpleRule>) => onChange({ ...value, ...part });
  const preset = findPreset(value.preset);
  // A histogram is known by its parts, which a rate counts.
  const names = data.map(({ name, type }) => (type === 'histogram' ? `${name}_count` : name));
  const all = [...new Set([...names, ...data.map(({ name }) => name), APP_ERRORS])];
  return (
    <Stack gap="sm">
      <Radio.Group
        label="What to watch"
        value={value.preset}
        onChange={(id) => set({ preset: id, metric: '', limit: findPreset(id)?.threshold ?? 0 })}
      >
        <Group mt={4}>
          {PRESETS.map(({ id, label }) => (
            <Radio key={id} value={id} label={label} />
          ))}
        </Group>
      </Radio.Group>
      <Select
        label="Or any metric"
        placeholder="Type to search"
        searchable
        allowDeselect={false}
        data={all}
        value={value.metric || null}
        onChange={(metric) => metric && set({ metric, preset: '', ...(preset && { limit: 0 }) })}
      />
      {preset && <Text size="sm">Alert when {preset.description}:</Text>}
      <Group grow align="flex-end">
        {!preset && (
          <Select
            label="Function"
            data={[
              { value: 'value', label: 'value' },
              { value: 'rate', label: 'rate per second' },
              { value: 'quantile', label: 'p99' },
            ]}
            value={value.figure}
            allowDeselect={false}
            onChange={(figure) => set({ figure: figure as SimpleRule['figure'] })}
          />
        )}
        {!preset && (
          <Select
            label="is"
            data={['above', 'below']}
            value={value.compare}
            allowDeselect={false}
            onChange={(compare) => set({ compare: compare as SimpleRule['compare'] })}
          />
        )}
        <NumberInput
          label={preset ? `Threshold (${preset.unit})` : 'Threshold'}
          value={value.limit}
          onChange={(limit) => set({ limit })}
          required
        />
        <NumberInput
          label="for"
          suffix=" min"
          min={0}
          max={1440}
          value={value.minutes}
          onChange={(minutes) => set({ minutes })}
        />
      </Group>
      {!preset && (
        <TextInput
          label="Message"
          description="Write {value} where the current value should appear"
          value={value.summary}
          onChange={(event) => set({ summary: event.currentTarget.value })}
        />
      )}
      <Select
        label="Severity"
        data={[
          { value: 'warning', label: 'Warning' },
          { value: 'critical', label: 'Critical' },
        ]}
        value={value.severity}
        allowDeselect={false}
        onChange={(severity) => set({ severity: severity as SimpleRule['severity'] })}
      />
    </Stack>
  );
}
