/** The state of each alert rule. */
import type { AlertOverview, AlertRule } from './alerts';
import { nameRule } from './names';

/** In the order in which rules are listed. */
const STATES = ['Firing', 'Silenced', 'OK', 'Disabled'] as const;
export type RuleState = (typeof STATES)[number];

type Facts = Pick<AlertOverview, 'rules' | 'silences'> & { active: { rule: string }[] };

export interface ListedRule {
  id: string;
  name: string;
  rule: AlertRule;
  state: RuleState;
}

/** When the silence of a rule ends, in milliseconds since the epoch. */
export const findSilenceEnd = (silences: AlertOverview['silences'], id: string) =>
  Object.hasOwn(silences, id) ? silences[id] : undefined;

function findState(id: string, { rules, active, silences }: Facts): RuleState {
  if (rules[id]?.enabled === false) return 'Disabled';
  // A silence stops the notifications, but the problem remains.
  if (active.some(({ rule }) => rule === id)) return 'Firing';
  return findSilenceEnd(silences, id) ? 'Silenced' : 'OK';
}

/** All rules, by state and then by name. */
export function listRules(facts: Facts): ListedRule[] {
  return Object.entries(facts.rules)
    .map(([id, rule]) => ({ id, name: nameRule(id), rule, state: findState(id, facts) }))
    .sort(
      (a, b) => STATES.indexOf(a.state) - STATES.indexOf(b.state) || a.name.localeCompare(b.name),
    );
}
