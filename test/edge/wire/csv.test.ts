import { expect, test } from 'bun:test'
import { BodyReport, createCsvDecoder, decodeChunks } from '../../../src/edge/wire/index.ts'
import { fc, FUZZ_RUNS } from '../../fast-check.ts'

const optionNames = { encoding: 'ENCODING', delimiter: 'DELIMITER', headerLine: 'HEADER_LINE', quote: 'QUOTE' }

async function convert(
  input: string | Uint8Array,
  chunkBytes: number,
  freeBytes = Infinity,
  options = {},
  report = new BodyReport(),
): Promise<string> {
  const bytes = Buffer.from(input)
  async function* chunks(): AsyncIterable<Uint8Array> {
    for (let at = 0; at < bytes.length; at += chunkBytes) yield bytes.subarray(at, at + chunkBytes)
  }
  const decoder = createCsvDecoder(
    { encoding: null, delimiter: null, headerLine: null, quote: null, optionNames, ...options },
    report,
  )
  return Buffer.concat(await Array.fromAsync(decodeChunks(chunks(), [decoder], freeBytes))).toString()
}

async function readRows(
  input: string | Uint8Array,
  chunkBytes: number,
  options = {},
  report = new BodyReport(),
): Promise<unknown[]> {
  const lines = (await convert(input, chunkBytes, Infinity, options, report)).split('\n')
  return lines.filter((line) => line !== '').map((line) => JSON.parse(line))
}

// The rows are repeated, so that the file is longer than the sample from which the layout is detected.
const ROWS = Array.from({ length: 30 }, () => [
  { id: '007', name: 'José "J"', note: 'a\nb' },
  { id: '2', name: '', note: '1,5; x' },
]).flat()
const createFile = (delimiter: string): string =>
  `id~name~note\n${'007~"José ""J"""~"a\nb"\n2~~"1,5; x"\n'.repeat(30)}`.replaceAll('~', delimiter)
const CLEAN = createFile(',')

test.each<[string, string | Uint8Array]>([
  ['commas', CLEAN],
  ['semicolons', createFile(';')],
  ['tabs', createFile('\t')],
  ['CRLF', CLEAN.replaceAll('\n', '\r\n')],
  ['CR', CLEAN.replaceAll('\n', '\r')],
  ['no final line break', CLEAN.trimEnd()],
  ['a UTF-8 byte order mark', `\ufeff${CLEAN}`],
  ['UTF-16LE', Buffer.from(`\ufeff${createFile('\t')}`, 'utf16le')],
  ['UTF-16BE', Buffer.from(`\ufeff${CLEAN}`, 'utf16le').swap16()],
  ['blank rows', `\n${CLEAN.replace('note\n', 'note\n\n,,\n')} \n,,\n`],
  ['a title', `Orders\n\n${CLEAN}`],
  ['a padded title that contains a comma', `Orders, March;;\n;;\n${createFile(';')}`],
  ['a delimiter declaration', `sep=;\n${createFile(';')}`],
  ['trailing delimiters', CLEAN.replace(/(note|b"|x")\n/g, '$1,\n')],
])('a CSV file with %s gives the same rows for every chunk size', async (_, input) => {
  for (const chunkBytes of [1, 7, 100_000]) expect(await readRows(input, chunkBytes)).toEqual(ROWS)
})

test.each<[string, unknown[]]>([
  ['', []],
  ['a,b\n', []],
  ['name\nAnn\n"Smith, J"\n', [{ name: 'Ann' }, { name: 'Smith, J' }]],
  [
    'name;price\ntea;1,5\nrope;2,5\n',
    [
      { name: 'tea', price: '1,5' },
      { name: 'rope', price: '2,5' },
    ],
  ],
  [',size\n0,5" disk\n', [{ column1: '0', size: '5" disk' }]],
])('reads the CSV file %j', async (input, rows) => {
  expect(await readRows(input, 3)).toEqual(rows)
})

test.each<[string, string | Uint8Array]>([
  ['line 1: the delimiter could be comma or semicolon. Set DELIMITER', 'a;b,c\n1;2,3\n'],
  ['line 1: this line is followed by a blank line', 'Customers\n\nname\nAnn\n'],
  ['line 2: the field count is 3 in this row but 2 in the header row (line 1)', 'a,b\n1,2,3\n'],
  ['or a title above a header row on line 2', 'Orders, March\na,b,c\n1,2,3\n'],
  ['line 3: the field count is 3 in this row but 2', 'name;price\ntea;1,5\nrope;2,5;x\n'],
  ['line 3: the field count is 1 in this row but 2', 'a,b\n1,2\n3\n'],
  ['line 3: a quoted field is not closed', 'a,b\n1,2\n3,"4\n5,6\n'],
  ['line 1: the header row has two columns named "a"', 'a,a\n1,2\n'],
  ['line 3: the text is not valid UTF-8. Set ENCODING', Buffer.from('a,b\n1,2\nJos\xe9,3\n', 'latin1')],
  [
    'line 1: this line may be the header row, or a title above a header row on line 2',
    'genres\nAction|Comedy\nDrama|War\n',
  ],
  ['or a title above a header row on line 4', 'note\nhello\nworld\nfoo; bar\nbaz; qux\n'],
  ['or a title above a header row on line 2', 'Preis\n1,5\n2,5\n'],
  ['or a title above a header row on line 2', 'name,\nAnn,x\nBob,y\n'],
  ['or a title above a header row on line 3', 'Orders, March\n\nid,name\n1,Ann\n'],
  ['line 1: this line starts with #', '# exported\n# by hand\nname\nAnn\n'],
  ['line 1: this line starts with #', '# one, two\nname,city\nAnn,Rome\n'],
  ['line 2: this may be one row with a quoted line break', 'id\tnote\n1\t"a\n2\tb"\n'],
  ['line 1: this line starts a Markdown code block', '```csv\nname\nAnn\n```\n'],
  ['line 1: the header row has two columns named "column2"', 'column2,,a\n1,2,3\n'],
  ['or a title above a header row on line 2', 'place\nRome, Lazio, Italy\nOslo, Oslo, Norway\n'],
  ['line 1: the text contains a NUL character', Buffer.from('a,b\n1,2\n', 'utf16le')],
])('an ambiguous or invalid CSV file fails with: %s', async (message, input) => {
  for (const chunkBytes of [1, 100_000]) await expect(convert(input, chunkBytes)).rejects.toThrow(message)
})

test.each<[string, object, unknown[]]>([
  ['Preis\n1,5\n', { headerLine: 1 }, [{ Preis: '1,5' }]],
  ['name,\nAnn,x\n', { headerLine: 1 }, [{ name: 'Ann', column2: 'x' }]],
  ['Staff\nname,city\nAnn,Rome\n', { delimiter: 'comma' }, [{ name: 'Ann', city: 'Rome' }]],
  ['Staff\nname;city;team\nAnn;Rome;red\n', {}, [{ name: 'Ann', city: 'Rome', team: 'red' }]],
  ['Staff\nid,city\n1,Rome\n', {}, [{ id: '1', city: 'Rome' }]],
  ['# exported\nname,city\nAnn,Rome\n', {}, [{ name: 'Ann', city: 'Rome' }]],
  ['#,name\n1,Ann\n', {}, [{ '#': '1', name: 'Ann' }]],
  ['id\tnote\n1\t"a\n2\tb"\n', { quote: 'double' }, [{ id: '1', note: 'a\n2\tb' }]],
  [
    'id\tnote\n1\t"a\n2\tb"\n',
    { quote: 'none' },
    [
      { id: '1', note: '"a' },
      { id: '2', note: 'b"' },
    ],
  ],
])('reads the CSV file %j with the options %j', async (input, options, rows) => {
  expect(await readRows(input, 3, options)).toEqual(rows)
})

const DELIMITERS = { comma: ',', semicolon: ';', tab: '\t', pipe: '|' }

test.each(Object.values(DELIMITERS))(
  'skips and reports a title padded with %j above three text columns',
  async (delimiter) => {
    const report = new BodyReport()
    const file = 'Staff list,,\nname,city,team\nAnn,Rome,red\n'.replaceAll(',', delimiter)
    expect(await readRows(file, 3, {}, report)).toEqual([{ name: 'Ann', city: 'Rome', team: 'red' }])
    expect(report.csv).toMatchObject({ headerLine: 2, skippedLines: [1] })
  },
)

test.each([
  ['n/a', [0, 1, 2, 3, 4, 5, 6, 7]],
  ['withheld', [0, 7]],
])('skips blank lines between rows if a column of numbers contains %j', async (text, blankLineMasks) => {
  for (const mask of blankLineMasks) {
    for (let at = 0; at < 3; at++) {
      const rows = ['Ann', 'Bob', 'Cy'].map((name, i) => ({ name, age: i === at ? text : '30' }))
      const lines = rows.map(({ name, age }, i) => `${'\n'.repeat((mask >> i) & 1)}${name},${age}\n`)
      expect(await readRows(`name,age\n${lines.join('')}`, 3)).toEqual(rows)
    }
  }
})

const CELLS = [
  'Ann',
  'José',
  '7',
  '1,5',
  '2024-01-31',
  'a|b',
  'c|d',
  'x; y',
  'Smith, J',
  '5" disk',
  '"q',
  'r"',
  'a\nb',
  'a\tb',
  '#1',
]
const tables = fc.integer({ min: 1, max: 4 }).chain((width) =>
  fc.record({
    header: fc.shuffledSubarray(['id', 'name', 'note', 'unit price', 'Größe'], { minLength: width, maxLength: width }),
    rows: fc.array(
      fc
        .array(fc.constantFrom(...CELLS, ...(width > 1 ? [''] : [])), { minLength: width, maxLength: width })
        .filter((row) => row.some(Boolean)),
      { minLength: 1, maxLength: 6 },
    ),
    name: fc.constantFrom(...(Object.keys(DELIMITERS) as (keyof typeof DELIMITERS)[])),
    quoting: fc.constantFrom('minimal', 'all'),
    lineEnd: fc.constantFrom('\n', '\r\n', '\r'),
    // Above a single column, these titles cannot be told from a header and its rows. No row is lost in that case.
    titles: fc.constantFrom(
      [],
      ['Orders', ''],
      ['# exported'],
      ...(width > 1 ? [['Orders'], ['Orders', 'March', '']] : []),
    ),
    isPadded: fc.boolean(),
    chunkBytes: fc.constantFrom(5, 100_000),
  }),
)

test('a generated table reads back whole or is rejected, and always reads back with explicit options', async () => {
  let readCount = 0
  const property = fc.property(
    tables,
    async ({ header, rows, name, quoting, lineEnd, titles, isPadded, chunkBytes }) => {
      const delimiter = DELIMITERS[name]
      const quote = (cell: string): string =>
        quoting === 'all' || cell.includes(delimiter) || /["\n]/.test(cell) ? `"${cell.replaceAll('"', '""')}"` : cell
      const lines = [
        ...titles.map((title) => title + delimiter.repeat(isPadded ? header.length - 1 : 0)),
        ...[header, ...rows].map((row) => row.map(quote).join(delimiter)),
      ]
      const file = lines.join(lineEnd) + lineEnd
      const expected = rows.map((row) => Object.fromEntries(header.map((column, i) => [column, row[i]])))
      const headerLine = titles.length + 1
      expect(await readRows(file, chunkBytes, { delimiter: name, headerLine, quote: 'double' })).toEqual(expected)
      const report = new BodyReport()
      const read = await readRows(file, chunkBytes, {}, report).catch((error: Error) => error)
      if (read instanceof Error) return expect(read.message).toMatch(/^line \d+: .*(DELIMITER|HEADER_LINE|QUOTE)/)
      readCount++
      expect([file, read]).toEqual([file, expected])
      const skippedLines = titles.flatMap((title, i) => (title === '' ? [] : [i + 1]))
      expect(report.csv).toMatchObject({
        headerLine,
        skippedLines,
        ...(header.length > 1 ? { delimiter: name } : null),
      })
    },
  )
  const numRuns = Math.min(FUZZ_RUNS, 200_000)
  await fc.assert(property, { numRuns })
  expect(readCount).toBeGreaterThan(0.7 * numRuns)
})

test('CSV conversion fails at the row size limit if a quoted field is never closed', async () => {
  await expect(convert(`a,b\n1,"${'x'.repeat(3_000_000)}`, 1_000)).rejects.toThrow('line 2: the row exceeds the limit')
})

test('CSV conversion fails if very long column names make the output more than 250 times as large as the input', async () => {
  const input = `${'a'.repeat(10_000)},b\n${'1,2\n'.repeat(100_000)}`
  await expect(convert(input, 100_000, 1_000_000)).rejects.toThrow('more than 250 times')
})
