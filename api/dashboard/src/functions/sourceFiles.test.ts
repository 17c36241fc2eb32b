import { expect, test } from 'vitest';
import { joinSourceFiles, readSourceFiles } from './sourceFiles';

const bundle = (map: unknown) => {
  const encoded = Buffer.from(JSON.stringify(map)).toString('base64');
  return `var a;\n//# sourceMappingURL=data:application/json;base64,${encoded}\nfooter();\n`;
};

test('the original files are read from the source map', () => {
  const code = bundle({ sources: ['index.ts', 'no-text.ts'], sourcesContent: ['"é"', null] });
  expect(readSourceFiles(code)).toEqual([{ path: 'index.ts', text: '"é"' }]);
  expect(joinSourceFiles(code)).toBe('// index.ts\n"é"');
});

test('code without a usable map is shown as it is', () => {
  for (const code of ['Deno.serve()', bundle({ sources: ['a.ts'] }), bundle(null)])
    expect(joinSourceFiles(code)).toBe(code);
});
