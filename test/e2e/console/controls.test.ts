// Activates every control that changes something three times in a row, and expects one change.
//
// No control can be left out. The console can send a change only through `sendJson` or `sendWrite`, and only from an
// action. The last test compares the calls of those functions in the source with the calls that this table has reached.

import { expect } from 'bun:test'
import type { Page } from 'playwright-core'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { KeyList, Queue } from '../../../openapi/client/types.gen.ts'
import { waitUntil } from '../../support/broker-process.ts'
import { suiteRequiring } from '../../support/requirements.ts'
import { button, ConsoleRig, field } from './console-rig.ts'

const { afterAll, beforeAll, test } = suiteRequiring('chromium')

const SOURCE = join(import.meta.dir, '../../../src/edge/console/page')

/**
 * Records each change with the place in the bundle that has sent it. Once `isHeld` is set, the console's half second for
 * repeats does not end, so that a busy machine cannot turn a double click into two clicks.
 */
const OBSERVE = `
  window.changes = []
  const { fetch: send, setTimeout: wait } = window
  window.setTimeout = (run, ms, ...rest) => (window.isHeld && ms === 500 ? 0 : wait(run, ms, ...rest))
  window.fetch = (to, options = {}) => {
    const response = send(to, options)
    if ((options.method ?? 'GET') === 'GET' || /dryRun/.test(to + options.body)) return response
    const change = { request: options.method + ' ' + to.split('?')[0], caller: new Error().stack.split('\\n')[6] }
    changes.push(change)
    response.then(({ ok }) => (change.isAccepted = ok))
    return response
  }`

interface Change {
  readonly request: string
  readonly caller: string
  readonly isAccepted?: boolean
}

/** A button to press, or a field with the text to enter. */
type Step = string | RegExp | readonly [label: string | RegExp, text: string]

interface Control {
  readonly view: string
  /** The last step presses the control. */
  readonly steps: readonly Step[]
  /** The requests of the one change. */
  readonly sends: readonly string[]
  /** Fields that replace those of responses, for a state that one broker cannot have. The change is then not forwarded. */
  readonly pretends?: Readonly<Record<string, (real: Partial<Queue>) => object>>
}

const confirm = (name: string): Step => [/to confirm/, name]
const queue = (name: string): string => `v1/topics/${name}/queues/${name}`
const control = (view: string, steps: readonly Step[], ...sends: string[]): Control => ({ view, steps, sends })

const CONTROLS: readonly Control[] = [
  control('topics?new=1', [['Name', 'new'], 'Create'], 'PUT v1/topics/new'),
  control('topics/log?publish=1', [['Value', 'a'], 'Publish'], 'POST v1/topics/log/records'),
  control('topics/log/settings', ['Edit retentionMs', ['retentionMs', '30d'], 'Save'], 'PATCH v1/topics/log'),
  control('topics/new/partitions', [/^Resize/, 'Resize', 'Resize anyway'], 'POST v1/topics/new/resize'),
  control('topics/new/settings', ['Delete topic…', confirm('new'), 'Delete topic'], 'DELETE v1/topics/new'),
  control(
    'topics?q=old-',
    ['Delete 2 topics…', confirm('2'), 'Delete topics'],
    'DELETE v1/topics/old-1',
    'DELETE v1/topics/old-2',
  ),
  control(
    'topics/log/erasures',
    ['Erase keys…', ['Keys', 'ann'], 'Count records', confirm('log'), 'Erase keys'],
    'POST v1/topics/log/erasures',
  ),
  control('topics/later/scheduled', ['Cancel…', 'Delete record'], 'DELETE v1/topics/later/scheduled/first'),
  control(
    'topics/later/scheduled',
    ['Discard all', confirm('later'), 'Discard records'],
    'DELETE v1/topics/later/scheduled',
  ),
  control('topics/log/webhooks', ['New webhook', ['Name', 'in'], 'Create'], 'PUT v1/topics/log/webhooks/in'),
  control('topics/log/webhooks', [/^Rotate/, 'Rotate'], 'POST v1/topics/log/webhooks/in/rotate'),
  control('topics/log/webhooks', [/^Revoke/, confirm('in'), 'Revoke webhook'], 'DELETE v1/topics/log/webhooks/in'),
  control('queues?new=1', [['Name', 'sms'], 'Create'], 'PUT v1/queues/sms'),
  control('queues/mail/mail', ['Add job…', ['Value', '1'], 'Add job'], 'POST v1/queues/mail/jobs'),
  control('queues/mail/mail', ['Pause'], `POST ${queue('mail')}/pause`),
  control('queues/mail/mail', ['Resume'], `POST ${queue('mail')}/resume`),
  control('queues/mail/mail', ['Pause until…', 'Pause'], `POST ${queue('mail')}/pause`),
  control(
    'queues/mail/mail/waiting?at=0.0',
    ['Cancel this job…', 'Remove from the queue'],
    `POST ${queue('mail')}/cancel`,
  ),
  control('queues/mail/mail/settings', ['Edit leaseMs', ['leaseMs', '2 min'], 'Save'], `PUT ${queue('mail')}`),
  control('queues/mail/mail/settings', ['Purge queue…', confirm('mail'), 'Purge queue'], `POST ${queue('mail')}/purge`),
  control('queues/mail/mail/settings', ['Delete queue…', confirm('mail'), 'Delete queue'], `DELETE ${queue('mail')}`),
  control('queues/dying/dying/dead?at=0.0', ['Retry this job'], `POST ${queue('dying')}/redrive`),
  control('queues/dying/dying/dead?at=0.1', ['Discard this job…', 'Discard'], `POST ${queue('dying')}/discard`),
  control(
    'queues/dying/dying/dead',
    [[/offset 2$/, 'checked'], 'Retry selected (1)'],
    `POST ${queue('dying')}/redrive`,
  ),
  control(
    'queues/dying/dying/dead',
    ['Discard all…', confirm('dying'), 'Discard jobs'],
    `POST ${queue('dying')}/discard`,
  ),
  control('queues/slow/slow/retrying?at=0.0', ['Run this job now'], `POST ${queue('slow')}/retry`),
  control('queues/slow/slow/retrying', [/^Retry all now/, 'Retry jobs'], `POST ${queue('slow')}/retry`),
  control('queues/slow/slow/delayed?job=soon', ['Run this job now'], 'POST v1/queues/slow/jobs'),
  control('queues/push/push/push', ['Push to a URL…', ['URL', 'ENDPOINT'], 'Save'], `PUT ${queue('push')}`),
  control('queues/push/push/push', ['Send a test event'], `POST ${queue('push')}/push/test`),
  control('queues/push/push/push', ['Rotate secret…', 'Rotate'], `POST ${queue('push')}/rotate-secret`),
  {
    ...control('queues/push/push/push', ['Send now…', 'Resume'], `POST ${queue('push')}/resume`),
    pretends: {
      [queue('push')]: ({ push }) => ({
        push: { ...push, status: { ...push!.status, retryAfterUntil: '2099-01-01T00:00:00Z' } },
      }),
    },
  },
  control('queues/push/push/push', ['Stop pushing…', 'Stop pushing'], `PUT ${queue('push')}`),
  control(
    'schedules',
    [
      'New schedule',
      ['Name', 'tick'],
      [/^Interval/, '@daily'],
      [/^Topic/, 'log'],
      ['Record value', '1'],
      'Create schedule',
    ],
    'PUT v1/schedules/tick',
  ),
  control('schedules', ['Run now'], 'POST v1/schedules/tick/run'),
  control('schedules', ['Pause'], 'POST v1/schedules/tick/pause'),
  control('schedules', ['Delete…', confirm('tick'), 'Delete schedule'], 'DELETE v1/schedules/tick'),
  control(
    'groups/readers',
    ['Reset offsets…', [/^Reset to/, 'latest'], 'Preview changes', confirm('readers'), 'Reset offsets'],
    'POST v1/groups/readers/offsets/reset',
  ),
  control('groups/readers', ['Delete…', confirm('readers'), 'Delete group'], 'DELETE v1/groups/readers'),
  control('transactions', ['Abort…', confirm('stuck'), 'Abort transaction'], 'POST v1/transactions/ID/abort'),
  control('access', ['New API key', ['Name', 'app'], [/^Topics/, '*'], 'Create key'], 'POST v1/keys'),
  control('access', ['Rotate…', 'Rotate'], 'POST v1/keys/ID/rotate'),
  control('access', ['Set expiry…', ['Expires after', '30d'], 'Set expiry'], 'PATCH v1/keys/ID'),
  control('access', ['Revoke…', confirm('app'), 'Revoke key'], 'DELETE v1/keys/ID'),
  { ...control('cluster/1', ['Drain for restart', 'Drain broker'], 'POST v1/brokers/1/drain'), pretends: {} },
  {
    ...control('cluster/1', ['Cancel drain'], 'DELETE v1/brokers/1/drain'),
    pretends: { 'v1/brokers/1': () => ({ drains: 'leaders' }) },
  },
  {
    ...control('cluster', ['Upgrade feature level', 'Upgrade'], 'POST v1/cluster/upgrade'),
    pretends: { 'v1/cluster': () => ({ featureLevel: 1 }) },
  },
  {
    ...control('cluster', ['Rebalance…', 'Preview moves', 'Move 1 partition'], 'POST v1/cluster/balance'),
    pretends: { 'v1/cluster/balance': () => ({ left: 0, moves: [{ topic: 'log', partition: 0, from: 1, to: 2 }] }) },
  },
]

let rig: ConsoleRig
let endpoint: Bun.Server<undefined>
let resendCount = 0
const callers = new Set<string>()

function receivePush({ headers }: Request): Response {
  if (headers.get('naru-trigger') === 'resend') resendCount++
  return new Response()
}

beforeAll(async () => {
  endpoint = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch: receivePush })
  rig = await ConsoleRig.start(['--push-allow', '127.0.0.1'])
  const { broker } = rig
  for (const topic of ['log', 'old-1', 'old-2']) await broker.call('PUT', `/v1/topics/${topic}`, { partitions: 1 })
  const records = ['first', 'second'].map((scheduleId, i) => ({ scheduleId, value: i, delayMs: (i + 1) * 3_600_000 }))
  await broker.call('POST', '/v1/topics/later/records', { records })
  await rig.failJobs('dying', ['a', 'b', 'c', 'd'])
  await rig.failJobs('slow', ['a', 'b'], { backoffMs: [3_600_000] })
  await broker.call('POST', '/v1/queues/slow/jobs?id=soon&delay=1h', 1)
  for (const name of ['mail', 'push']) await broker.call('PUT', `/v1/queues/${name}`)
  await broker.call('PUT', '/v1/groups/readers/offsets', { offsets: [{ topic: 'log', partition: 0, nextOffset: 0 }] })
  await broker.call('POST', '/v1/transactions', { name: 'stuck', timeoutMs: 900_000 })
})

afterAll(async () => {
  await rig?.end()
  await endpoint?.stop(true)
})

async function prepare(page: Page, { pretends }: Control): Promise<void> {
  await page.addInitScript(OBSERVE)
  if (pretends === undefined) return
  await page.route('**/v1/**', async (route) => {
    const request = route.request()
    const replace = pretends[new URL(request.url()).pathname.slice(1)]
    if (request.method() !== 'GET') return route.fulfill({ json: replace?.({}) ?? {} })
    if (replace === undefined) return route.continue()
    const real = (await (await fetch(request.url())).json()) as Partial<Queue>
    return route.fulfill({ json: { ...real, ...replace(real) } })
  })
}

async function perform(page: Page, step: Step): Promise<void> {
  if (typeof step === 'string' || step instanceof RegExp) return button(page, step).click()
  const [label, text] = step
  const input = field(page, label)
  if (text === 'checked') await input.check()
  else if ((await input.evaluate((element) => element.tagName)) === 'SELECT') await input.selectOption(text)
  else await input.fill(text.replace('ENDPOINT', endpoint.url.href))
}

test.each(CONTROLS.map((one) => [String(one.steps.at(-1)), one.view, one] as const))(
  'a repeated press of "%s" on %s makes one change',
  async (_name, view, one) => {
    await using page = await rig.open(view, {}, (opened) => prepare(opened, one))
    const changes = (): Promise<Change[]> => page.evaluate('changes')
    const hasSettled = async (): Promise<boolean> =>
      (await changes()).length >= one.sends.length && (await page.locator('[aria-busy=true]').count()) === 0
    for (const step of one.steps.slice(0, -1)) await perform(page, step)
    const target = button(page, one.steps.at(-1) as string)
    await target.click({ trial: true })
    await page.evaluate('isHeld = true')
    expect(await changes()).toEqual([])

    await target.dblclick()
    await waitUntil(hasSettled)
    // The repeats can also come after the response, and then meet whatever has taken the place of the control.
    await page.mouse.down({ clickCount: 2 })
    await page.mouse.up({ clickCount: 2 })
    await page.keyboard.press('Enter')
    await waitUntil(hasSettled)

    const seen = await changes()
    expect(
      seen.map(({ request, isAccepted }) => [request.replace(/(keys|transactions)\/[^/]+/, '$1/ID'), isAccepted]),
    ).toEqual(one.sends.map((request) => [request, true]))
    for (const { caller } of seen) callers.add(caller)
  },
)

/** Performs the steps, of which the last sends a change to `path` that the broker makes, but whose response is lost. */
async function loseResponse(view: string, path: string, steps: readonly Step[]): Promise<Page> {
  const page = await rig.open(view, {}, (opened) => opened.addInitScript(OBSERVE))
  for (const step of steps.slice(0, -1)) await perform(page, step)
  await page.route(
    (url) => url.pathname.endsWith(path) && !/dryRun|state=/.test(url.search),
    (route) => route.fetch().then(() => route.abort()),
    { times: 1 },
  )
  await perform(page, steps.at(-1)!)
  await page.getByText('may or may not have been made').waitFor()
  return page
}

test('purging again after a lost response leaves the jobs that were added since, and a later purge drops them', async () => {
  await rig.broker.call('POST', '/v1/queues/purged/jobs', 'seen')
  const steps = ['Purge queue…', confirm('purged'), 'Purge queue']
  await using page = await loseResponse('queues/purged/purged/settings', '/purge', steps)
  await rig.broker.call('POST', '/v1/queues/purged/jobs', 'unseen')
  await perform(page, 'Purge queue')
  await page.getByRole('dialog').waitFor({ state: 'hidden' })
  expect(await rig.countJobs('purged')).toMatchObject({ waiting: 1 })
  for (const step of steps) await perform(page, step)
  await waitUntil(async () => (await rig.countJobs('purged')).waiting === 0)
})

test('creating a key again after a lost response leaves one key, which has the last input and the shown secret', async () => {
  const steps: Step[] = ['New API key', ['Name', 'lost'], [/^Topics/, '*'], ['Expires after', '30d'], 'Create key']
  await using page = await loseResponse('access', '/v1/keys', steps)
  await perform(page, ['Name', 'lost again'])
  await perform(page, 'Create key')
  const secret = await page.getByText(/^naru_/).textContent()
  const { keys } = await rig.broker.call<KeyList>('GET', '/v1/keys')
  expect(keys.filter(({ name }) => name.startsWith('lost'))).toMatchObject([
    { name: 'lost again', id: secret!.split('_')[1] },
  ])
  for (const { caller } of await page.evaluate<Change[]>('changes')) callers.add(caller)
})

test('resending a record after a lost response makes one request, and a later resend makes another', async () => {
  await rig.broker.call('PUT', '/v1/queues/resent', { push: { url: endpoint.url.href }, paused: true })
  await rig.broker.call('POST', '/v1/queues/resent/jobs', 1)
  await rig.broker.call('POST', `/${queue('resent')}/push/resend`, { partition: 0, offset: 0 })
  await using page = await loseResponse('queues/resent/resent/waiting?at=0.0', '/resend', ['Send this record again'])
  for (const expected of [2, 3]) {
    await perform(page, 'Send this record again')
    await page.getByText('The endpoint accepted the request').waitFor()
    expect(resendCount).toBe(expected)
    await page.keyboard.press('Escape')
  }
})

test('adding a job with an id again after a lost response opens that job', async () => {
  await rig.broker.call('PUT', '/v1/queues/readded', {})
  const steps: Step[] = ['Add job…', ['Value', '1'], ['Id', 'once'], 'Add job']
  await using page = await loseResponse('queues/readded/readded/waiting', '/jobs', steps)
  await perform(page, 'Add job')
  await page.getByRole('heading', { name: 'Job once' }).waitFor()
  expect(await rig.countJobs('readded')).toMatchObject({ waiting: 1 })
})

test('a dialog does not cancel a delayed job that has replaced the shown one', async () => {
  await rig.broker.call('POST', '/v1/queues/replaced/jobs?id=a&delay=1h', 'old')
  await using page = await rig.open('queues/replaced/replaced/delayed?job=a')
  await perform(page, 'Cancel this job…')
  await rig.broker.call('POST', '/v1/queues/replaced/jobs?id=a&delay=2h', 'new')
  await perform(page, 'Remove from the queue')
  await page.getByText('another job has replaced this one').waitFor()
  expect(await rig.countJobs('replaced')).toMatchObject({ delayed: 1 })
})

test('discarding all delayed records asks again if there are more than the dialog has shown', async () => {
  await rig.broker.call('POST', '/v1/queues/counted/jobs?delay=1h', 'seen')
  await using page = await rig.open('topics/counted/scheduled')
  for (const step of ['Discard all', confirm('counted')]) await perform(page, step)
  await page.getByRole('dialog').getByText('1 record', { exact: true }).waitFor()
  await rig.broker.call('POST', '/v1/queues/counted/jobs?delay=1h', 'unseen')
  await perform(page, 'Discard records')
  await page.getByText('the topic now has 2 delayed records').waitFor()
  expect(await rig.countJobs('counted')).toMatchObject({ delayed: 2 })
  await perform(page, 'Discard records')
  await waitUntil(async () => (await rig.countJobs('counted')).delayed === 0)
})

test('running a produced delayed job reports that it has not moved', async () => {
  await rig.broker.call('PUT', '/v1/queues/produced', {})
  const records = [{ value: 1, headers: { 'job-id': 'p' }, delayMs: 3_600_000 }]
  await rig.broker.call('POST', '/v1/topics/produced/records?format=record', { records })
  await using page = await rig.open('queues/produced/produced/delayed?job=p')
  await perform(page, 'Run this job now')
  await page.getByText('The job was not changed').waitFor()
  expect(await rig.countJobs('produced')).toMatchObject({ delayed: 1, waiting: 0 })
})

test('retrying a dead job after its TTL says why it stays dead', async () => {
  await rig.broker.call('PUT', '/v1/queues/expired', { attemptsMax: 1 })
  await rig.broker.call('POST', '/v1/queues/expired/jobs?format=record', { records: [{ value: 1, ttlMs: 15_000 }] })
  const expiresAt = Date.now() + 15_000
  const { records } = await rig.broker.call<{ records: { receipt: string }[] }>(
    'POST',
    '/v1/queues/expired/receive?wait=15s',
  )
  await rig.broker.call('POST', '/v1/queues/expired/nack', { receipts: records.map(({ receipt }) => receipt) })
  await waitUntil(() => Date.now() > expiresAt)
  await using page = await rig.open('queues/expired/expired/dead?at=0.0')
  await perform(page, 'Retry this job')
  await page.getByText('The job stays dead').waitFor()
  expect(await rig.countJobs('expired')).toMatchObject({ dead: 1 })
})

test('the table reaches every call in the console that sends a change', () => {
  const sources = [...new Bun.Glob('**/*.{ts,tsx}').scanSync(SOURCE)]
    .filter((file) => file !== 'api/request.ts')
    .map((file) => [file, readFileSync(join(SOURCE, file), 'utf8')])
  const filesWith = (pattern: RegExp): string[] =>
    sources.flatMap(([file, text]) => (text.match(pattern) ?? []).map(() => file)).sort()
  expect(filesWith(/\bsend(Json|Write)(<\w+>)?\(/g)).toHaveLength(callers.size)
  expect(filesWith(/\bpermitChanges\(/g)).toEqual(['parts/action.tsx'])
  // The manual's script loads its search index.
  expect(filesWith(/(?<![#.\w])fetch\(/g).filter((file) => file.includes('/'))).toEqual([])
})
