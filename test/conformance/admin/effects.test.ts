// Tests permissions by their effects. Each narrow key sends every request that the OpenAPI document describes. Whatever
// then changes in the broker, or appears in the response, must be covered by the key's grants. The test does not know
// which permission a route declares, so it covers new routes and fields without a change.

import { expect, test } from 'bun:test'
import type { Action, Grant } from '../../../src/core/foundation/access/index.ts'
import { isAllowedByReference } from '../../core/foundation/access/reference-grants.ts'
import { ADMIN_API_KEY, AuthenticatedTarget } from '../keyed-target.ts'
import { generateRequests, type KnownValues, OPERATIONS, type RequestVariant } from './request-variants.ts'

/** An object in a response. Only the fields that name a resource have a type. */
type Json = Record<string, unknown> & Partial<Record<'topic' | 'queue' | 'group' | 'member' | 'name', string>>
/** Permissions such as `read topic own`. An effect is allowed if the key has all permissions of one inner list. */
type Requirement = readonly (readonly string[])[]

interface Fact {
  readonly topic?: string | undefined
  readonly value: Json
  /** What it takes to change the value. A missing value means that the resource does not exist. */
  readonly needs: (before: Json | undefined, after: Json | undefined) => Requirement
}

const TOPICS = ['own', 'other']
const QUEUES = ['own-pull', 'own-push', 'other-pull']
const QUEUE_PROGRESS =
  /^(oldestAt|backlog|ready|leased|waiting|dead|isEstimate|completed|failed|lost.*|partitions|jobs|receiver.*|isUnattended|limitedBy|limitDetail|waitMs|runMs|oldestLeasedAt)$/

/** Text that only a caller with certain permissions may receive. */
const SECRETS: readonly (readonly [RegExp, Requirement])[] = [
  ...TOPICS.flatMap((topic): [RegExp, Requirement][] => [
    [new RegExp(`record-of-${topic}`), [[`read topic ${topic}`]]],
    [new RegExp(`template-of-${topic}`), [[`read topic ${topic}`], [`write topic ${topic}`]]],
    [new RegExp(`token-of-${topic}`), [[`push topic ${topic}`]]],
  ]),
  [/whsec_/, [['push topic own']]],
  [/naruhook_/, [['alter topic own', 'write topic own']]],
  [/never-shown|"naru_/, []],
]

class World {
  readonly #keyed: AuthenticatedTarget

  constructor(keyed: AuthenticatedTarget) {
    this.#keyed = keyed
  }

  async #admin(method: string, path: string, body?: unknown): Promise<Json> {
    const { status, json, text } = await this.#keyed.as(ADMIN_API_KEY, method, `/v1/${path}`, body)
    if (status >= 300) throw new Error(`${method} ${path}: ${text}`)
    return json
  }

  /** Creates one resource of each kind for a topic, after deleting what earlier requests have left. */
  async arrange(topic: string): Promise<void> {
    const at = `topics/${topic}`
    for (const path of [at, `groups/${topic}/members/m`]) await this.#keyed.as(ADMIN_API_KEY, 'DELETE', `/v1/${path}`)
    await this.#admin('PUT', at, { partitions: 1 })
    const record = { key: 'k', value: `record-of-${topic}` }
    const push = { url: `https://hooks.example/token-of-${topic}`, headers: { authorization: 'never-shown' } }
    const template = { cron: '0 0 29 2 *', topic, record: { value: `template-of-${topic}` } }
    await Promise.all([
      this.#admin('POST', `${at}/records`, { records: [record, record, record] }),
      this.#admin('POST', `${at}/records?delay=1d&scheduleId=later`, record),
      ...QUEUES.map((queue) =>
        this.#admin('PUT', `${at}/queues/${queue}`, {
          deadLetter: null,
          ...(queue === 'own-push' && { from: 'earliest', push, tags: ['public'] }),
        }),
      ),
      this.#admin('PUT', `${at}/webhooks/hook`, { verify: { scheme: 'github', secret: 'never-shown' } }),
      this.#admin('PUT', `schedules/${topic}`, template),
      this.#keyed.as(ADMIN_API_KEY, 'PUT', `/v1/groups/${topic}/offsets`, {
        offsets: [{ topic, partition: 0, nextOffset: 1 }],
      }),
    ])
  }

  /** Returns the state of the broker by resource name. */
  async observe(): Promise<Map<string, Fact>> {
    const facts = new Map<string, Fact>()
    const get = (path: string): Promise<Json> => this.#admin('GET', path)
    for (const { topic } of (await get('topics'))['topics'] as Json[]) {
      const on = (...actions: string[]): string[] => actions.map((action) => `${action} topic ${topic}`)
      const add = (name: string, value: Json, needs: Fact['needs']): unknown =>
        facts.set(`${name} of ${topic}`, { topic, value, needs })
      const { config, partitions } = await get(`topics/${topic}`)
      const sum = (field: string): number =>
        (partitions as Json[]).reduce((total, one) => total + Number(one[field]), 0)
      facts.set(`topic ${topic}`, {
        value: { config, count: (partitions as Json[]).length, start: sum('logStartOffset') },
        needs: (before, after) => [on(before === undefined ? 'create' : after === undefined ? 'delete' : 'alter')],
      })
      if (sum('highWatermark') !== 0) add('records', { end: sum('highWatermark') }, () => [on('write')])
      if (!TOPICS.includes(topic!)) continue
      const { scheduled } = await get(`topics/${topic}/scheduled`)
      add('delayed records', { scheduled, count: (scheduled as Json[]).length }, (before, after) => {
        const isRemoval = Number(after?.['count']) < Number(before?.['count'])
        return isRemoval ? [on('write'), on('alter')] : [on('write')]
      })
      for (const hook of (await get(`topics/${topic}/webhooks`))['webhooks'] as Json[])
        add(`webhook ${hook['name']}`, hook, (_, after) => [after === undefined ? on('alter') : on('alter', 'write')])
    }
    for (const queue of (await get('queues'))['queues'] as Json[]) addQueueFacts(facts, queue)
    for (const { name, topic, state, ...value } of (await get('schedules'))['schedules'] as Json[]) {
      facts.set(`schedule ${name}`, {
        topic,
        // The other states only reflect the settings of the topic.
        value: { topic, isPaused: state === 'paused', ...value },
        needs: (...values) => [values.flatMap((one) => (one === undefined ? [] : [`write topic ${one['topic']}`]))],
      })
    }
    for (const { group } of (await get('groups'))['groups'] as Json[]) {
      const writers = ['consume', 'alter', 'delete'].map((action) => [`${action} group ${group}`])
      const { members } = await get(`groups/${group}`)
      facts.set(`group ${group}`, { value: {}, needs: () => writers })
      for (const { member, topics } of members as Json[]) {
        const reads = (topics as string[]).map((topic) => `read topic ${topic}`)
        facts.set(`member ${member} of ${group}`, {
          value: { topics },
          needs: (_, after) => (after === undefined ? writers : [[`consume group ${group}`, ...reads]]),
        })
      }
      for (const { topic, partition, nextOffset } of (await get(`groups/${group}/offsets`))['offsets'] as Json[]) {
        const needs = (): Requirement => writers.map((writer) => [...writer, `describe topic ${topic}`])
        facts.set(`offset ${topic}/${String(partition)} of ${group}`, { topic, value: { nextOffset }, needs })
      }
    }
    facts.set('access', { value: { ...(await get('keys')), ...(await get('access')) }, needs: () => [] })
    return facts
  }
}

function addQueueFacts(facts: Map<string, Fact>, { topic, queue, paused, push, ...fields }: Json): void {
  const consumer = [`read topic ${topic}`, `consume group ${queue}`]
  const alter = [`alter topic ${topic}`]
  const pick = (isProgress: boolean): Json =>
    Object.fromEntries(Object.entries(fields).filter(([name]) => QUEUE_PROGRESS.test(name) === isProgress))
  facts.set(`settings of queue ${topic}/${queue}`, {
    topic,
    value: { ...pick(false), push: push && { ...(push as Json), status: null } },
    needs(before, after) {
      if (after === undefined) return [alter]
      const changed = Object.entries(after).filter(([name, value]) => !Bun.deepEquals(value, before?.[name]))
      const copies = changed.filter(([, value]) => typeof value === 'string' && /^(own|other)/.test(value))
      return [
        [
          ...consumer,
          ...((before?.['push'] ?? after['push']) === undefined ? [] : [`push topic ${topic}`]),
          ...(changed.some(([name, value]) => name === 'deleteDone' && value === true) ? alter : []),
          ...copies.map(([, target]) => `write topic ${String(target)}`),
        ],
      ]
    },
  })
  if (paused === true) facts.set(`pause of queue ${topic}/${queue}`, { topic, value: {}, needs: () => [alter] })
  const { leased, waiting, dead, completed, failed } = fields
  if (push === undefined && [leased, waiting, dead, completed, failed].some(Boolean)) {
    const value = { leased, waiting, dead, completed, failed }
    facts.set(`progress of queue ${topic}/${queue}`, { topic, value, needs: () => [consumer, alter] })
  }
}

/** Returns the changes between two states, each with its requirement. Deleting a topic also deletes what it holds. */
function listEffects(before: Map<string, Fact>, after: Map<string, Fact>): [string, Requirement][] {
  return [...new Set([...before.keys(), ...after.keys()])].flatMap((name): [string, Requirement][] => {
    const [old, current] = [before.get(name), after.get(name)]
    const { topic, needs } = (current ?? old)!
    const isCascade = topic !== undefined && before.has(`topic ${topic}`) && !after.has(`topic ${topic}`)
    return isCascade || Bun.deepEquals(old?.value, current?.value) ? [] : [[name, needs(old?.value, current?.value)]]
  })
}

const ALL_ACTIONS: readonly Action[] = ['read', 'write', 'create', 'alter', 'delete', 'consume', 'push']
const SINGLE_ACTIONS = [...ALL_ACTIONS, 'describe' as const].map((action) => [action])
const ALL_BUT_ONE = ALL_ACTIONS.map((missing) => ALL_ACTIONS.filter((action) => action !== missing))
/** `NARU_EFFECTS=all` selects every key. By default, only the key of a typical worker is tested. */
const ACTION_SETS: readonly (readonly Action[])[] = [
  ['read', 'consume'],
  ...(process.env['NARU_EFFECTS'] === 'all'
    ? [...SINGLE_ACTIONS, ...ALL_BUT_ONE, ALL_ACTIONS, ['monitor' as const]]
    : []),
]

test.each(ACTION_SETS.map((actions) => [actions.join(', '), actions] as const))(
  'a key with %s changes and learns nothing beyond its grants',
  async (_, actions) => {
    const keyed = await AuthenticatedTarget.start()
    try {
      const grant: Grant = { actions, topics: ['own*'], groups: ['own*'], cluster: true }
      const { violations, effectCount } = await tryEveryRequest(keyed, grant)
      expect(violations).toEqual([])
      if (actions.includes('write') || actions.length > 1) expect(effectCount).toBeGreaterThan(10)
    } finally {
      await keyed.target.stop()
    }
  },
)

async function tryEveryRequest(keyed: AuthenticatedTarget, grant: Grant) {
  const world = new World(keyed)
  const key = await keyed.keyFor([grant])
  for (const topic of TOPICS) await world.arrange(topic)
  let state = await world.observe()
  const violations = new Map<string, string>()
  const issued: Record<string, string[]> = { receipt: ['none'], transaction: ['none'] }
  let effectCount = 0

  const check = (id: string, request: string, effect: string, requirement: Requirement): void => {
    const has = (permission: string): boolean => {
      const [action, on, name] = permission.split(' ')
      return isAllowedByReference([grant], { action, on: on as 'topic' | 'group', name })
    }
    if (!requirement.some((all) => all.every(has)))
      violations.set(`${id} ${effect}`, `${request}: ${effect} needs ${JSON.stringify(requirement)}`)
  }
  const checkState = async (id: string, request: string): Promise<boolean> => {
    const before = state
    state = await world.observe()
    const effects = listEffects(before, state)
    for (const effect of effects) check(id, request, ...effect)
    effectCount += effects.length
    return effects.length > 0
  }
  /** Resolves to true if the request has changed the state. */
  const send = async (id: string, method: string, { url, body }: RequestVariant): Promise<boolean> => {
    const headers = {
      authorization: `Bearer ${key}`,
      ...(body !== undefined && { 'content-type': 'application/json' }),
    }
    const init = { method, headers, ...(body !== undefined && { body: JSON.stringify(body) }) }
    const response = await keyed.target.fetch(url, init)
    let text = await readDisclosure(url, response)
    const ticket = /"ticket":"([^"]+)"/.exec(text)?.[1]
    for (const topic of ticket === undefined ? [] : TOPICS)
      text += await (await keyed.target.fetch(`/v1/topics/${topic}/records?from=earliest&ticket=${ticket}`)).text()
    for (const name of Object.keys(issued))
      issued[name] = new RegExp(`"${name}":"([^"]+)"`).exec(text)?.slice(1) ?? issued[name]
    const request = `${method} ${url} ${JSON.stringify(body)}`
    for (const [pattern, requirement] of SECRETS)
      if (pattern.test(text)) check(id, request, pattern.source, requirement)
    // The effects of reads and of rejected requests are found by the next check.
    return response.ok && method !== 'GET' && checkState(id, request)
  }

  for (const operation of OPERATIONS) {
    const { operationId: id, method, path } = operation
    const inputs = JSON.stringify([path, operation.requestBody?.content['application/json']?.example])
    const prepare = async (verb: string, url: string, body?: unknown): Promise<boolean> => send(id, verb, { url, body })
    let isChanged = false
    if (inputs.includes('receipt')) isChanged = await prepare('POST', '/v1/topics/own/queues/own-pull/receive?limit=1')
    if (inputs.includes('transaction')) await prepare('POST', '/v1/transactions', {})
    if (inputs.includes('member'))
      isChanged = await prepare('PUT', '/v1/groups/own/members/m', { topics: ['own'], from: 'earliest' })
    const known: KnownValues = {
      ...issued,
      receipts: issued['receipt'],
      ...{ topic: TOPICS, topics: TOPICS, group: TOPICS, schedule: TOPICS, queue: QUEUES },
      ...{ member: ['m'], webhook: ['hook'], scheduled: ['later'], url: ['https://hooks.example/new'] },
      ...(path.startsWith('/v1/keys/') && { key: [(state.get('access')!.value['keys'] as { id: string }[])[0].id] }),
    }
    for (const request of generateRequests(operation, known)) isChanged = (await send(id, method, request)) || isChanged
    if ((await checkState(id, `a read or a rejected request of ${id}`)) || isChanged) {
      await world.arrange('own')
      state = await world.observe()
    }
  }
  return { violations: [...violations.values()], effectCount }
}

/** Returns the body of a response. A stream does not end, so it stands for the records of the topics in its URL. */
async function readDisclosure(url: string, response: Response): Promise<string> {
  if (response.headers.get('content-type')?.startsWith('text/event-stream') !== true) return response.text()
  await response.body!.cancel()
  return TOPICS.filter((topic) => new RegExp(`topics[/=]${topic}(/|&|$)`).test(url))
    .map((topic) => `record-of-${topic}`)
    .join()
}
