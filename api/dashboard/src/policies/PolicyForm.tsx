import { Radio, SimpleGrid } from '@mantine/core';
import { useSetState } from '@mantine/hooks';
import { useState } from 'react';
import type { JsonObject } from '../api/json';
import { exchange, step, write } from '../api/request';
import { choice } from '../ui/FormChoices';
import { FormModal } from '../ui/FormModal';
import { done } from '../ui/notify';
import { PolicyFields } from './PolicyFields';
import classes from './PolicyForm.module.css';
import { type Policy, savePolicy, type Warning } from './policies';
import { buildPolicy, buildRule, createPolicyInput, createRuleInput } from './policyInput';
import { RuleFields } from './RuleFields';
import { freeName, RULES, ruleDefaults, ruleOf, rulePolicy } from './rules';
import { serviceTemplates } from './services';

const CUSTOM = {
  value: 'custom',
  title: 'Custom',
  about: 'Choose the operation, roles and filters',
};

/** Adds defaults to those that the collection has, unless SQL defines its defaults. */
async function addDefaults(collection: string, added: JsonObject) {
  if (Object.keys(added).length === 0) return;
  const path = `/admin/collections/${step(collection)}`;
  const { defaults, defined_in_sql } = await exchange<{
    defaults?: JsonObject;
    defined_in_sql?: boolean;
  }>('GET', path);
  if (defined_in_sql) return;
  await write('PATCH', path, { defaults: { ...defaults, ...added } });
}

/** Creates or changes a policy, from a template or with custom filters. */
export function PolicyForm(props: {
  collection: string;
  /** The policy to change. */
  stored?: Policy;
  /** The initial values of a new custom policy. */
  initial?: Partial<Policy>;
  /** The names of the existing policies. */
  taken: string[];
  onClose: () => void;
  onSaved: (name: string, warnings: Warning[]) => Promise<void>;
}) {
  const { collection, stored, initial, taken } = props;
  const forService = serviceTemplates(collection);
  const storedRule = stored && !forService ? ruleOf(stored) : undefined;
  const [template, setTemplate] = useState(
    storedRule?.kind ?? (stored || initial || forService ? CUSTOM.value : 'own'),
  );
  const [ruleInput, changeRule] = useSetState(createRuleInput(storedRule));
  const [input, change] = useSetState(createPolicyInput(stored ?? initial ?? {}));

  const kind = forService ? undefined : RULES.find((one) => one.kind === template)?.kind;
  const rule = kind && buildRule(kind, ruleInput);
  const made = rule && rulePolicy(rule);
  const fromRule = made && {
    ...made,
    name: stored?.name ?? freeName(made.name, taken),
    enabled: stored?.enabled ?? true,
  };
  const templates = [
    ...(forService?.map(({ name, title, description }) => ({
      value: name,
      title,
      about: description,
    })) ?? RULES.map(({ kind, title, about }) => ({ value: kind, title, about }))),
    CUSTOM,
  ];

  function choose(to: string) {
    // A custom policy starts from the template that was selected before it.
    const start =
      forService?.find(({ name }) => name === to)?.policies[0] ??
      (to === CUSTOM.value ? fromRule : undefined);
    if (start) change(createPolicyInput(start));
    setTemplate(to);
  }

  async function submit() {
    const body = fromRule ?? buildPolicy(input, stored);
    const warnings = await savePolicy(collection, body, stored?.name);
    if (rule) await addDefaults(collection, ruleDefaults(rule));
    done(`Saved ${body.name}`);
    await props.onSaved(String(body.name), warnings);
  }

  return (
    <FormModal
      opened
      onClose={props.onClose}
      title={stored ? `Policy “${stored.name}”` : 'New policy'}
      submit="Save"
      failed="Could not save"
      onSubmit={submit}
      size="lg"
      choices={{
        Template: choice(template, setTemplate),
        'Template inputs': choice(ruleInput, changeRule),
        Inputs: choice(input, change),
      }}
    >
      {(!stored || storedRule) && (
        <Radio.Group label="Template" value={template} onChange={choose}>
          <SimpleGrid cols={{ base: 1, xs: 2 }} spacing="xs" mt={4}>
            {templates.map(({ value, title, about }) => (
              <Radio
                key={value}
                value={value}
                label={title}
                description={about}
                className={classes.template}
              />
            ))}
          </SimpleGrid>
        </Radio.Group>
      )}
      {rule ? (
        <RuleFields collection={collection} rule={rule} input={ruleInput} onChange={changeRule} />
      ) : (
        <PolicyFields collection={collection} stored={stored} input={input} onChange={change} />
      )}
    </FormModal>
  );
}
