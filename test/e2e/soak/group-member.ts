// A consumer group member that works like a shell loop: it polls, processes the records, and commits their cursor with
// the next poll. It records what it processes, and checks that each partition's records arrive in order while the
// partition is assigned to it.

import type { SeededRandom } from './seeded-random.ts'

export interface PolledRecord {
  readonly topic: string
  readonly partition: number
  readonly offset: number
}

interface PollResponse {
  readonly state: string
  readonly generation: number
  readonly records: readonly PolledRecord[]
  readonly cursor: string
  readonly partitions: readonly { readonly partition: number; readonly nextOffset: number }[]
}

/** Tracks which members processed each record. */
export class ProcessedRecordLedger {
  /** The members that processed each record, in order, indexed by partition and offset. */
  readonly #handlers: string[][][]
  /** The highest committed offset that the broker has acknowledged for each partition. */
  readonly acknowledged: number[]

  constructor(partitionCount: number) {
    this.#handlers = Array.from({ length: partitionCount }, () => [])
    this.acknowledged = Array.from({ length: partitionCount }, () => 0)
  }

  handled(partition: number, offset: number, member: string): void {
    const offsets = this.#handlers[partition]
    while (offsets.length <= offset) offsets.push([])
    offsets[offset].push(member)
  }

  acknowledge(partition: number, nextOffset: number): void {
    this.acknowledged[partition] = Math.max(this.acknowledged[partition], nextOffset)
  }

  /** Returns the offsets below `end` that no member processed, formatted as `partition/offset`. */
  missedBelow(partition: number, end: number): string[] {
    const missed: string[] = []
    for (let offset = 0; offset < end; offset++) {
      if ((this.#handlers[partition][offset]?.length ?? 0) === 0) missed.push(`${partition}/${offset}`)
    }
    return missed
  }

  /** Returns the records that were processed more than once, with the members that processed them. */
  repeated(): { place: string; members: readonly string[] }[] {
    return this.#handlers.flatMap((offsets, partition) =>
      offsets.flatMap((members, offset) => (members.length > 1 ? [{ place: `${partition}/${offset}`, members }] : [])),
    )
  }

  get count(): number {
    return this.#handlers.reduce((sum, offsets) => sum + offsets.length, 0)
  }
}

export interface GroupMemberDeps {
  readonly group: string
  readonly topic: string
  readonly ledger: ProcessedRecordLedger
  readonly join: Readonly<Record<string, unknown>>
  readonly random: SeededRandom
  /** Resolves to the broker's URL once a broker is running. */
  url(): Promise<string>
  /** Longest pause between two polls. */
  restMsMax: number
  wait: string
  pollRecordsMax: number
}

class MemberRequestError extends Error {
  constructor(
    readonly status: number,
    readonly code: string,
    text: string,
  ) {
    super(text)
  }
}

const RETRY_DELAY_MS = 20

export class GroupMember {
  readonly name: string
  /** How many times the broker fenced this member although it was alive. */
  fencings = 0
  polls = 0
  /** Longest interval between two poll responses while the member had partitions and its generation did not change. */
  gapMsMax = 0
  /** The error or violation that stopped the member, or null. */
  failure: unknown = null
  readonly #world: GroupMemberDeps
  /** The next expected offset of each partition. */
  readonly #next = new Map<number, { offset: number; generation: number }>()
  #cursor = ''
  #isEnding = false
  #answeredAtMs = 0
  #generation = -1
  /** The partitions without a record since a response was lost under at-most-once delivery. Their offsets may skip. */
  #mayHaveLost = new Set<number>()
  readonly #gone = new AbortController()
  readonly #running: Promise<void>

  constructor(name: string, world: GroupMemberDeps) {
    this.name = name
    this.#world = world
    this.#running = this.#run()
    this.#running.catch((error: unknown) => {
      this.failure = error
    })
  }

  /** Resolves when the member stops. Rejects if it observed a violation. */
  get ended(): Promise<void> {
    return this.#running
  }

  /** Commits the current cursor and leaves the group. */
  async leave(): Promise<void> {
    this.#isEnding = true
    await this.#running
    if (this.#cursor !== '') await this.#say('PUT', '/offsets', { member: this.name, cursor: this.#cursor })
    await this.#say('DELETE', `/members/${this.name}`)
  }

  /** Stops the member abruptly, aborting any request without committing or leaving the group. */
  async die(): Promise<void> {
    this.#isEnding = true
    this.#gone.abort()
    await this.#running
  }

  /** Excludes the current poll interval from `gapMsMax`, because the broker was down. */
  forgive(): void {
    this.#answeredAtMs = 0
  }

  async #run(): Promise<void> {
    await this.#join()
    while (!this.#isEnding) {
      const polled = await this.#poll()
      if (polled === null) continue
      this.#take(polled)
      const { random, restMsMax } = this.#world
      if (restMsMax > 0) await Bun.sleep(random.between(0, restMsMax))
    }
  }

  #join(): Promise<unknown> {
    return this.#say('PUT', `/members/${this.name}`, { topics: [this.#world.topic], ...this.#world.join })
  }

  /** Sends one poll. Returns null if the member was fenced and has rejoined, or if it was stopped. */
  async #poll(): Promise<PollResponse | null> {
    const { wait, pollRecordsMax, ledger } = this.#world
    const path = `/members/${this.name}/poll?wait=${wait}&limit=${pollRecordsMax}&commit=${this.#cursor}`
    const committed = [...ledger.acknowledged]
    try {
      const polled = (await this.#say('POST', path)) as PollResponse | null
      if (polled === null) return null
      for (const { partition, offset } of polled.records) {
        if (offset >= committed[partition]) continue
        throw new Error(
          `${this.name} received ${partition}/${offset}, but offset ${committed[partition]} was committed before its poll`,
        )
      }
      if (this.#cursor !== '') for (const [partition, { offset }] of this.#next) ledger.acknowledge(partition, offset)
      return polled
    } catch (error) {
      if (!(error instanceof MemberRequestError) || error.code !== 'fenced') throw error
      this.fencings++
      this.#cursor = ''
      this.#next.clear()
      await this.#join()
      return null
    }
  }

  #take(polled: PollResponse): void {
    const { records, cursor, generation, partitions } = polled
    this.polls++
    for (const { partition, offset } of records) {
      const due = this.#next.get(partition)
      const mayJump = generation !== due?.generation || this.#mayHaveLost.has(partition)
      const isInOrder = due === undefined || offset === due.offset || (offset > due.offset && mayJump)
      if (!isInOrder) {
        throw new Error(
          `${this.name} received ${partition}/${offset} in generation ${generation}, but offset ${due.offset} was next in generation ${due.generation}`,
        )
      }
      this.#world.ledger.handled(partition, offset, this.name)
      this.#next.set(partition, { offset: offset + 1, generation })
    }
    for (const { partition } of records) this.#mayHaveLost.delete(partition)
    if (cursor === '') return
    this.#cursor = cursor
    const held = new Set(partitions.map(({ partition }) => partition))
    for (const [partition, due] of this.#next) {
      if (held.has(partition)) due.generation = generation
      else this.#next.delete(partition)
    }
    const nowMs = performance.now()
    const isUntouched = generation === this.#generation && this.#answeredAtMs > 0 && partitions.length > 0
    if (isUntouched) this.gapMsMax = Math.max(this.gapMsMax, nowMs - this.#answeredAtMs)
    this.#answeredAtMs = nowMs
    this.#generation = generation
  }

  /** Retries a request on connection errors, 503 and 504. Returns null if the member is stopped first. */
  async #say(method: string, path: string, body?: Record<string, unknown>): Promise<unknown> {
    const { signal } = this.#gone
    while (!signal.aborted) {
      try {
        const url = await this.#world.url()
        const response = await fetch(`${url}/v1/groups/${this.#world.group}${path}`, {
          method,
          signal,
          ...(body === undefined
            ? null
            : { body: JSON.stringify(body), headers: { 'content-type': 'application/json' } }),
        })
        const text = await response.text()
        if (response.ok) return JSON.parse(text)
        if (response.status !== 503 && response.status !== 504) {
          throw new MemberRequestError(response.status, (JSON.parse(text) as { code: string }).code, text)
        }
      } catch (error) {
        if (error instanceof MemberRequestError) throw error
      }
      if (this.#world.join['delivery'] === 'at-most-once') this.#mayHaveLost = new Set(this.#next.keys())
      if (!signal.aborted) await Bun.sleep(RETRY_DELAY_MS)
    }
    return null
  }
}
