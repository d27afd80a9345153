// Runs one column of the matrix on one simulated broker, with a topic for each use.

import { spyOn } from 'bun:test'
import { TOPIC_SETTINGS, type TopicConfigKey } from '../../../../src/core/cluster/metadata/index.ts'
import type { Effect, Use } from '../../../../src/core/services/changes/index.ts'
import { declare, FrontEndRig } from '../front-end-rig.ts'
import type { Column } from './changes.ts'
import { type Row, ROWS } from './uses.ts'
import { collectStoppageFindings } from '../../../../src/core/health/stoppage-findings.ts'

const READERS = ['none', 'finished', 'backlog'] as const
/** The work of `idle` readers arrives after the change. With `two`, a second queue has `deleteDone`, and all have finished. */
type Readers = (typeof READERS)[number] | 'idle' | 'two'

/** Long enough for a segment to close, and for cleanup or the archive to take it. */
const CLEANUP_MS = 35_000
const SEEDS = Array.from({ length: 10 }, (_, i) => ({
  key: 'uvwxy'[i % 5],
  value: `s${i}`,
  tags: [i % 2 === 0 ? 'a' : 'b'],
}))

/** A broken promise, with the subjects that a prediction of it may have. */
interface Harm {
  readonly kind: Effect['kind']
  readonly subjects: readonly Use['kind'][]
}

const seedsOf = (records: { value: unknown }[] = []): string[] =>
  records.map(({ value }) => String(value)).filter((value) => /^s\d$/.test(value))

class Cell {
  readonly topic: string
  readonly faults: string[] = []
  readonly harms: Harm[] = []
  /** Null if the change was refused. */
  effects: Effect[] | null = null
  /** The promises that held before the change. */
  held: [Effect['kind'], () => boolean][] = []
  #stored: string[] = []
  #cursor = ''
  /** The settings of the queue before the change. It has none if the topic has refused them. */
  #queue: { tags?: string[]; order?: string; merge?: boolean; mergeKeepsLast?: boolean } = {}
  #hadQueue = false

  constructor(
    readonly rig: FrontEndRig,
    readonly column: Column,
    readonly row: Row,
    readonly readers: Readers,
    readonly name: string,
  ) {
    this.topic = `${name}-${readers}${row.suffix ?? ''}`
  }

  #call(method: string, path: string, body?: unknown) {
    return this.rig.http(method, `topics/${this.topic}${path}`, body)
  }

  create(): void {
    const { rig, row, topic } = this
    if (row.isSqs) rig.sqs('CreateQueue', { QueueName: topic, Attributes: row.suffix ? { FifoQueue: 'true' } : {} })
    else this.#call('PUT', '', { partitions: 2 })
    this.#call('PATCH', '', { config: { segmentMs: 1_000, compactionLagMsMax: 1_000, ...row.config } })
    this.#cursor = this.#call('GET', '/records?preview=1KiB').cursor
    if (this.readers !== 'idle' && !this.#call('POST', '/records', SEEDS).ok)
      this.faults.push('the first records were refused')
  }

  /** Gives the topic its readers and its use, and makes the change. */
  change(): void {
    const { rig, column, topic } = this
    const probes = Object.entries(this.row.setUp(rig, topic)) as Cell['held']
    this.held = probes.filter(([, holds]) => holds())
    if (this.held.length < probes.length) this.faults.push('the use does not work before the change')
    if (column.config) this.#call('PATCH', '', { config: column.config })
    if (column.config && Object.keys(column.config).length > 0) this.held = this.held.filter(([, holds]) => holds())
    const { records, cursor } = this.#call('GET', '/records?preview=1KiB')
    this.#stored = seedsOf(records)
    if (this.readers !== 'none') {
      this.#hadQueue = this.#call('PUT', '/queues/q', { from: 'earliest', ...column.queue }).ok
      if (this.#hadQueue) this.#queue = { ...column.queue }
      if (this.readers === 'two' && !('deleteDone' in { ...column.queue })) {
        this.#call('PUT', '/queues/other', { from: 'earliest', deleteDone: true })
        this.#call('POST', '/queues/other/receive?limit=100&ack=now&wait=20ms')
      }
      if (this.readers === 'finished' || this.readers === 'two') {
        this.#drain()
        this.#cursor = cursor
      }
      if (!rig.http('PUT', `groups/of-${topic}/offsets`, { cursor: this.#cursor }).ok)
        this.faults.push('the group has no offsets')
    }
    const [method, path, body] = column.request
    const state = () => [rig.broker.image, ...Array.from(rig.broker.queues.localQueues(), ({ settings }) => settings)]
    const before = state()
    const plan = this.#call(method, `${path}?dryRun=true`, body)
    if (state().some((part, i) => part !== before[i])) this.faults.push('the dry run changed something')
    if (plan.ok) this.#compareWithApply(plan.effects)
    const result = this.#call(method, path, body)
    if (plan.ok !== result.ok) this.faults.push(`the dry run gave ${plan.code}, and the change ${result.code}`)
    if (plan.warnings?.some((text: string) => !result.warnings?.includes(text)))
      this.faults.push('the response lacks a warning')
    if (plan.effects?.some(({ code }: Effect) => code === 'uses-unknown')) this.faults.push('the uses are unknown')
    if (result.ok) this.effects = plan.effects
    if (this.readers === 'idle' && method !== 'DELETE' && this.#call('POST', '/records', SEEDS).ok)
      this.#stored = seedsOf(SEEDS)
  }

  #compareWithApply(expected: Effect[]): void {
    const { rig, topic } = this
    const [method, path, body = {}] = this.column.request
    const queue = /^\/queues\/(\w+)(\/order)?$/.exec(path)?.[1]
    const hasKafkaWriters = rig.broker.image.topicNamed(topic)!.config.kafkaProducers === 'on'
    let edit: ReturnType<typeof declare>
    if (method === 'PATCH') edit = declare('topic', topic, body)
    else if (path === (hasKafkaWriters ? '/partitions' : '/resize'))
      edit = declare('topic', topic, { partitions: body.count })
    else if (queue === undefined) return
    else edit = method === 'DELETE' ? (all) => all.filter(({ name }) => name !== queue) : declare('queue', queue, body)
    const summarize = (effects: Effect[]): string =>
      effects
        .map(({ kind, code, subject }) => `${kind} ${code} ${subject.name ?? subject.kind}`)
        .sort()
        .join()
    try {
      const { effects, isChange } = rig.planManifest(topic, edit, { prune: true })
      if (isChange && summarize(effects) !== summarize(expected))
        this.faults.push(`apply lists [${summarize(effects)}], and the API [${summarize(expected)}]`)
    } catch (error) {
      // A manifest cannot express a state that contradicts itself.
      if (!String(error).includes('cannot apply the file')) throw error
    }
  }

  /** Finishes all jobs. Returns them by delivery, or null if the queue does not deliver. */
  #drain(): { key: string; value: string }[][] | null {
    const deliveries = []
    for (;;) {
      const { records } = this.#call('POST', '/queues/q/receive?limit=100&wait=20ms')
      if (records === undefined || records.length === 0) return records ? deliveries : null
      deliveries.push(records)
      this.#call('POST', '/queues/q/ack', { receipts: records.map(({ receipt }: { receipt: string }) => receipt) })
    }
  }

  /** Finds the broken promises. */
  observe(): void {
    const { row, readers } = this
    const harm = (isHarmed: boolean, kind: Harm['kind'], ...subjects: Use['kind'][]) =>
      isHarmed && this.harms.push({ kind, subjects })
    const stored = seedsOf(this.#call('GET', '/records?preview=1KiB').records)
    const isLost = this.#stored.some((value) => !stored.includes(value))
    harm(isLost && readers !== 'idle', 'deletes', 'records', 'archive')
    harm(isLost && readers === 'idle', 'deletes', 'queue')
    harm(isLost && (readers === 'backlog' || readers === 'idle'), 'deletes', 'group')
    this.#checkSettings()
    if (readers !== 'none') {
      const { tags, order, merge, mergeKeepsLast } = this.#queue
      const own = SEEDS.filter((seed) => tags?.includes(seed.tags[0]) ?? true).map(({ value }) => value)
      // A queue that goes on merging has promised at most the last value of each key.
      const keepsMerging = merge === true && !('merge' in { ...this.column.request[2] })
      const lastValues = [...new Map(SEEDS.map(({ key, value }) => [key, value])).values()]
      const promised = keepsMerging ? (mergeKeepsLast ? lastValues : []) : own
      const deliveries = this.#drain()
      const jobs = seedsOf(deliveries?.flat())
      harm(deliveries === null, 'stops', 'queue')
      harm(
        readers === 'backlog' && promised.some((value) => this.#stored.includes(value) && !jobs.includes(value)),
        'deletes',
        'queue',
      )
      harm(
        this.#hadQueue && (readers === 'finished' || readers === 'two') && own.some((value) => jobs.includes(value)),
        'repeats',
        'queue',
      )
      harm(
        jobs.some((value) => !own.includes(value)),
        'exposes',
        'queue',
      )
      harm(
        order === 'key' && deliveries?.some((all) => all.filter(({ key }) => key === 'u').length > 1) === true,
        'reorders',
        'queue',
      )
    }
    // A writer tries again, which health may wait for.
    for (const [kind, holds] of this.held)
      harm(!holds() && (kind !== 'stops' || (!holds() && !holds())), kind, ...row.subjects)
  }

  /** The promise of a change to a setting is that the setting has its value after the restart. */
  #checkSettings(): void {
    const [method, path, body = {}] = this.column.request
    if (method !== 'PATCH' && !path.startsWith('/queues/q')) return
    const view = this.#call('GET', method === 'PATCH' ? '' : '/queues/q')
    for (const [name, value] of Object.entries(body.config ?? body)) {
      // Only an explicit value removes this protection.
      if (name === 'protected' && value === null) continue
      const shown = view.config?.[name]?.value ?? view[name]
      const wanted = value ?? TOPIC_SETTINGS[name as TopicConfigKey]?.default ?? null
      // The defaults of these two depend on other settings. keeping.test.ts has their table.
      if (value === null && ((name === 'keep' && shown === 'queues') || (name === 'cleanup' && shown === 'keys')))
        continue
      if (!Bun.deepEquals(shown, wanted)) this.faults.push(`${name} is ${shown}`)
    }
  }

  judge(troubledTopics: ReadonlySet<string>): void {
    const { effects, harms, faults, topic } = this
    const covers = ({ kind, subject }: Effect, harm: Harm) =>
      kind === harm.kind && (subject.kind === 'topic' || harm.subjects.includes(subject.kind))
    // A transaction that the topic refuses is no prediction that all Kafka writes fail.
    const predicts = (effect: Effect, harm: Harm) =>
      covers(effect, harm) && !(effect.isImplied && effect.subject.kind === 'kafka')
    for (const harm of harms)
      if (!effects!.some((effect) => predicts(effect, harm)))
        faults.push(`no plan for: ${harm.kind} ${harm.subjects[0]}`)
    for (const effect of effects!) {
      const isProbed =
        effect.kind === 'deletes' || (this.held.length > 0 && this.row.subjects.includes(effect.subject.kind))
      if (effect.isCertain && isProbed && !harms.some((harm) => covers(effect, harm)))
        faults.push(`did not happen: ${effect.code}`)
    }
    // Health has nothing to name if the use was deleted together with its topic or queue.
    const isGone =
      this.column.request[0] === 'DELETE' && !effects!.some(({ kind, isImplied }) => kind === 'stops' && !isImplied)
    if (
      harms.some(({ kind }) => kind === 'stops') &&
      !isGone &&
      // Health waits for minutes before it reports an endpoint.
      !effects!.some(({ code }) => code === 'push-credential-removed') &&
      !troubledTopics.has(topic) &&
      !troubledTopics.has(`${topic}-source`)
    )
      faults.push('health is silent')
  }
}

/**
 * Returns the faults of the cells, and the harms that were observed. The rows take turns with the states of the readers,
 * so three consecutive values of `turn` cover all cells.
 */
export function runColumn(column: Column, turn: number): { faults: string[]; harms: string[] } {
  const rig = new FrontEndRig().start()
  // The SQS front end pauses between its retries.
  using _ = spyOn(Bun, 'sleep').mockImplementation(
    (ms) => new Promise((resolve) => rig.clock.after(Number(ms), resolve)),
  )
  const settings = Object.keys(column.request[2]?.config ?? {})
  const rows = Object.entries(ROWS).filter(
    ([, { onlyFor }]) => onlyFor?.some((name) => settings.includes(name)) ?? true,
  )
  const cells = rows.flatMap(([name, row], i) =>
    (row.needsAllReaders ? READERS : [READERS[(i + turn) % READERS.length]]).map(
      (readers) => new Cell(rig, column, row, readers, name),
    ),
  )
  for (const readers of ['idle', 'two'] as const)
    cells.push(new Cell(rig, column, { subjects: [], setUp: () => ({}) }, readers, 'plain'))
  for (const cell of cells) cell.create()
  rig.pass(CLEANUP_MS)
  for (const cell of cells) cell.change()
  rig.pass(CLEANUP_MS)
  rig.restart()
  const changed = cells.filter(({ effects }) => effects !== null)
  for (const cell of changed) cell.observe()
  const hasStopped = changed.some(({ harms }) => harms.some(({ kind }) => kind === 'stops'))
  const { findings = [], notices = [] } = hasStopped ? rig.http('GET', 'health') : {}
  // The report lists fewer findings of one kind than a column has cells.
  const unlisted = hasStopped ? rig.run(collectStoppageFindings(rig.broker)) : []
  const stoppages = [...findings, ...notices, ...unlisted].filter(({ what }) =>
    /refus|reject|cannot|dropped/.test(what),
  )
  for (const cell of changed) cell.judge(new Set(stoppages.map(({ subject }) => subject.topic)))
  return {
    faults: [...rig.halts, ...cells.flatMap(({ topic, faults }) => faults.map((fault) => `${topic}: ${fault}`))],
    harms: cells.flatMap(({ name, harms }) => harms.map(({ kind, subjects }) => `${name}: ${kind} ${subjects[0]}`)),
  }
}
