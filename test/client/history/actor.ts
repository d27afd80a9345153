// One application process of a client history: a producer, a group member or a worker. It writes each event as a line of
// JSON to the file in its second argument, and takes the commands `stall`, `crash` and `close` from standard input.

import { openSync, writeSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { Consumer, type NaruError, Producer, Worker } from '../../../src/client/index.ts'
import { SimRandom } from '../../sim/random.ts'
import { sleep } from '../contract/stage.ts'
import { type ActorSetup, CONCURRENCY, CRASH_EXIT_CODE, type HistoryEvent, isDoomed } from './events.ts'

/** The shortest session and poll timeouts that the broker accepts. */
const MEMBER_TIMEOUT_MS = 6_000
const JOB_TIMEOUT_MS = 3_000
const VALUES_PER_PRODUCER = 1_000_000

const { role, id, seed, brokers, key, topic, group } = JSON.parse(process.argv[2]) as ActorSetup
const file = openSync(process.argv[3], 'a')
const random = new SimRandom(seed, role)
const commands = new Set<string>()
let close = (): unknown => {}

function note(kind: HistoryEvent['kind'], fields: Partial<HistoryEvent> = {}): void {
  writeSync(file, `${JSON.stringify({ kind, at: Date.now(), ...fields })}\n`)
}

function onWarning({ code, message }: NaruError): void {
  note(code === 'commit-failed' ? 'lost' : 'warning', { detail: message })
}

function pickWorkMs(): number {
  return random.chance(0.05) ? 400 : random.int(0, 40)
}

async function produce(): Promise<void> {
  const producer = new Producer({ brokers, key, onWarning })
  for (let n = 0; !commands.has('close'); n++) {
    const value = id * VALUES_PER_PRODUCER + n
    note('started', { value })
    producer.send(topic, { key: `k${value}`, value }).then(
      ({ partition, offset }) => note('finished', { value, partition, offset }),
      (error) => note('failed', { value, detail: String(error) }),
    )
    await sleep(random.int(0, 150))
  }
  await producer.close()
}

async function consume(): Promise<void> {
  const planned = new Error('the handler failed')
  while (!commands.has('close')) {
    const consumer = new Consumer<number>({
      ...{ brokers, key, topics: topic, group, onWarning, sessionMs: MEMBER_TIMEOUT_MS, pollMs: MEMBER_TIMEOUT_MS },
      onLost: () => note('lost'),
    })
    close = () => consumer.close()
    try {
      for await (const { value, partition, offset } of consumer) {
        const workMs = pickWorkMs()
        note('started', { value, partition, offset })
        await sleep(commands.delete('stall') ? MEMBER_TIMEOUT_MS * 1.5 : workMs)
        if (random.chance(0.01)) throw planned
        note('finished', { value, workMs })
      }
    } catch (error) {
      if (error !== planned) throw error
    }
  }
}

async function work(): Promise<void> {
  const worker = new Worker<number>({
    ...{ brokers, key, topic, queue: group, onWarning, concurrency: CONCURRENCY, timeoutMs: JOB_TIMEOUT_MS },
    onCompleted: (_, { value, attempt }) => note('acknowledged', { value, attempt }),
    onFailed: (error, { value, attempt }) => note('failed', { value: value as number, attempt, detail: String(error) }),
  })
  close = () => worker.close(random.chance(0.5) ? { timeoutMs: 50 } : {})
  await worker.run(async ({ value, attempt }, signal) => {
    const job = { value, attempt }
    note('started', job)
    signal.addEventListener('abort', () => note('aborted', job))
    await sleep(pickWorkMs())
    if (commands.has('crash')) process.exit(CRASH_EXIT_CODE)
    const stalls = commands.delete('stall')
    if (!stalls && !isDoomed(value) && !random.chance(0.05)) return note('finished', job)
    note('threw', job)
    if (stalls) await new Promise(() => {})
    throw new Error(isDoomed(value) ? 'doomed' : 'the handler failed')
  })
}

const running = { producer: produce, member: consume, worker: work }[role]()
createInterface({ input: process.stdin })
  .on('line', (command) => {
    commands.add(command)
    if (command === 'close') void close()
  })
  .on('close', () => process.exit(1))
note('ready')
await running
await close()
process.exit(0)
