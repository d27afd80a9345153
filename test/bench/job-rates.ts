// Measures what exact endings and priority levels cost one worker that drains a full queue with 100 jobs at a time.
//
//   scripts/build && bun test/bench/job-rates.ts OTHER_EXECUTABLE [ROUNDS]

import { join, resolve } from 'node:path'
import { Admin, NonRetryableError, Producer, Worker } from '../../src/client/index.ts'
import { binaryPath, BrokerProcess, createScratchFolder } from '../support/broker-process.ts'
import { median } from './runner/results.ts'

const JOBS = 30_000
const WARM_UP_ROUNDS = 2

interface Load {
  readonly brokers: string
  /** Every nth job is dead after its first attempt. */
  readonly deadEvery?: number
  /** The jobs are spread evenly over this number of levels. */
  readonly priorities?: number
}

/** Returns the number of jobs that end in a second. */
async function drain({ brokers, deadEvery = Infinity, priorities }: Load): Promise<number> {
  const topic = crypto.randomUUID()
  const [admin, producer] = [new Admin({ brokers }), new Producer({ brokers })]
  await admin.createTopic(topic, priorities === undefined ? { partitions: 1 } : { config: { priorities } })
  await admin.putQueue(topic, 'q', { keepDead: false })
  for (let n = 1; n <= JOBS; n++)
    await producer.add(topic, { value: { n }, ...(priorities && { priority: 1 + (n % priorities) }) })
  await producer.close()
  const drained = Promise.withResolvers<number>()
  let ended = 0
  const onEnded = (): void => {
    if (++ended === JOBS) drained.resolve(performance.now())
  }
  const worker = new Worker({ brokers, topic, queue: 'q', concurrency: 100, onCompleted: onEnded, onFailed: onEnded })
  const startedMs = performance.now()
  const running = worker.run(({ value }) => {
    if ((value as { n: number }).n % deadEvery === 0) throw new NonRetryableError('invalid job')
  })
  const endedMs = await drained.promise
  await worker.close()
  await running
  await admin.deleteTopic(topic)
  return (1_000 * JOBS) / (endedMs - startedMs)
}

const [other, rounds = '7'] = process.argv.slice(2)
await using cleanup = new AsyncDisposableStack()
const { folder } = cleanup.adopt(createScratchFolder('job-rates'), ({ remove }) => remove())
const [own, beside] = await Array.fromAsync([binaryPath(), resolve(other)], async (binary, at) => {
  const broker = await BrokerProcess.start({ data: join(folder, `${at}`), binary })
  return cleanup.adopt(broker, (one) => one.kill()).url
})
const PAIRS: Record<string, [Load, Load]> = {
  'No exceptions, beside the other executable': [{ brokers: own }, { brokers: beside }],
  '5% dead, beside the other executable': [
    { brokers: own, deadEvery: 20 },
    { brokers: beside, deadEvery: 20 },
  ],
  'Three levels, beside none': [{ brokers: own, priorities: 3 }, { brokers: own }],
}
for (const [name, loads] of Object.entries(PAIRS)) {
  const rates: number[][] = [[], []]
  for (let round = -WARM_UP_ROUNDS; round < Number(rounds); round++)
    for (const at of round % 2 === 0 ? [0, 1] : [1, 0]) {
      const rate = await drain(loads[at])
      if (round >= 0) rates[at].push(rate)
    }
  const ratios = rates[0].map((rate, round) => rate / rates[1][round])
  const [least, middle, most] = [Math.min(...ratios), median(ratios), Math.max(...ratios)].map((one) => one.toFixed(2))
  console.log(`${name}: ${Math.round(median(rates[0]))} jobs/s, ratio ${middle} (${least} to ${most})`)
}
