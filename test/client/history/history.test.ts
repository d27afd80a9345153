// Runs producers, group members and workers with the real client, each in its own process on Bun or Node.js. Their
// handlers are slow, throw and stall, while a seeded schedule closes, kills and freezes them and kills brokers. The
// seed fixes the schedule and the handlers' choices, but not the timing, so a failure prints the path of its history.
//
//   NARU_HISTORY_SEEDS=1-20     these seeds, with long schedules, instead of one short history
//   NARU_HISTORY_CLIENT=python  the Python client instead of the TypeScript client

import { expect } from 'bun:test'
import { readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { SimRandom } from '../../sim/random.ts'
import { createScratchFolder } from '../../support/broker-process.ts'
import { PYTHON } from '../../support/python.ts'
import { testRequiring } from '../../support/requirements.ts'
import { SecuredBrokers } from '../contract/harness.ts'
import { range, Stage, until } from '../contract/stage.ts'
import { type ActorSetup, ATTEMPTS_MAX, CRASH_EXIT_CODE, type HistoryEvent, type Role } from './events.ts'
import { type ActorHistory, findViolations, type History } from './rules.ts'

const SELECTED_SEEDS = process.env['NARU_HISTORY_SEEDS']?.split('-').map(Number)
const IS_PYTHON = process.env['NARU_HISTORY_CLIENT'] === 'python'
const SEEDS = SELECTED_SEEDS === undefined ? [0] : range(SELECTED_SEEDS[0], SELECTED_SEEDS.at(-1)! + 1)
/** Each round injects every fault once, in a random order. */
const ROUNDS = Number(process.env['NARU_ROUNDS'] ?? (SELECTED_SEEDS === undefined ? 1 : 3))
/** The actors at even indexes run on Bun, and the others on Node.js. */
const ROLES: readonly Role[] = ['producer', 'member', 'member', 'worker', 'worker']
const FAULTS = [
  ...['producer', 'member', 'worker'].flatMap((role) => [`close ${role}`, `kill ${role}`]),
  ...['stall member', 'stall worker', 'crash worker', 'kill broker'],
  ...(SELECTED_SEEDS === undefined ? [] : ['freeze member', 'freeze worker', 'kill broker']),
]
/** Longer than a lease and than a member's session. */
const FREEZE_MS = 8_000
const LEASE_MS = 3_000

class Actor {
  readonly setup: ActorSetup
  readonly process: Bun.Subprocess<'pipe', 'inherit', 'pipe'>
  readonly #file: string
  #endedAt = 0

  constructor(runtime: string, folder: string, setup: ActorSetup) {
    this.setup = setup
    this.#file = join(folder, `actor-${setup.id}.jsonl`)
    writeFileSync(this.#file, '')
    const program = IS_PYTHON ? [PYTHON, join(import.meta.dir, 'actor.py')] : [runtime, join(folder, 'actor.mjs')]
    const command = [...program, JSON.stringify(setup), this.#file]
    this.process = Bun.spawn(command, { stdin: 'pipe', stdout: 'inherit', stderr: 'pipe' })
    void this.process.exited.then(() => (this.#endedAt = Date.now()))
  }

  get hasEnded(): boolean {
    return this.#endedAt > 0
  }

  get events(): HistoryEvent[] {
    return readFileSync(this.#file, 'utf8')
      .split('\n')
      .slice(0, -1)
      .map((line) => JSON.parse(line))
  }

  /** Sends a command. A worker may have crashed in the meantime. */
  async tell(command: string): Promise<void> {
    try {
      await this.process.stdin.write(`${command}\n`)
      await this.process.stdin.flush()
    } catch {}
  }

  async close(): Promise<void> {
    await this.tell('close')
    await until(() => this.hasEnded)
  }

  /** Returns the history of an actor that has ended. Fails if it ended with an error of its own. */
  async history(): Promise<ActorHistory> {
    const { role, id } = this.setup
    const isKilled = this.process.signalCode === 'SIGKILL' || this.process.exitCode === CRASH_EXIT_CODE
    const end = { role, id, errors: await this.process.stderr.text(), code: isKilled ? 0 : this.process.exitCode }
    expect(end).toEqual({ role, id, errors: '', code: 0 })
    return { role, id, events: this.events, killedAt: isKilled ? this.#endedAt : null }
  }
}

async function runHistory(
  seed: number,
  stage: Stage,
  brokers: SecuredBrokers,
  folder: string,
  actors: Actor[],
): Promise<History> {
  const random = new SimRandom(seed, 'faults')
  const { topic, group } = stage
  const queuePath = `/v1/topics/${topic}/queues/${group}`
  await stage.createTopic(4)
  await stage.admin('PUT', queuePath, { leaseMs: LEASE_MS, attemptsMax: ATTEMPTS_MAX, backoffMs: [20] })
  const current: Actor[] = []
  const replaceEnded = async (): Promise<void> => {
    for (const [index, role] of ROLES.entries()) {
      if (current[index]?.hasEnded === false || (role === 'producer' && !isProducing)) continue
      const [id, key] = [actors.length, await stage.key(role === 'member' ? 'consumer' : role)]
      const setup = { role, id, seed: seed * 1_000 + id, brokers: brokers.urls, key, topic, group }
      actors.push((current[index] = new Actor(index % 2 === 0 ? process.execPath : 'node', folder, setup)))
    }
    await until(() => current.every((actor) => actor.hasEnded || actor.events.length > 0))
  }
  let isProducing = true

  const outages: { from: number; to: number }[] = []
  const inject = async (fault: string, role: string): Promise<void> => {
    if (role === 'broker') {
      const from = Date.now()
      await brokers.restart()
      return void outages.push({ from, to: Date.now() })
    }
    const actor = random.pick(current.filter(({ setup }) => setup.role === role))
    if (fault === 'close') return actor.close()
    if (fault === 'stall' || fault === 'crash') return actor.tell(fault)
    actor.process.kill(fault === 'kill' ? 'SIGKILL' : 'SIGSTOP')
    if (fault === 'kill') return until(() => actor.hasEnded)
    await Bun.sleep(FREEZE_MS)
    actor.process.kill('SIGCONT')
  }
  for (let round = 0; round < ROUNDS; round++) {
    for (const [fault, role] of random.shuffled(FAULTS).map((name) => name.split(' '))) {
      await replaceEnded()
      await Bun.sleep(random.int(300, 2_000))
      await inject(fault, role)
    }
  }

  isProducing = false
  await current[ROLES.indexOf('producer')].close()
  const isQueueDrained = async (): Promise<boolean> => {
    const { backlog, ready, leased, waiting } = await stage.admin<Record<string, number>>('GET', queuePath)
    return backlog + ready + leased + waiting === 0
  }
  const isGroupDrained = async (): Promise<boolean> => (await stage.committed()) === (await stage.stored()).length
  await until(() => replaceEnded().then(isQueueDrained))
  await until(isGroupDrained)
  await Promise.all(current.map((actor) => actor.close()))
  const dead = await stage.admin<{ records: { value: number }[] }>('GET', `${queuePath}/records?state=dead&limit=1000`)
  return {
    actors: await Promise.all(actors.map((actor) => actor.history())),
    stored: await stage.stored(),
    dead: dead.records.map(({ value }) => value),
    outages,
  }
}

for (const seed of SEEDS) {
  const deployment = seed % 4 === 0 ? 'standalone' : seed % 4 === 1 && IS_PYTHON ? 'cloud' : 'cluster'
  testRequiring('node')(
    `clients make progress, skip nothing and report every failure (seed ${seed}, ${deployment})`,
    async () => {
      const { folder, remove } = createScratchFolder('history')
      const { outputs } = await Bun.build({ entrypoints: [join(import.meta.dir, 'actor.ts')], target: 'node' })
      await Bun.write(join(folder, 'actor.mjs'), outputs[0])
      const brokers = await SecuredBrokers.start(deployment, folder)
      const cell = { runtime: 'bun', transport: 'poll', pace: 'slow', deployment } as const
      const { urls, adminKey } = brokers
      const stage = new Stage({ cell, brokers: urls, adminKey, controlUrl: '', indexes: [], isChild: false }, 0)
      const actors: Actor[] = []
      let history: History | undefined
      try {
        history = await runHistory(seed, stage, brokers, folder, actors)
        expect(history.stored.length).toBeGreaterThan(20)
        expect(findViolations(history)).toEqual([])
      } catch (error) {
        const path = join(tmpdir(), `naru-client-history-${seed}-${process.pid}.json`)
        writeFileSync(
          path,
          JSON.stringify(
            history ?? { actors: actors.map(({ setup: { role, id }, events }) => ({ role, id, events })) },
          ),
        )
        console.error(`The history is in ${path}`)
        throw error
      } finally {
        for (const { process } of actors) process.kill('SIGKILL')
        await Promise.all(actors.map(({ process }) => process.exited))
        await brokers.end()
        remove()
      }
    },
  )
}
