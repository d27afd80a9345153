// Tests how the key and headers of a request are combined with each event of a CloudEvents batch.

import { expect, spyOn, test } from 'bun:test'
import { bunCodec } from '../../../src/edge/host/index.ts'
import { readCloudEventBody } from '../../../src/edge/wire/index.ts'
import { RecordList } from './record-list.ts'

const EVENTS = [{ subject: 'a long subject', partitionkey: 'p' }, {}, { data: 1, time: '2020-01-01T00:00:00Z' }].map(
  (more, i) => ({ specversion: '1.0', id: `${i}`, source: 's', type: 't', ...more }),
)

function read(body: object, given: Parameters<typeof readCloudEventBody>[2]) {
  const list = new RecordList()
  const bytes = Buffer.from(JSON.stringify(body))
  const error = readCloudEventBody(bytes, Array.isArray(body), given, list, bunCodec)
  return { records: list.records, code: error?.code }
}

test.each([
  ['no fields', {}, undefined],
  ['a key and a header', { key: 'ké', headers: [['a', 'é'.repeat(300)]] }, undefined],
  ['a header that replaces an attribute', { headers: [['ce_id', 'x']] }, undefined],
  ['a repeated header', { headers: ['1', '2'].map((value) => ['a', value]) }, undefined],
  ['an invalid header', { headers: [['', 'x']] }, 'invalid'],
  ['too many header bytes', { headers: [['a', 'x'.repeat(8_180)]] }, 'too-large'],
  ['too many headers', { headers: Array.from({ length: 62 }, (_, i) => [`h${i}`, '']) }, 'too-large'],
])('with %s, a batch gives the same result as its events one by one', (_, given, code) => {
  const singles = EVENTS.map((event) => read(event, given))
  expect(singles.map((single) => single.code)).toEqual(EVENTS.map(() => code))
  expect(read(EVENTS, given)).toEqual({ records: singles.flatMap(({ records }) => records), code })
})

test('encodes the key and headers of the request once for a batch', () => {
  const encode = spyOn(TextEncoder.prototype, 'encode')
  try {
    expect(read(EVENTS, { key: 'shared key', headers: [['a', 'shared value']] }).records).toHaveLength(3)
    expect(encode.mock.calls.flat().filter((text) => text?.startsWith('shared'))).toHaveLength(2)
  } finally {
    encode.mockRestore()
  }
})
