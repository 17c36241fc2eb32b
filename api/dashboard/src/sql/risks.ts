/** What the confirmation says about a script that can write. */
import { PostgreSQL } from '@codemirror/lang-sql';

/** Counts the statements of each type, in the order of their first use. */
export function countCommands(commands: string[]): [command: string, count: number][] {
  const counts = new Map<string, number>();
  for (const command of commands) counts.set(command, (counts.get(command) ?? 0) + 1);
  return [...counts];
}

/** Warnings about top-level statements that can lose data. Function bodies are not inspected. */
export function listRisks(script: string): string[] {
  const risks = new Set<string>();
  const { topNode } = PostgreSQL.language.parser.parse(script);
  for (const statement of topNode.getChildren('Statement')) {
    const words = statement
      .getChildren('Keyword')
      .map(({ from, to }) => script.slice(from, to).toUpperCase());
    const [command, object] = words;
    if ((command === 'UPDATE' || command === 'DELETE') && !words.includes('WHERE'))
      risks.add(`${command} without WHERE affects every row of the table.`);
    if (command === 'DROP' && (object === 'TABLE' || object === 'SCHEMA'))
      risks.add(`DROP ${object} deletes the ${object.toLowerCase()} and its contents.`);
  }
  return [...risks];
}
