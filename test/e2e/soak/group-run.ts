// Soak test in which group members join, leave and crash at random while producers write to one topic. The broker can
// be killed and restarted midway. The run then checks who processed each record, that acknowledged commits survived,
// how quickly the group stabilised, and whether unaffected members kept consuming.

import { createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { GroupMember, ProcessedRecordLedger, type GroupMemberDeps } from './group-member.ts'
import { SeededRandom } from './seeded-random.ts'
import { RestartableBroker } from './restartable-broker.ts'

export interface GroupChurnOptions {
  seed: number
  members: number
  partitions: number
  /** Duration of the phase in which members join, leave and crash. */
  churnMs: number
  delivery: 'at-least-once' | 'at-most-once'
  /** Whether the broker is killed midway. */
  kill: boolean
  report: (line: string) => void
}

export interface GroupChurnResult {
  records: number
  joined: number
  left: number
  died: number
  repeated: number
  /**
   * Records that were never processed. At-most-once delivery loses records in flight when a member or the broker is
   * killed.
   */
  missed: number
  /** Time from when the broker knew the final membership until the group was stable. */
  settleMs: number
  /** Longest interval between two poll responses of a member whose assignment did not change. */
  gapMsMax: number
}

const TOPIC = 'churn'
const GROUP = 'churn'
/** The minimum session timeout. The broker removes a crashed member after this time. */
const SESSION_MS = 6_000
const CHANGE_EVERY_MS = 150
const POLL_PAUSE_MS_MAX = 100
const POLL_RECORDS_MAX = 500
const PRODUCE_INTERVAL_MS = 25
const DRAIN_MS_MAX = 30_000

interface GroupDescription {
  readonly state: string
  readonly members: readonly { member: string; assignment: readonly { partitions: readonly number[] }[] }[]
  readonly partitions: readonly { partition: number; nextOffset: number | null; highWatermark: number }[]
}

/** Runs the group churn test. Throws at the first violation. */
export async function runGroupChurn(run: GroupChurnOptions): Promise<GroupChurnResult> {
  const scratch = createScratchFolder('group-churn')
  const churn = new GroupChurnRunner(run, new RestartableBroker(scratch.folder))
  try {
    return await churn.run()
  } finally {
    await churn.end()
    scratch.remove()
  }
}

class GroupChurnRunner {
  readonly #run: GroupChurnOptions
  readonly #site: RestartableBroker
  readonly #random: SeededRandom
  readonly #ledger: ProcessedRecordLedger
  readonly #world: GroupMemberDeps
  readonly #alive: GroupMember[] = []
  /** Members that crashed and may therefore have processed records without committing them. */
  readonly #abrupt = new Set<string>()
  /** The end offset of each partition after the producers have stopped. */
  readonly #ends: number[] = []
  #joined = 0
  #left = 0
  #died = 0
  readonly #enough = new AbortController()
  #producers: Promise<unknown> = Promise.resolve()

  constructor(run: GroupChurnOptions, site: RestartableBroker) {
    this.#run = run
    this.#site = site
    this.#random = new SeededRandom(run.seed)
    this.#ledger = new ProcessedRecordLedger(run.partitions)
    this.#world = {
      group: GROUP,
      topic: TOPIC,
      ledger: this.#ledger,
      join: { delivery: run.delivery, sessionMs: SESSION_MS },
      random: this.#random.fork(),
      url: () => site.urlToRead(),
      restMsMax: POLL_PAUSE_MS_MAX,
      wait: '1s',
      pollRecordsMax: POLL_RECORDS_MAX,
    }
  }

  async run(): Promise<GroupChurnResult> {
    const { members, partitions, churnMs, kill, report } = this.#run
    await this.#site.start()
    this.#site.letProducersIn()
    await this.#site.broker.call('PUT', `/v1/topics/${TOPIC}`, { partitions })
    while (this.#alive.length < members) this.#join()
    this.#producers = Promise.all([0, 1].map((lane) => this.#produce(lane)))
    await this.#change(kill ? churnMs / 2 : churnMs)
    if (kill) {
      await this.#restart()
      await this.#change(churnMs / 2)
    }
    report(`${this.#joined} joined, ${this.#left} left, ${this.#died} crashed; ${this.#ledger.count} records processed`)
    const calmMs = await this.#settle()
    await this.#exchange()
    const settleMs = Math.max(calmMs, await this.#settle())
    this.#enough.abort()
    await this.#producers
    await this.#drain()
    this.#judge()
    return {
      records: this.#ledger.count,
      joined: this.#joined,
      left: this.#left,
      died: this.#died,
      repeated: this.#ledger.repeated().length,
      missed: this.#missed().length,
      settleMs,
      gapMsMax: Math.max(...this.#alive.map(({ gapMsMax }) => gapMsMax)),
    }
  }

  async end(): Promise<void> {
    this.#enough.abort()
    await Promise.all(this.#alive.map((member) => member.die().catch(() => {})))
    await this.#site.kill()
  }

  #join(): void {
    this.#alive.push(new GroupMember(`m${this.#joined++}`, this.#world))
  }

  /** For `forMs`, repeatedly makes a random member leave or crash and adds a new one. */
  async #change(forMs: number): Promise<void> {
    const leaving: Promise<void>[] = []
    // Sum the planned pauses instead of reading the clock, so that the number of changes depends only on the seed.
    for (let plannedMs = 0; plannedMs < forMs;) {
      const pauseMs = this.#random.between(0, 2 * CHANGE_EVERY_MS)
      plannedMs += pauseMs
      await Bun.sleep(pauseMs)
      const [gone] = this.#alive.splice(this.#random.between(0, this.#alive.length - 1), 1)
      if (this.#random.chance(0.5)) {
        this.#left++
        leaving.push(gone.leave())
      } else {
        this.#died++
        this.#abrupt.add(gone.name)
        leaving.push(gone.die())
      }
      this.#join()
    }
    await Promise.all(leaving)
  }

  /** Replaces a tenth of the members at once. */
  async #exchange(): Promise<void> {
    const leaving = this.#alive.splice(0, Math.ceil(this.#alive.length / 10))
    this.#left += leaving.length
    for (const _ of leaving) this.#join()
    await Promise.all(leaving.map((member) => member.leave()))
  }

  async #restart(): Promise<void> {
    const { report } = this.#run
    await this.#site.kill()
    const acknowledged = [...this.#ledger.acknowledged]
    await this.#site.start()
    const { partitions } = await this.#described()
    for (const { partition, nextOffset } of partitions) {
      if ((nextOffset ?? 0) < acknowledged[partition]) {
        throw new Error(
          `partition ${partition}: a commit of offset ${acknowledged[partition]} was acknowledged, but the committed offset is ${nextOffset}`,
        )
      }
    }
    this.#site.letProducersIn()
    for (const member of this.#alive) member.forgive()
    report(
      `restarted after a kill: the acknowledged commits of ${acknowledged.reduce((sum, place) => sum + place, 0)} records survived`,
    )
  }

  /**
   * Waits for a stable, evenly assigned group. Returns how long that took after the broker knew the final membership.
   */
  async #settle(): Promise<number> {
    const names = this.#alive.map(({ name }) => name).sort()
    let knownAtMs = 0
    await this.#until(SESSION_MS + DRAIN_MS_MAX, async () => {
      const { members, state } = await this.#described()
      const isKnown =
        members
          .map(({ member }) => member)
          .sort()
          .join() === names.join()
      if (!isKnown) return false
      if (knownAtMs === 0) knownAtMs = performance.now()
      return state === 'stable'
    })
    const settleMs = performance.now() - knownAtMs
    const { members } = await this.#described()
    const shares = members.map(({ assignment }) =>
      assignment.reduce((sum, { partitions }) => sum + partitions.length, 0),
    )
    if (shares.reduce((sum, share) => sum + share, 0) !== this.#run.partitions)
      throw new Error('some partitions are unassigned')
    if (Math.max(...shares) - Math.min(...shares) > 1) throw new Error(`the assignment is unbalanced: ${shares.join()}`)
    return settleMs
  }

  async #drain(): Promise<void> {
    await this.#until(DRAIN_MS_MAX, async () => {
      const { partitions } = await this.#described()
      for (const { partition, highWatermark } of partitions) this.#ends[partition] = highWatermark
      return partitions.every(({ nextOffset, highWatermark }) => (nextOffset ?? 0) === highWatermark)
    })
    // Each member finishes its last poll and commits as it leaves, so the committed offsets match the processed
    // records.
    const living = this.#alive.splice(0)
    await Promise.all(living.map((member) => member.leave()))
    this.#alive.push(...living)
  }

  #judge(): void {
    const { delivery } = this.#run
    const fenced = this.#alive.filter(({ fencings }) => fencings > 0)
    if (fenced.length > 0)
      throw new Error(`live members were removed from the group: ${fenced.map(({ name }) => name).join()}`)
    const missed = this.#missed()
    if (missed.length > 0 && delivery === 'at-least-once')
      throw new Error(`records were never processed: ${missed.join()}`)
    for (const { place, members } of this.#ledger.repeated()) {
      if (delivery === 'at-most-once') throw new Error(`${place} was processed by ${members.join()}`)
      // Members commit before they leave, so only the uncommitted records of crashed members may be redelivered.
      if (members.slice(0, -1).some((member) => !this.#abrupt.has(member))) {
        throw new Error(
          `${place} was processed by ${members.join()}, although an earlier one of these members had not crashed`,
        )
      }
    }
  }

  #missed(): string[] {
    return this.#ends.flatMap((end, partition) => this.#ledger.missedBelow(partition, end))
  }

  /** Waits until `probe` returns true. Throws if a member fails first. */
  async #until(withinMs: number, probe: () => Promise<boolean>): Promise<void> {
    const failed = (): GroupMember | undefined => this.#alive.find(({ failure }) => failure !== null)
    await pollUntilTrue(Date.now() + withinMs, async () => failed() !== undefined || (await probe()))
    const { name, failure } = failed() ?? {}
    if (name !== undefined) throw new Error(`${name}: ${String(failure)}`)
  }

  #described(): Promise<GroupDescription> {
    return this.#site.broker.call('GET', `/v1/groups/${GROUP}`)
  }

  async #produce(lane: number): Promise<void> {
    for (let n = lane; !this.#enough.signal.aborted; n += 2) {
      const url = await this.#site.urlToWrite()
      const records = Array.from({ length: 40 }, (_, i) => ({ key: `${n}-${i}`, value: i }))
      const sent = await fetch(`${url}/v1/topics/${TOPIC}/records`, {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify(records),
      }).catch(() => null)
      await sent?.arrayBuffer().catch(() => null)
      await Bun.sleep(PRODUCE_INTERVAL_MS)
    }
  }
}
