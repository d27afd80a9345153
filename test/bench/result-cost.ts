// Measures the broker's CPU time for a job with a result and for one without, while one worker drains a full queue.
//
//   scripts/build && bun test/bench/result-cost.ts [ROUNDS]

import { readFileSync } from 'node:fs'
import { JobQueue, type WorkOptions } from '../../src/client/index.ts'
import { BrokerProcess, createScratchFolder } from '../support/broker-process.ts'
import { median } from './runner/results.ts'

const WARM_UP_ROUNDS = 1
const LOADS: Record<string, [jobs: number, options: WorkOptions]> = {
  'One job at a time': [5_000, {}],
  'One job at a time, without provisional acknowledgements': [2_000, { provisionalAcks: false }],
  '100 jobs at a time': [20_000, { concurrency: 100 }],
}

await using cleanup = new AsyncDisposableStack()
const { folder } = cleanup.adopt(createScratchFolder('result-cost'), ({ remove }) => remove())
const broker = cleanup.adopt(await BrokerProcess.start({ data: folder }), (one) => one.kill())

function cpuMicroseconds(): number {
  const [user, system] = readFileSync(`/proc/${broker.pid}/stat`, 'utf8').split(') ')[1].split(' ').slice(11)
  return (Number(user) + Number(system)) * 10_000
}

/** Returns the CPU microseconds for one job. */
async function drain(jobs: number, options: WorkOptions, hasResults: boolean): Promise<number> {
  const name = crypto.randomUUID()
  const queue = new JobQueue(name, { brokers: broker.url })
  await queue.configure(hasResults ? {} : { results: null })
  await queue.addMany(Array.from({ length: jobs }, (_, n) => ({ value: { n } })))
  const drained = Promise.withResolvers<number>()
  let left = jobs
  const before = cpuMicroseconds()
  const onCompleted = (): void => {
    if (--left === 0) drained.resolve(cpuMicroseconds())
  }
  await queue.work(() => ({ isSent: true }), { ...options, onCompleted })
  const after = await drained.promise
  await queue.close()
  await broker.call('DELETE', `/v1/queues/${name}?topics=true`)
  return (after - before) / jobs
}

for (const [name, [jobs, options]] of Object.entries(LOADS)) {
  const costs: number[][] = [[], []]
  for (let round = -WARM_UP_ROUNDS; round < Number(process.argv[2] ?? 3); round++)
    for (const at of round % 2 === 0 ? [0, 1] : [1, 0]) {
      const cost = await drain(jobs, options, at === 0)
      if (round >= 0) costs[at].push(cost)
    }
  const [withResult, without] = costs.map(median)
  console.log(
    `${name}: ${withResult.toFixed(1)} µs with a result, ${without.toFixed(1)} without, ratio ${(withResult / without).toFixed(2)}`,
  )
}
