// Tests the headers by which a copy or a result names the records from which it descends.

import { expect, test } from 'bun:test'
import type { TopicId } from '../../../../src/core/foundation/base/index.ts'
import {
  describeLineage,
  listCopyOrigins,
  listTrail,
  withEarlierOrigins,
} from '../../../../src/core/services/redelivery/copy-origins.ts'
import { hashJobKey } from '../../../../src/core/services/redelivery/result-origins.ts'
import { bunCodec } from '../../../../src/edge/host/index.ts'
import { createPlainRecord, toRecordSpans } from '../../storage/record/plain-record.ts'

type Headers = Record<string, string>

const PLACE = { topicId: 'id' as TopicId, partition: 1, offset: 2, epoch: 3 }
const recordOf = (headers: Headers, key = 'k') =>
  toRecordSpans(createPlainRecord({ key, headers: Object.entries(headers) }))
const originOf = (kind: 'dead' | 'retry', topic: string, offset = '5'): Headers => ({
  [`naru-${kind}-topic`]: topic,
  [`naru-${kind}-partition`]: '4',
  [`naru-${kind}-offset`]: offset,
})
const hashOf = (key: string): string => hashJobKey(bunCodec, Buffer.from(key))
const copy = (headers: Headers, kind: 'dead' | 'retry', key?: string): object =>
  Object.fromEntries(withEarlierOrigins(recordOf(headers, key), [[`naru-${kind}-topic`, 'here']], PLACE))

test.each<[Headers, string[]]>([
  [{}, []],
  [originOf('dead', 'a'), ['a/4/5']],
  [{ ...originOf('retry', 'c'), ...originOf('dead', 'b'), 'naru-dead-earlier': 'a/0/1' }, ['a/0/1', 'b/4/5', 'c/4/5']],
  [{ ...originOf('dead', 'no name'), ...originOf('retry', 'a', '5x'), 'naru-dead-earlier': 'x/a/0/1' }, []],
])('the headers %j name the origins %j', (headers, expected) => {
  expect(listCopyOrigins(recordOf(headers)).map((origin) => Object.values(origin).join('/'))).toEqual(expected)
})

test('a first copy gets no further header', () => {
  expect(copy({ other: 'header' }, 'dead')).toEqual({ 'naru-dead-topic': 'here' })
})

test('a further death keeps the first origin in each topic, and a retry leaves the deaths as they are', () => {
  const headers = { ...originOf('dead', 'a'), 'naru-dead-earlier': 'a/0/1,b/0/2', 'naru-copy-trail': 'a/id/0/0/0' }
  const trail = { 'naru-copy-trail': 'a/id/0/0/0,b/id/1/2/3' }
  expect(copy(headers, 'dead')).toEqual({ 'naru-dead-topic': 'here', 'naru-dead-earlier': 'a/0/1,b/0/2', ...trail })
  expect(copy(headers, 'retry')).toEqual({ 'naru-retry-topic': 'here', ...trail })
})

test('the dead letter of a result has a trail, but no earlier death', () => {
  const expected = { 'naru-dead-topic': 'here', 'naru-copy-trail': 't/id/1/2/3' }
  expect(copy({ 'job-position': '0-1' }, 'dead', 't:q:job')).toEqual(expected)
})

test('keeps the oldest 16 origins', () => {
  const names = Array.from({ length: 16 }, (_, i) => `t${i}`)
  const earlier = { 'naru-dead-earlier': names.map((name) => `${name}/0/0`).join() }
  expect(copy({ ...earlier, ...originOf('dead', 'last') }, 'dead')).toMatchObject({
    ...earlier,
    'naru-copy-trail': names.map((name) => `${name}/id/1/2/3`).join(),
  })
})

test('lists the valid places of a trail that name a topic', () => {
  expect(listTrail(recordOf({ 'naru-copy-trail': 'b/id/0/0/0,a/id/1/2/3,a/id/1' }), 'a')).toEqual([PLACE])
})

test.each(['k', ''])('a result of a record with the key %j has its hash', (key) => {
  const expected = { headers: [['job-key-hash', hashOf(key)]], sources: [] } as const
  expect(describeLineage(bunCodec, recordOf({}, key), PLACE)).toEqual(expected)
})

test('a result of a record without a key says so', () => {
  const keyless = Object.assign(recordOf({}), { keyStart: -1 })
  expect(describeLineage(bunCodec, keyless, PLACE).headers).toEqual([['job-key-hash', 'none']])
})

test.each<[Headers, string, string[]]>([
  [{ 'job-key-hash': 'h' }, ',t/0/1/h', ['a', 't']],
  [{}, '', ['a']],
])('a result of the dead letter of a result with %j names the origins that have a hash', (hash, more, sources) => {
  const record = recordOf({ ...originOf('dead', 'a'), 'job-position': '0-1', ...hash }, 't:q:job')
  expect(describeLineage(bunCodec, record, PLACE)).toEqual({
    headers: [
      ['job-key-hash', hashOf('t:q:job')],
      ['job-origins', `a/4/5/${hashOf('t:q:job')}${more}`],
      ['naru-copy-trail', sources.map((name) => `${name}/id/1/2/3`).join()],
    ],
    sources,
  })
})

test('a key at the start of its buffer has a hash', () => {
  const record = Object.assign(recordOf({}), { key: Buffer.from('k'), keyStart: 0, keyEnd: 1 })
  expect(describeLineage(bunCodec, record, PLACE).headers).toEqual([['job-key-hash', hashOf('k')]])
})

test('a death that changes several headers keeps the earlier death', () => {
  const changes = withEarlierOrigins(recordOf(originOf('dead', 'a')), Object.entries(originOf('dead', 'b')), PLACE)
  expect(changes).toContainEqual(['naru-dead-earlier', 'a/4/5'])
})
