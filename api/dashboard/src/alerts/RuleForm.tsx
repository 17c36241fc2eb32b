import { Group, NumberInput, Select, Stack, TextInput } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { metricNames } from '../metrics/names';
import type { AlertRule } from './alerts';

const APP_ERRORS = 'aerodb_http_request_duration_seconds_count';

/** A rule with one condition, as the form has it. */
export interface SimpleRule {
  summary: string;
  metric: string;
  figure: 'value' | 'rate' | 'quantile';
  compare: 'above' | 'below';
  limit: number | string;
  minutes: number | string;
  severity: 'warning' | 'critical';
}

export const EMPTY_RULE: SimpleRule = {
  summary: '',
  metric: '',
  figure: 'value',
  compare: 'above',
  limit: 0,
  minutes: 2,
  severity: 'warning',
};

/** The rule that the form describes. */
export function ruleOf(form: SimpleRule): AlertRule {
  const metric = form.metric.trim();
  const limit = Number(form.limit);
  return {
    summary: form.summary.trim() || `${metric} is {value}.`,
    severity: form.severity,
    for_seconds: Math.round(Number(form.minutes) * 60),
    conditions: [
      {
        metric,
        function: form.figure,
        ...(form.compare === 'above' ? { above: limit } : { below: limit }),
      },
    ],
  };
}

/** Fields of a rule with one condition. */
export function RuleForm(props: { value: SimpleRule; onChange: (value: SimpleRule) => void }) {
  const { value, onChange } = props;
  const { data = [] } = useQuery(metricNames);
  const set = (part: Partial<SimpleRule>) => onChange({ ...value, ...part });
  // A histogram is known by its parts, which a rate counts.
  const names = data.map(({ name, type }) => (type === 'histogram' ? `${name}_count` : name));
  const all = [...new Set([...names, ...data.map(({ name }) => name), APP_ERRORS])];
  return (
    <Stack gap="sm">
      <Select
        label="Metric"
        placeholder="Type to search"
        searchable
        required
        data={all}
        value={value.metric || null}
        onChange={(metric) => set({ metric: metric ?? '' })}
      />
      <Group grow align="flex-end">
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
        <Select
          label="is"
          data={['above', 'below']}
          value={value.compare}
          allowDeselect={false}
          onChange={(compare) => set({ compare: compare as SimpleRule['compare'] })}
        />
        <NumberInput
          label="Threshold"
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
      <TextInput
        label="Message"
        description="{value} is replaced with the current value"
        placeholder="{value} orders are waiting."
        value={value.summary}
        onChange={(event) => set({ summary: event.currentTarget.value })}
      />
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
