import { expect, test } from 'vitest';
import {
  countListed,
  faultText,
  prepare,
  reasonOf,
  rejectedLines,
  unreadDates,
  withoutOptions,
} from './upload';

const rejected = (text: BlobPart, ...faults: [number, number?][]) =>
  rejectedLines(
    { type: 'text/csv', body: new Blob([text]), recordsLine: 3 },
    faults.map(([line, last_line]) => ({ line, last_line, detail: '' })),
  );

test('rejected lines are whole, and stand below the names of columns', async () => {
  const text = 'Rivers\nid,name\n1,Glomma\n2,"Mjøsa\n3,Lågen\n4,Tana\n';
  const expected = 'Rivers\nid,name\n1,Glomma\n2,"Mjøsa\n3,Lågen\n4,Tana';
  for (const end of ['\n', '\r\n', '\r']) {
    expect(await rejected(text.replaceAll('\n', end), [3], [4, 6])).toBe(expected);
  }
  const utf16 = new Uint16Array([...`\uFEFF${text}`].map((letter) => letter.charCodeAt(0)));
  expect(await rejected(utf16, [3], [4, 6])).toBe(expected);
});

test('records of JSON stand on lines of their own', async () => {
  const lines = async (text: string) => (await prepare(new File([text], 'a.json'))).body.text();
  expect(await lines('{\n  "a": 1.0\n}\n')).toBe('{"a":1.0}');
  expect(await lines('[{"a": 1},\n{"a": 2}]')).toBe('{"a":1}\n{"a":2}');
  for (const same of ['{"a":1}\n{"a":2}\n', '{\n"a":1}\n{"a":2}']) {
    expect(await lines(same)).toBe(same);
  }
});

test('the rest of a broken file counts by its lines', () => {
  const faults = [
    { line: 3, last_line: 4, detail: '' },
    { line: 6, last_line: 9, detail: '' },
  ];
  expect(countListed(faults, 5)).toBe(5);
  expect(countListed(faults, 2)).toBe(2);
  expect(countListed(faults.slice(0, 1), 1)).toBe(1);
  expect(countListed([], 0)).toBe(0);
});

test('JSON is decoded by its byte order mark or the chosen encoding, and never guessed', async () => {
  const text = '[{"a":"Å"}]';
  const codes = (text: string) => [...text].map((letter) => letter.charCodeAt(0));
  const latin = new File([new Uint8Array(codes(text))], 'a.json');
  const marked = new File([new Uint16Array(codes(`\uFEFF${text}`))], 'a.json');
  for (const upload of [await prepare(latin, 'windows-1252'), await prepare(marked, 'big5')]) {
    expect([await upload.body.text(), upload.charset]).toEqual(['{"a":"Å"}', undefined]);
  }
  expect((await prepare(latin)).body).toBe(latin);
});

test('reasons name the field, and no option of the command line', () => {
  const errors = [{ path: '/home/zip', message: '7 is not of type "string"' }];
  expect(reasonOf({ detail: 'the document does not fit', errors })).toBe(
    'home.zip: 7 is not of type "string"',
  );
  const unknown = {
    path: '/0/owner',
    message: 'document "a@b.c" does not exist in collection "_users"',
  };
  expect(reasonOf({ errors: [unknown] })).toBe('owner: user "a@b.c" does not exist');
  expect(faultText('/owner document "u1" does not exist in collection "_users"')).toBe(
    'owner: user "u1" does not exist',
  );
  expect(faultText('/due "31.02.2026" is not a "date"')).toBe(
    'due: "31.02.2026" is not a date such as 2026-03-01',
  );
  expect(reasonOf({ detail: 'there is a document with this id' })).toMatch(/this id/);
  for (const [text, expected] of [
    [
      'price: 3,50 becomes the number 3.5; --type price=text keeps it as it is',
      'price: 3,50 becomes the number 3.5',
    ],
    [
      'line 2 is not valid UTF-8: save the file as UTF-8, or name its encoding with --encoding',
      'line 2 is not valid UTF-8',
    ],
    ['it has 1 values, but there are 2 columns', 'it has 1 values, but there are 2 columns'],
    [
      'line 4 looks like totals, and becomes a document',
      'line 4 looks like totals, and becomes a document',
    ],
  ] as const) {
    expect(withoutOptions(text)).toBe(expected);
  }
});

test('dates as people write them lead to the option that reads them', () => {
  const orders = (...dates: string[]) =>
    unreadDates(dates.map((date, line) => ({ line, detail: `/due "${date}" is not a "date"` })))
      ?.orders;
  expect(orders('24.12.2026', '01.02.2026')).toEqual(['day-first']);
  expect(orders('3/4/2026')).toEqual(['day-first', 'month-first']);
  expect(orders('12/24/2026 7:05')).toEqual(['month-first']);
  expect(orders('31.02.2026', 'soon')).toBeUndefined();
});
