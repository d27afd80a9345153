import { expect, test } from 'bun:test'
import { createCsvDecoder, decodeChunks } from '../../../src/edge/wire/index.ts'

const optionNames = { encoding: 'ENCODING', delimiter: 'DELIMITER', headerLine: 'HEADER_LINE' }

async function convert(input: string | Uint8Array, chunkBytes: number, freeBytes = Infinity): Promise<string> {
  const bytes = Buffer.from(input)
  async function* chunks(): AsyncIterable<Uint8Array> {
    for (let at = 0; at < bytes.length; at += chunkBytes) yield bytes.subarray(at, at + chunkBytes)
  }
  const decoder = createCsvDecoder({ encoding: null, delimiter: null, headerLine: null, optionNames })
  return Buffer.concat(await Array.fromAsync(decodeChunks(chunks(), [decoder], freeBytes))).toString()
}

async function readRows(input: string | Uint8Array, chunkBytes: number): Promise<unknown[]> {
  const lines = (await convert(input, chunkBytes)).split('\n')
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
  ['line 2: the field count is 3 in this row but 2 in the header row (line 1)', 'Orders, March\na,b,c\n1,2,3\n'],
  ['line 3: the field count is 3 in this row but 2', 'name;price\ntea;1,5\nrope;2,5;x\n'],
  ['line 3: the field count is 1 in this row but 2', 'a,b\n1,2\n3\n'],
  ['line 3: a quoted field is not closed', 'a,b\n1,2\n3,"4\n5,6\n'],
  ['line 1: the header row has two columns named "a"', 'a,a\n1,2\n'],
  ['line 3: the text is not valid UTF-8. Set ENCODING', Buffer.from('a,b\n1,2\nJos\xe9,3\n', 'latin1')],
  ['line 1: the text contains a NUL character', Buffer.from('a,b\n1,2\n', 'utf16le')],
])('an ambiguous or invalid CSV file fails with: %s', async (message, input) => {
  for (const chunkBytes of [1, 100_000]) await expect(convert(input, chunkBytes)).rejects.toThrow(message)
})

test('CSV conversion fails at the row size limit if a quoted field is never closed', async () => {
  await expect(convert(`a,b\n1,"${'x'.repeat(3_000_000)}`, 1_000)).rejects.toThrow('line 2: the row exceeds the limit')
})

test('CSV conversion fails if very long column names make the output more than 250 times as large as the input', async () => {
  const input = `${'a'.repeat(10_000)},b\n${'1,2\n'.repeat(100_000)}`
  await expect(convert(input, 100_000, 1_000_000)).rejects.toThrow('more than 250 times')
})
