import { expect, test } from 'bun:test'
import { schema } from '../../../../../src/core/foundation/base/index.ts'
import { queueRecordCodec } from '../../../../../src/core/services/queues/index.ts'
import {
  storedSettings,
  storedSettingsSchema,
  withDefaults,
} from '../../../../../src/core/services/queues/machine/stored/setting-table.ts'
import { settingRequestFields, settingsView } from '../../../../../src/edge/wire/queues/setting-schemas.ts'
import { TEST_TOPIC_ID } from './queue-machine-rig.ts'

const TABLE = {
  flag: { kind: 'boolean', default: true, isOptional: true, about: 'A flag.' },
  delays: { kind: 'integers', default: [1], min: 0, max: 9, itemsMax: 2, isOptional: true, about: 'A list.' },
  target: { kind: 'topic', default: null, isOptional: true, about: 'A topic.' },
  until: { kind: 'time', default: null, isOptional: true, about: 'A time.' },
} as const

test('stores nothing for default values', () => {
  const given = { flag: true, delays: [1], target: null, until: null }
  expect(storedSettings(TABLE, given)).toEqual({})
})

test.each([
  ['flag', false, 'no'],
  ['delays', [0, 9], [10]],
  ['target', 'results', 'a/b'],
  ['until', '2030-01-31T08:00:00.000Z', '2030-02-30T08:00:00Z'],
])('validates, stores and returns the setting %s', (name, valid, invalid) => {
  const field = settingRequestFields(TABLE)[name]
  expect(field.safeParse(invalid).success).toBe(false)
  const given = { [name]: field.parse(valid) }
  const stored = JSON.parse(JSON.stringify(storedSettings(TABLE, withDefaults(TABLE, given))))
  expect(stored).toEqual(given)
  expect(schema.strictObject(storedSettingsSchema(TABLE))(stored)).toBe(true)
  expect(settingsView(TABLE, withDefaults(TABLE, stored), () => true)[name]).toEqual(valid)
})

test('omits a topic that the caller may not describe', () => {
  expect(settingsView(TABLE, withDefaults(TABLE, { target: 'results' }), () => false)).not.toHaveProperty('target')
})

test('encodes the settings of a queue in the field order of earlier releases', () => {
  const text =
    '{"settings":{"tags":["x"],"leaseMs":5000,"attemptsMax":2,"backoffMs":[1,2],"deadLetter":null,"order":"key",' +
    '"deleteDone":true,"deadLetterExpired":true,"paused":true,"ratePerS":0.5,"inFlightMax":3,"push":{' +
    '"url":"http://127.0.0.1/","concurrency":8,"timeoutMs":15000,"format":"value","headerNames":[]}},"createdAt":1,' +
    '"pushCredentials":{"secret":"s","previous":null,"headers":[]}}'
  const record = queueRecordCodec.decode({ key: Buffer.from(`queue/${TEST_TOPIC_ID}/q`), value: Buffer.from(text) })
  expect(new TextDecoder().decode(queueRecordCodec.encode(record).value)).toBe(text)
})

test('reads a time after the year 9999, which earlier versions could store', () => {
  const stored = { until: Date.parse('9999-12-31T23:59:59-05:00') }
  expect(schema.strictObject(storedSettingsSchema(TABLE))(stored)).toBe(true)
})
