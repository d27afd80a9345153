// Simulates one seed of a broker that restarts several times on the same disk. In each run, clients work concurrently,
// and the disk may fill up or fail a sync. The process then stops cleanly, or is killed or loses power at a random disk
// call. After each restart, the ledger checks that every guarantee still holds.

import { DiskError } from '../../../src/core/foundation/ports/index.ts'
import { StartupRefusedError } from '../../../src/core/cluster/raft-store/index.ts'
import { BrokerRig } from '../../support/broker-rig.ts'
import { SimDeadlockError } from '../clock.ts'
import { keepAllUnsynced, loseAllUnsynced, type PowerLossPolicy, randomPowerLossPolicy } from '../disk.ts'
import { SimRandom } from '../random.ts'
import { type SimBrokerClient, createSimClients, type SimClientContext } from './clients.ts'
import { assertGuarantee, GuaranteeLedger } from './ledger.ts'

export interface CrashRecoveryOptions {
  lives?: number
  /**
   * The disk call at which the first process crashes. `ending` selects the data that survives. Later crashes depend on
   * the seed.
   */
  dieAt?: number
  ending?: PowerLossPolicy | 'killed'
  senders?: number
  steps?: number
  isJournaled?: boolean
  /** Turns file or folder syncs into no-ops after the first start, to verify that the checker detects the data loss. */
  lies?: 'sync' | 'sync-folder'
  print?: (line: string) => void
}

export interface CrashRecoveryReport {
  readonly seed: number
  /** The failure message, or null if the run passed. */
  readonly failure: string | null
  readonly acknowledged: number
  readonly records: number
  /** Number of disk calls that the first process made. */
  readonly calls: number
  readonly fingerprint: number
  readonly endings: readonly string[]
}

/** Events that the broker must not log, because this simulation corrupts no data and adds no foreign folders. */
const FORBIDDEN_EVENTS = ['log-damaged', 'journal-damaged', 'snapshot-damaged', 'stray-topic-folder']
const CRASH_DISK_CALL_MAX = 600

class CrashRecoverySim {
  readonly #seed: number
  readonly #options: CrashRecoveryOptions
  readonly #random: SimRandom
  readonly #faults: SimRandom
  readonly rig: BrokerRig
  readonly ledger = new GuaranteeLedger()
  readonly clients: SimBrokerClient[]
  readonly endings: string[] = []
  callsOfFirst = 0
  fingerprint = 0
  #isFailingSync = false
  #hasBeenFull = false

  constructor(seed: number, options: CrashRecoveryOptions) {
    this.#seed = seed
    this.#options = options
    this.#random = new SimRandom(seed, 'work')
    this.#faults = new SimRandom(seed, 'faults')
    const times = new SimRandom(seed, 'times')
    this.rig = new BrokerRig({
      seed,
      isJournaled: options.isJournaled ?? seed % 2 === 1,
      metadataSnapshotBytes: this.#random.pick([400, 1_000, 100_000]),
      syncMs: () => (times.chance(0.1) ? times.between(1, 6) : 0.2),
    })
    this.rig.onHalt = () => this.rig.disk.die()
    this.clients = createSimClients(this.#random, options.senders ?? this.#random.int(2, 6))
  }

  run(): void {
    const lives = this.#options.lives ?? 4
    for (let life = 0; life < lives; life++) {
      const isFirst = life === 0
      const dieAt = isFirst && this.#options.dieAt !== undefined ? this.#options.dieAt : this.#dieAt()
      this.#live(dieAt)
      if (isFirst) this.callsOfFirst = this.rig.disk.calls
      this.#end(isFirst)
    }
    this.#live(Infinity, 3)
    assertGuarantee(!this.rig.disk.isDead, `the broker halted: ${this.rig.halts.join()}`)
  }

  #dieAt(): number {
    return this.#faults.chance(0.15) ? Infinity : this.#faults.int(1, CRASH_DISK_CALL_MAX)
  }

  #live(dieAt: number, steps = this.#options.steps ?? 12): void {
    const { rig } = this
    rig.halts.length = 0
    this.#isFailingSync = false
    rig.disk.syncsUntilFailure = 0
    rig.disk.onCall = (_, number) => {
      if (number === dieAt) rig.disk.die()
    }
    this.#untilDeath(async () => {
      await this.#start()
      await this.ledger.check(rig.broker)
      this.note(`started, ${this.ledger.acknowledged} of ${this.ledger.entries.size} acknowledged`)
      if (this.#options.lies !== undefined) rig.disk.lies = this.#options.lies
      if (dieAt !== Infinity) this.#injectFaults()
      await Promise.all(this.clients.map((client) => this.#work(client, steps)))
      if (this.#faults.chance(0.5) || dieAt === Infinity) await this.#stop()
    })
    const alarm = rig.complaints.find((event) => FORBIDDEN_EVENTS.includes(event))
    assertGuarantee(alarm === undefined, `the broker logged the forbidden event ${alarm}`)
    assertGuarantee(rig.halts.length === 0 || this.#isFailingSync, `the broker halted: ${rig.halts.join()}`)
  }

  async #stop(): Promise<void> {
    this.rig.disk.syncsUntilFailure = 0
    await this.rig.stopping()
    this.note('stopped')
  }

  /** Starts the broker. If the start fails because the disk is full, frees space and retries. */
  async #start(): Promise<void> {
    try {
      await this.rig.starting()
    } catch (error) {
      const isNoSpace =
        error instanceof StartupRefusedError || (error instanceof DiskError && error.code === 'no-space')
      if (!isNoSpace || this.rig.disk.totalBytes === Infinity) throw error
      this.rig.disk.totalBytes = Infinity
      this.note('refused to start because the disk is full')
      await this.rig.starting()
    }
  }

  #injectFaults(): void {
    const { rig } = this
    const faults = this.#faults
    if (faults.chance(0.25)) {
      rig.clock.after(faults.between(0, 30), () => {
        this.#hasBeenFull = true
        rig.fill()
        rig.disk.totalBytes += faults.int(0, 3_000)
        this.note('disk full')
      })
      rig.clock.after(faults.between(30, 3_000), () => {
        rig.disk.totalBytes = Infinity
        this.note('disk space freed')
      })
    }
    if (faults.chance(0.1)) {
      this.#isFailingSync = true
      rig.disk.syncsUntilFailure = faults.int(1, 60)
    }
  }

  async #work(client: SimBrokerClient, steps: number): Promise<void> {
    const { rig } = this
    const hasBeenFull = () => this.#hasBeenFull
    const site: SimClientContext = {
      get hasBeenFull() {
        return hasBeenFull()
      },
      broker: rig.broker,
      ledger: this.ledger,
      get isDead() {
        return rig.disk.isDead
      },
      sleep: (ms) => new Promise((resolve) => rig.clock.after(ms, resolve)),
      note: (line) => this.note(line),
    }
    for (let step = 0; step < steps && !site.isDead; step++) {
      await client.step(site)
      await site.sleep(this.#random.between(0, 3))
    }
  }

  /**
   * Runs `program` until it finishes or the process crashes. Ignores promises that never settle because of the crash.
   */
  #untilDeath(program: () => Promise<void>): void {
    const { rig } = this
    try {
      rig.run(program())
    } catch (error) {
      if (!rig.disk.isDead) throw error
      const isHalted = this.#isFailingSync && rig.halts.length > 0
      if (!(error instanceof SimDeadlockError) && !isHalted) throw error
    }
  }

  #end(isFirst: boolean): void {
    const { rig } = this
    const faults = this.#faults
    const given = isFirst ? this.#options.ending : undefined
    const [name, ending] = given === undefined ? this.#draw() : ['given', given]
    this.endings.push(name)
    this.note(`ends: ${name}`)
    rig.disk = ending === 'killed' ? rig.disk.kill() : rig.disk.powerLoss(ending)
    if (faults.chance(0.5)) rig.disk.totalBytes = Infinity
  }

  #draw(): [string, PowerLossPolicy | 'killed'] {
    return this.#faults.pick<[string, PowerLossPolicy | 'killed']>([
      ['killed', 'killed'],
      ['lost', loseAllUnsynced],
      ['kept', keepAllUnsynced],
      ['random', randomPowerLossPolicy(this.#faults)],
      ['random', randomPowerLossPolicy(this.#faults)],
    ])
  }

  note(line: string): void {
    const { rig, fingerprint } = this
    const text = `${rig.clock.monotonic().toFixed(3).padStart(10)} ${String(rig.disk.calls).padStart(5)}  ${line}`
    let hash = fingerprint
    for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193) >>> 0
    this.fingerprint = hash
    this.#options.print?.(text)
  }

  get seed(): number {
    return this.#seed
  }
}

export function runCrashRecoverySim(seed: number, options: CrashRecoveryOptions = {}): CrashRecoveryReport {
  const lives = new CrashRecoverySim(seed, options)
  let failure: string | null = null
  try {
    lives.run()
  } catch (error) {
    failure = error instanceof Error ? `${error.name}: ${error.message}` : String(error)
    options.print?.(error instanceof Error ? (error.stack ?? failure) : failure)
  }
  const { ledger, endings, fingerprint, callsOfFirst } = lives
  const records = ledger.entries.size
  return { seed, failure, acknowledged: ledger.acknowledged, records, calls: callsOfFirst, fingerprint, endings }
}
