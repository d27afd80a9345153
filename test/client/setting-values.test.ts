// A setting arrives as it was given, or is refused. JSON has no NaN or Infinity, and null resets a setting.

import { afterAll, expect, test } from 'bun:test'
import document from '../../openapi/openapi.json'
import { Admin, Producer } from '../../src/client/index.ts'
import { TOPIC_SETTINGS } from '../../src/core/cluster/metadata/index.ts'
import { runCli } from '../support/broker-process.ts'
import { PYTHON } from '../support/python.ts'
import { testRequiring } from '../support/requirements.ts'
import { BrokerFixture } from './broker-fixture.ts'

const YEAR_MS = 365 * 86_400_000
const NOT_FINITE = [NaN, Infinity, -Infinity, new Date(NaN) as unknown as number]
const OVERFLOWING = '9'.repeat(400)

const fixture = await BrokerFixture.start()
const admin = new Admin({ brokers: fixture.url })
await admin.createTopic('kept', { config: { retentionMs: YEAR_MS } })
afterAll(() => fixture.end())

const errorOf = (call: Promise<unknown>) => call.then(() => 'accepted', String)
const expectKept = async () => expect((await admin.getTopic('kept')).config['retentionMs'].value).toBe(YEAR_MS)

test('every numeric topic setting refuses a value that is not finite, unless it is unlimited by default', async () => {
  for (const [name, setting] of Object.entries(TOPIC_SETTINGS)) {
    if (setting.kind !== 'integer') continue
    for (const value of NOT_FINITE) {
      const altering = admin.alterTopic('kept', { config: { [name]: value } })
      if (value === Infinity && setting.default === -1)
        expect((await altering).config).toHaveProperty([name, 'value'], -1)
      else expect(await errorOf(altering)).toMatch(new RegExp(setting.orNone ? `${name}.*-1 for no limit` : name))
    }
  }
  await expectKept()
})

test.each([
  ['QueuePut', (settings: object) => admin.putQueue('kept', 'q', { fair: true, ...settings })],
  ['WebhookPut', (settings: object) => admin.putWebhook('kept', 'w', settings)],
] as const)(
  'every number of %s refuses a value that is not finite, unless null means no limit',
  async (schema, put) => {
    const fields = Object.entries(document.components.schemas[schema].properties as Record<string, { type?: string }>)
    const numbers = fields.filter(([, { type }]) => /integer|number/.test(String(type)))
    expect(numbers).not.toBeEmpty()
    for (const [name, { type }] of numbers)
      for (const value of NOT_FINITE)
        if (value === Infinity && type!.includes('null'))
          expect(Reflect.get(await put({ [name]: value }), name)).toBeNil()
        else expect(await errorOf(put({ [name]: value }))).toContain(name)
  },
)

test('the times and the partition of a record refuse NaN, but its value is encoded as plain JSON', async () => {
  await using producer = new Producer({ brokers: fixture.url })
  const debounced = { value: 1, debounce: 'd', delayMs: 60_000 }
  for (const name of ['delayMs', 'deliverAt', 'delayMaxMs', 'ttlMs', 'timestamp'])
    expect(await errorOf(producer.schedule('kept', { ...debounced, [name]: NaN }))).toContain(name.replace(/Ms$/, ''))
  await producer.schedule('kept', { ...debounced, delayMaxMs: Infinity })
  expect(await errorOf(producer.transaction((tx) => tx.add('kept', { value: 1, partition: NaN })))).toContain(
    'partition',
  )

  const schedule = { topic: 'kept', cron: '0 0 1 1 *' }
  expect(await errorOf(admin.putSchedule('s', { ...schedule, record: { value: 1, ttlMs: NaN } }))).toContain('ttlMs')
  const value = { retentionBytes: Infinity, list: [NaN] }
  const { record } = await admin.putSchedule('s', { ...schedule, record: { value } })
  expect(record).toMatchObject({ value: { retentionBytes: null, list: [null] } })
})

test.each(['NaN', 'Infinity', '.inf', '.nan', '1e999', OVERFLOWING])(
  'commands, manifests and the API refuse case %#',
  async (text) => {
    expect((await fixture.broker.cli('topic', 'alter', 'kept', '--config', `retentionMs=${text}`)).err).toContain(
      'retentionMs',
    )
    for (const topic of [
      `{"config": {"retentionMs": ${text}}}`,
      `{"queues": {"q": {"attemptsMax": ${text}}}}`,
      `{"schedules": {"s": {"cron": "0 0 1 1 *", "record": {"value": 1, "timestamp": ${text}}}}}`,
    ]) {
      const { err } = await runCli(['apply', '-', '--server', fixture.url], { input: `{"topics": {"kept": ${topic}}}` })
      expect(err).toContain('nothing was changed')
    }
    const patch = {
      method: 'PATCH',
      headers: { 'content-type': 'application/json' },
      body: `{"config":{"retentionMs":${text}}}`,
    }
    expect((await fetch(`${fixture.url}/v1/topics/kept`, patch)).status).toBeOneOf([400, 422])
    await expectKept()
  },
)

testRequiring('python venv').each(['inf', 'nan'])('the Python client refuses %s', async (text) => {
  const program = `from naru_client import Admin
Admin(brokers="${fixture.url}").request("PATCH", "/v1/topics/kept", {"config": {"retentionMs": float("${text}")}})`
  const error = await Bun.spawn([PYTHON, '-c', program], { stderr: 'pipe' }).stderr.text()
  expect(error).toMatch(/ValueError: .*retentionMs.*-1/)
  await expectKept()
})
