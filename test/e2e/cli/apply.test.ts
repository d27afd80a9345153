// Tests `naru apply`, `naru export` and `naru serve --apply` on the executable.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { createHmac } from 'node:crypto'
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Admin } from '../../../src/client/index.ts'
import { binaryPath, BrokerProcess, createScratchFolder, runCli } from '../../support/broker-process.ts'
import { findFreePort } from '../../support/free-port.ts'
import { encodeBatch } from '../../support/kafka/batches.ts'
import { kafkaPortOf, produceRequest, WireClient } from '../../support/kafka/wire-client.ts'
import { PushEndpoint } from '../../support/push-endpoint.ts'

const { folder, remove } = createScratchFolder('apply')
const endpoint = new PushEndpoint()
const flags = ['--push-allow', '127.0.0.1', '--kafka-port', '0']
const SECRETS = {
  ORDERS_NOTIFY_URL: `${endpoint.url}/hunter2`,
  ORDERS_NOTIFY_AUTHORIZATION: 'Bearer hunter2',
  ORDERS_GITHUB_SECRET: 'hunter2',
}
const MANIFEST = `
topics:
  orders:
    partitions: 2
    config: {retentionMs: -1, writerHeader: on}
    queues:
      charge: {from: latest, paused: true, fair: true, ratePerKeyPerS: 0.5, tags: [b, a], deadLetter: null, results: paid}
      notify:
        attemptsMax: 5
        tags: []
        push: {url: {env: ORDERS_NOTIFY_URL}, concurrency: 2, headers: {Authorization: {env: ORDERS_NOTIFY_AUTHORIZATION}}}
    webhooks:
      github: {verify: {scheme: github, secret: {env: ORDERS_GITHUB_SECRET}}, tagHeader: X-GitHub-Event, ratePerS: 5}
    schedules:
      hourly:
        every: 60m
        record: {keyBase64: YQ==, value: {id: 12345678901234567890, price: 1.50, city: Zürich}, tags: [z, y], ttlMs: 9000}
      nightly: {cron: 0 3 * * *, timeZone: Asia/Seoul, record: {valueBase64: YQ==, headers: {A: b}}}
`
let broker: BrokerProcess

beforeAll(async () => void (broker = await BrokerProcess.start({ data: join(folder, 'data'), flags })))
afterAll(async () => {
  await broker.kill()
  endpoint[Symbol.dispose]()
  remove()
})

async function apply(input: string, options: string[] = [], environment: Record<string, string> = SECRETS) {
  const result = await runCli(['apply', '-', '--server', broker.url, ...options], { input, environment })
  expect(result.out + result.err).not.toMatch(/hunter2|naruhook_|whsec_/)
  return result
}

async function callSqs(action: string, body: object) {
  const headers = { 'content-type': 'application/x-amz-json-1.0', 'x-amz-target': `AmazonSQS.${action}` }
  const response = await fetch(broker.url, { method: 'POST', headers, body: JSON.stringify(body) })
  expect(response.status).toBe(200)
  return (await response.json()) as { QueueUrl: string; Attributes: Record<string, string> }
}

test('applies a file once, exports it for another broker, and resets the removed settings that guard nothing', async () => {
  expect(await apply(MANIFEST, ['--dry-run'])).toMatchObject({ code: 6, err: '6 to change, 0 unchanged\n' })
  expect(await apply(MANIFEST, ['--secrets-dir', folder])).toMatchObject({ code: 0, err: '6 changed, 0 unchanged\n' })
  expect(statSync(join(folder, 'orders/notify.secret')).mode & 0o777).toBe(0o600)
  expect(await apply(MANIFEST)).toMatchObject({ code: 0, out: '', err: expect.not.stringContaining('paused') })
  expect((await apply(MANIFEST, ['--dry-run'], {})).err).toContain('ORDERS_GITHUB_SECRET is not set')

  const exported = (await broker.cli('export')).out
  expect(exported).toContain('id: 12345678901234567890\n')
  expect(exported).not.toContain('hunter2')
  expect(await apply((await broker.cli('export', '--json')).out, ['--dry-run'])).toMatchObject({ code: 0, out: '' })
  const file = join(folder, 'exported.yaml')
  writeFileSync(file, exported)
  const copy = await BrokerProcess.start({
    data: join(folder, 'copy'),
    flags: [...flags, '--apply', file],
    environment: SECRETS,
  })
  const { out: copied } = await copy.cli('export')
  await copy.kill()
  expect(copied).toBe(exported)

  const omitting = await apply(MANIFEST.replace('tags: [b, a], ', '').replace(/verify: .*?\}\}, /, ''), ['--strict'])
  expect(omitting).toMatchObject({ code: 0, err: expect.stringContaining('0 changed') })
  expect(omitting.out.replaceAll(/ \(.*/g, '')).toBe(
    '= queue orders/charge\n    tags: stays ["b","a"]\n= webhook orders/github\n    verify.scheme: stays "github"\n',
  )

  const bare = `topics: {orders: {
    config: {retentionMs: null, writerHeader: off},
    queues: {charge: {tags: [], deadLetter: orders.charge.dead, results: null}, notify: {}},
    webhooks: {github: {verify: {scheme: none}, tagHeader: null}}}}`
  writeFileSync(file, bare)
  const refused = await runCli(['serve', '--port', '0', '--data', join(folder, 'copy'), '--apply', file])
  expect(refused).toMatchObject({ code: 78, err: expect.stringContaining('config.retentionMs may delete') })
  expect((await apply(bare, ['--prune', '--yes'])).code).toBe(0)
  expect(JSON.parse((await broker.cli('export', 'orders', '--json')).out).topics).toEqual({
    orders: {
      partitions: 2,
      replicationFactor: 3,
      config: { writerHeader: 'off' },
      queues: { charge: { paused: true }, notify: {} },
      webhooks: { github: {} },
    },
  })
  expect(await broker.call('GET', '/v1/topics/orders/queues/charge')).toMatchObject({ paused: true })
})

test('deletes a queue only with --prune and --yes, and leaves undeclared topics alone', async () => {
  await apply(
    'topics: {a: {queues: {q: {}}}, b: {queues: {q: {}}, schedules: {b: {cron: 0 0 29 2 *, record: {value: 1}}}}}',
  )
  expect(await apply('topics: {a: {}}')).toMatchObject({ code: 0, out: '' })
  expect(await apply('topics: {a: {}, c: {}}', ['--prune'])).toMatchObject({
    code: 1,
    err: expect.stringContaining('--yes'),
  })
  expect(JSON.parse((await apply('topics: {a: {}, c: {}}', ['--prune', '--yes', '--json'])).out)).toMatchObject([
    { action: 'create', name: 'c' },
    { action: 'delete', topic: 'a', name: 'q' },
  ])
  expect(await broker.call('GET', '/v1/topics/a/queues')).toMatchObject({ queues: [] })
})

test('resizes a topic once when its partition count changes', async () => {
  await broker.call('PUT', '/v1/topics/wide', { partitions: 3 })
  const manifest = 'topics: {wide: {partitions: 2}}'
  expect(await apply(manifest)).toMatchObject({ code: 0, out: '~ topic wide\n    partitions: 3 -> 2\n' })
  expect(await apply(manifest, ['--dry-run'])).toMatchObject({ code: 0, out: '' })
})

test('grows a topic that Kafka clients write to, and ignores the settings that the broker stored', async () => {
  await apply('topics: {grown: {partitions: 2}}')
  await broker.call('PATCH', '/v1/topics/grown', { config: { archive: 'off' } })
  using client = WireClient.connect(kafkaPortOf(broker))
  await client.send('Produce', produceRequest('grown', encodeBatch(['a'])))
  expect(await apply('topics: {grown: {partitions: 2}}', ['--dry-run'])).toMatchObject({ code: 0, out: '' })
  expect((await broker.cli('export', 'grown')).out).toContain('kafkaProducers')
  expect(await apply('topics: {grown: {partitions: 4}}')).toMatchObject({
    code: 0,
    err: expect.stringContaining('Some keys move'),
  })
  expect(await broker.call('GET', '/v1/topics/grown')).toMatchObject({
    config: { kafkaProducers: { value: 'on' } },
    partitions: [0, 1, 2, 3].map((partition) => ({ partition, state: 'active' })),
  })
  const shrink = (...options: string[]) => apply('topics: {grown: {partitions: 3}}', options)
  expect([await shrink('--dry-run'), await shrink('--strict'), await shrink()]).toMatchObject(
    [6, 1, 0].map((code) => ({ code, err: expect.stringContaining('Kafka clients can never write') })),
  )
})

test('resets a kafkaProducers that only a manifest has set', async () => {
  await apply('topics: {declared: {config: {kafkaProducers: on}}}')
  expect(await apply('topics: {declared: {}}')).toMatchObject({
    code: 0,
    out: expect.stringContaining('"on" -> (unset)'),
  })
})

test('a deleting change on a terminal warns and continues at once', async () => {
  await apply('topics: {prompt: {config: {keep: recent}, queues: {q: {}}}}')
  await broker.produce('prompt', [{ key: 'k', value: 1 }])
  const line = `${binaryPath()} topic alter prompt --config cleanup=compact --server ${broker.url}`
  const shown = await Bun.$`script -qec ${line} /dev/null < /dev/null`.text()
  expect([shown.includes('The queue "q"'), shown.includes('Ctrl-C')]).toEqual([true, false])
})

test('keeps key order if a file omits it, and warns when a file turns it off', async () => {
  await apply('topics: {ordered: {queues: {q: {order: key}}}}')
  expect(await apply('topics: {ordered: {queues: {q: {}}}}', ['--json'])).toMatchObject({
    out: '[]\n',
    err: expect.stringContaining('order stays "key"'),
  })
  expect(await apply('topics: {ordered: {queues: {q: {order: none}}}}')).toMatchObject({
    code: 0,
    err: expect.stringContaining('no longer run in order'),
  })
})

test('a harmful change needs --yes only with --strict, and a dry run lists its effects', async () => {
  const manifest = (tags: string) =>
    `topics: {tenants: {config: {keep: recent}, queues: {a: {paused: true, ${tags} push: {url: "${endpoint.url}/"}}}}}`
  expect((await apply(manifest('tags: [a],'), ['--strict'])).code).toBe(0)
  await broker.produce('tenants', [{ key: 'k', value: 1 }])
  const warned = expect.stringContaining('will receive every record')
  expect(await apply(manifest('tags: [],'), [], { NARU_STRICT: 'true' })).toMatchObject({ code: 1, err: warned })
  expect(await apply(manifest('tags: [],'))).toMatchObject({ code: 0, err: warned })

  const compact = (...options: string[]) =>
    broker.cli('topic', 'alter', 'tenants', ...options, '--config', 'cleanup=compact')
  expect(await compact('--dry-run')).toMatchObject({ code: 0, out: expect.stringContaining('deletes: The queue "a"') })
  expect(await compact('--strict')).toMatchObject({ code: 1, err: expect.stringContaining('Pass --yes') })
  expect((await broker.cli('topic', 'describe', 'tenants')).out).toMatch(
    /cleanup +delete.*\nprotected +off +default\npriorities +1 +default\ntickets +filtered +default\n$/s,
  )
  const admin = new Admin({ brokers: broker.url })
  expect(await admin.alterTopic('tenants', { config: { cleanup: 'compact' } }, { dryRun: true })).toMatchObject({
    dryRun: true,
  })
  expect(await admin.planDeletion('tenants', 'a')).toContainEqual(expect.objectContaining({ code: 'unfinished-work' }))
  expect((await admin.listTopicUses('tenants')).uses).toMatchObject([{ kind: 'records' }, { name: 'a', count: 1 }])
  expect(await compact('--strict', '--yes')).toMatchObject({ code: 0, err: expect.stringContaining('The queue "a"') })
})

test('--strict also plans new topics and their queues, and advises a change to the manifest', async () => {
  await apply('topics: {source: {queues: {q: {deadLetter: letters}}}}')
  expect((await apply('topics: {letters: {config: {keyIndex: on}}}', ['--strict'])).code).toBe(1)
  expect(await apply('topics: {fresh: {config: {cleanup: compact}, queues: {q: {}}}}', ['--strict'])).toMatchObject({
    code: 1,
    err: expect.stringContaining('set keep: queues'),
  })
})

test('applies a changed secret and keeps the URL of the webhook', async () => {
  const manifest = 'topics: {events: {webhooks: {w: {verify: {scheme: github, secret: {env: SECRET}}}}}}'
  await apply(manifest, ['--secrets-dir', folder], { SECRET: 'old' })
  await apply(manifest, [], { SECRET: 'new' })
  const headers = { 'x-hub-signature-256': `sha256=${createHmac('sha256', 'new').update('{}').digest('hex')}` }
  const url = broker.url + readFileSync(join(folder, 'events/w.url'), 'utf8').trim()
  expect((await fetch(url, { method: 'POST', headers, body: '{}' })).ok).toBe(true)
})

test('keeps the secret that an earlier run has saved under the same name', async () => {
  const [manifest, secrets] = ['topics: {pay: {webhooks: {w: {}}}}', join(folder, 'shared')]
  const readAll = () =>
    readdirSync(join(secrets, 'pay')).map((name) => readFileSync(join(secrets, 'pay', name), 'utf8'))
  await apply(manifest, ['--secrets-dir', secrets])
  const [first] = readAll()
  await broker.call('DELETE', '/v1/topics/pay/webhooks/w')
  expect((await apply(manifest, ['--secrets-dir', secrets])).err).toContain('w.url.')
  expect(readAll()).toEqual(expect.arrayContaining([first, expect.not.stringContaining(first)]))
  expect(readFileSync(join(secrets, 'pay/w.url'), 'utf8')).not.toBe(first)
})

test.each([false, true])('moves a schedule between two topics of the file (paused: %p)', async (isPaused) => {
  const name = `moving-${isPaused}`
  const entry = `{schedules: {${name}: {every: 1d, record: {value: 1}}}}`
  await apply(`topics: {here: ${entry}, there: {}}`)
  if (isPaused) await broker.call('POST', `/v1/schedules/${name}/pause`)
  const refused = entry.replace('every:', 'ifWaiting: skip, every:')
  expect((await apply(`topics: {here: {}, there: ${refused}}`)).err).toContain('has no queue')
  expect((await broker.call('GET', `/v1/schedules/${name}`)).topic).toBe('here')
  expect(await apply(`topics: {here: {}, there: ${entry}}`)).toMatchObject({ code: 0 })
  const { topic, state } = await broker.call('GET', `/v1/schedules/${name}`)
  expect([topic, state === 'paused']).toEqual(['there', isPaused])
})

test('exports an SQS queue only by name, and warns that a manifest cannot create it', async () => {
  await callSqs('CreateQueue', { QueueName: 'mail' })
  const [all, named] = [await broker.cli('export'), await broker.cli('export', 'mail')]
  expect(all.out).not.toContain('mail:')
  expect(named.out).toContain('mail:')
  for (const { err } of [all, named]) expect(err).toContain('CreateQueue')
})

test.each(['jobs', 'jobs.fifo'])(
  'keeps what SQS chose for %s, whose attributes show explicit changes',
  async (name) => {
    const FifoQueue = String(name.endsWith('.fifo'))
    await callSqs('CreateQueue', { QueueName: `dead-${name}`, Attributes: { FifoQueue } })
    const policy = (maxReceiveCount: number) =>
      JSON.stringify({ deadLetterTargetArn: `arn:aws:sqs:us-east-1:000000000000:dead-${name}`, maxReceiveCount })
    const Attributes = { MessageRetentionPeriod: '1209600', RedrivePolicy: policy(3) }
    const { QueueUrl } = await callSqs('CreateQueue', { QueueName: name, Attributes: { ...Attributes, FifoQueue } })
    const read = async () =>
      (await callSqs('GetQueueAttributes', { QueueUrl, AttributeNames: Object.keys(Attributes) })).Attributes
    expect(await apply(`topics: {${name}: {}}`, ['--prune'])).toMatchObject({ code: 0, out: '' })
    expect(await apply(`topics: {${name}: {queues: {${name}: {}}}}`)).toMatchObject({ code: 0, out: '' })
    expect(await read()).toEqual(Attributes)
    await apply(`topics: {${name}: {queues: {${name}: {attemptsMax: 5}}}}`)
    await broker.call('PATCH', `/v1/topics/${name}`, { config: { retentionMs: null } })
    expect(await read()).toEqual({ MessageRetentionPeriod: '604800', RedrivePolicy: policy(5) })
  },
)

test('warns of lines that do not do what they suggest, and accepts the omission of a setting that equals its default', async () => {
  await apply('topics: {odd: {config: {retentionMs: 7d, flush: group, cleanup: delete}, queues: {q: {}}}}')
  const queue = `{paused: true, push: {url: "${endpoint.url}", headers: {Authorization: Bearer $TOKEN}}}`
  const { code, err } = await apply(`topics: {odd: {config: {minInSyncReplicas: 2}, queues: {q: ${queue}}}}`)
  expect(err).toMatch(/until the cluster has 2 brokers.*naru queue pause odd q.*uthorization is sent as written/s)
  expect(code).toBe(0)
})

test('a longer retention keeps the jobs and keys, and the manifest and its export then change nothing', async () => {
  await apply('topics: {longer: {config: {keyIndex: on}, queues: {q: {}}}}')
  await broker.produce('longer', [{ key: 'a', value: 1 }])
  const longer = 'topics: {longer: {config: {keyIndex: on, retentionMs: 30d}, queues: {q: {}}}}'
  const { code, err } = await apply(longer, ['--strict'])
  expect([code, err]).toEqual([0, expect.not.stringMatching(/delete|disappear/)])
  const { out } = await runCli(['export', 'longer', '--server', broker.url])
  expect(out).toMatch(/cleanup: keys.*keep: queues/s)
  for (const manifest of [longer, out]) expect((await apply(manifest, ['--dry-run'])).code).toBe(0)
})

test('a new queue on a shared topic needs from if it would repeat finished jobs', async () => {
  const path = '/v1/topics/shared/queues/first'
  await apply('topics: {shared: {queues: {first: {}}}}')
  await broker.produce('shared', [{ value: 1 }])
  const { records } = await broker.call<{ records: { receipt: string }[] }>('POST', `${path}/receive?wait=20s`)
  await broker.call('POST', `${path}/ack`, { receipts: [records[0].receipt] })
  const second = 'topics: {earlier: {}, shared: {queues: {second: {}}}}'
  for (const options of [['--prune'], []]) {
    const { code, err } = await apply(second, [...options])
    expect(err).toMatch(/nothing was changed.*up to 1 record.*repeat jobs that another queue has finished/s)
    expect(code).toBe(1)
  }
  const pushing = await apply(
    `topics: {earlier: {}, shared: {queues: {hook: {tags: [a], push: {url: "${endpoint.url}"}}}}}`,
  )
  expect(pushing.err).toMatch(/nothing was changed.*push them all/s)
  expect((await fetch(`${broker.url}/v1/topics/earlier`)).status).toBe(404)
  expect((await apply('topics: {shared: {queues: {tagged: {tags: [a]}}}}')).code).toBe(0)
  expect((await apply('topics: {shared: {queues: {second: {from: earliest}}}}')).code).toBe(0)
})

test('a manifest is applied before a waiting client can create its topic, and a reader can check it', async () => {
  const [file, keyFile] = [join(folder, 'start.yaml'), join(folder, 'admin.key')]
  writeFileSync(file, MANIFEST)
  const admin = (await runCli(['key', 'new'])).out.trim()
  writeFileSync(keyFile, admin, { mode: 0o600 })
  const port = String(findFreePort())
  const post = (path: string, body: object) =>
    fetch(`http://127.0.0.1:${port}${path}`, {
      method: 'POST',
      headers: { authorization: `Bearer ${admin}`, 'content-type': 'application/json' },
      body: JSON.stringify(body),
    })
  const starting = BrokerProcess.start({
    data: join(folder, 'guarded'),
    flags: [...flags, '--port', port, '--admin-key-file', keyFile, '--apply', file],
    environment: SECRETS,
  })
  // Partition 1 exists only if the manifest has created the topic.
  let sent: Response | null = null
  while ((sent?.status ?? 503) === 503 && Bun.peek.status(starting) !== 'rejected')
    sent = await post('/v1/topics/orders/partitions/1/records', { value: 1 }).catch(() => null)
  await using cleanups = new AsyncDisposableStack()
  const guarded = cleanups.adopt(await starting, (started) => started.kill())
  expect(sent?.ok).toBe(true)

  const grants = [{ actions: ['read'], topics: ['orders'] }]
  const { key } = (await (await post('/v1/keys', { name: 'reader', grants })).json()) as { key: string }
  const readerFile = join(folder, 'reader.key')
  writeFileSync(readerFile, key, { mode: 0o600 })
  const check = (input: string, secrets = {}) =>
    runCli(['apply', '-', '--dry-run', '--server', guarded.url], {
      input,
      environment: { NARU_KEY_FILE: readerFile, ...secrets },
    })
  const listed = expect.stringMatching(
    /charge: could not compare results\n.*notify: could not compare deadLetter, .*push.url/,
  )
  for (const secrets of [{}, SECRETS]) expect(await check(MANIFEST, secrets)).toEqual({ code: 0, out: '', err: listed })
  expect((await check(MANIFEST.replace('results: paid', 'results: null'))).code).toBe(6)
})

test('serves the schema with the ranges of the topic and queue settings', async () => {
  const schema = JSON.stringify(await broker.call('GET', '/manifest.schema.json'))
  expect(schema).toMatch(/"segmentBytes":\{[^}]*"minimum":65536.*"leaseMs":\{[^}]*"minimum"/)
})

test('a new push queue without tags is refused beside one with tags, unless it has tags: []', async () => {
  const push = `paused: true, push: {url: "${endpoint.url}/"}`
  const [tagged, forgotten] = [`a: {tags: [a], ${push}}`, `all: {${push}}`]
  const run = (topic: string, ...queues: string[]) => apply(`topics: {${topic}: {queues: {${queues.join()}}}}`)
  const stopped = { code: 1, err: expect.stringContaining('write tags: []') }
  expect(await run('fanned', tagged)).toMatchObject({ code: 0 })
  expect(await run('fanned', forgotten)).toMatchObject(stopped)
  expect(await run('fanned', tagged, forgotten)).toMatchObject(stopped)
  expect(await run('fanned', tagged, `all: {tags: [], ${push}}`)).toMatchObject({ code: 0 })
  expect(await run('fanned', tagged, forgotten)).toMatchObject({ code: 0 })
  expect(await run('fresh', tagged, forgotten)).toMatchObject(stopped)
  expect(await run('first', forgotten)).toMatchObject({ code: 0 })
  expect(await run('first', tagged)).toMatchObject(stopped)
  expect(await run('first', tagged, forgotten)).toMatchObject(stopped)
  expect(await run('first', tagged, `all: {tags: [], ${push}}`)).toMatchObject({ code: 0 })
  expect(await run('bare')).toMatchObject({ code: 0 })
  expect(await run('bare', tagged, forgotten)).toMatchObject(stopped)
})

test.each([
  ['{partitions: 3}', 'partitions must be 1'],
  ['{config: {keep: both}}', 'keep must be "recent"'],
  ['{config: {minInSyncReplicas: 7}}', 'must not exceed the replication factor'],
])('the dry run and the real run refuse %s for an SQS FIFO queue before any change', async (settings, why) => {
  await callSqs('CreateQueue', { QueueName: 'single.fifo', Attributes: { FifoQueue: 'true' } })
  const manifest = `topics: {earlier: {}, single.fifo: ${settings}}`
  for (const options of [['--dry-run'], ['--yes']])
    expect(await apply(manifest, options)).toMatchObject({ code: 1, err: expect.stringContaining(why) })
  expect((await fetch(`${broker.url}/v1/topics/earlier`)).status).toBe(404)
})

test('the dry run and the real run refuse fewer partitions before any change, unless kafkaProducers is turned off', async () => {
  const topic = (partitions: number, state: string) =>
    `wide: {partitions: ${partitions}, config: {kafkaProducers: '${state}'}}`
  for (const partitions of [2, 3])
    expect(await apply(`topics: {${topic(partitions, 'on')}}`, ['--yes'])).toMatchObject({ code: 0 })
  for (const options of [['--dry-run'], ['--yes']])
    expect(await apply(`topics: {earlier: {}, ${topic(2, 'on')}}`, options)).toMatchObject({
      code: 1,
      err: expect.stringContaining('kafkaProducers'),
    })
  expect((await fetch(`${broker.url}/v1/topics/earlier`)).status).toBe(404)
  expect(await apply(`topics: {${topic(2, 'off')}}`, ['--yes'])).toMatchObject({ code: 0 })
})
