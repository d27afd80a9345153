// Compares the rates of two builds of the client on Node.js and Bun, and the time of early and late pages of a history.
//
//   bun test/bench/client-rates.ts OTHER_CLIENT_FOLDER [ROUNDS]

import { $ } from 'bun'
import { join, resolve } from 'node:path'
import { Admin, history, Producer } from '../../src/client/index.ts'
import { BrokerProcess, createScratchFolder } from '../support/broker-process.ts'

const [other, rounds = '5'] = process.argv.slice(2)
const CLIENTS = [resolve(other), join(import.meta.dir, '../../dist/client')]

/** Prints the records per second of each workload, after a warm-up. */
const PROGRAM = `const { Admin, Producer, Worker } = await import(process.env.CLIENT + '/index.js')
  const brokers = process.env.NARU_SERVER, topic = crypto.randomUUID(), value = { text: 'x'.repeat(80) }
  const [admin, producer] = [new Admin({ brokers }), new Producer({ brokers, lingerMs: 0 })]
  const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms))
  let count = 0, isRunning = false
  const repeat = (length, call) => () => Promise.all(Array.from({ length }, async () => { for (; isRunning; count++) await call() }))
  const worker = new Worker({ brokers, topic, queue: 'q', concurrency: 100 })
  const workloads = {
    add: repeat(1, () => producer.add(topic, { value })),
    'send, one at a time': repeat(1, () => producer.send(topic, { value })),
    'send with keys, 100 at a time': repeat(100, () => producer.send(topic, { value, idempotencyKey: crypto.randomUUID() })),
    worker: () => admin.putQueue(topic, 'q').then(() => worker.run(() => void (isRunning ? count++ : worker.close()))),
  }
  const rates = {}
  for (const [name, run] of Object.entries(workloads)) {
    isRunning = true
    const running = run()
    await pause(600)
    const [before, startedMs] = [count, performance.now()]
    await pause(1200)
    rates[name] = (count - before) / (performance.now() - startedMs) * 1000
    isRunning = false
    await running
    await producer.flush()
  }
  await admin.deleteTopic(topic)
  console.log(JSON.stringify(rates))`

const median = (values: number[]) => values.toSorted((a, b) => a - b)[values.length >> 1]

await using cleanup = new AsyncDisposableStack()
const { folder } = cleanup.adopt(createScratchFolder('client-rates'), ({ remove }) => remove())
const { url: brokers } = cleanup.adopt(await BrokerProcess.start({ data: join(folder, 'data') }), (one) => one.kill())
await Bun.write(join(folder, 'rates.mjs'), PROGRAM)
for (const runtime of ['node', 'bun']) {
  const rates: Record<string, number>[][] = [[], []]
  for (let round = 0; round < Number(rounds); round++)
    for (const at of round % 2 === 0 ? [0, 1] : [1, 0])
      rates[at].push(
        await $`${runtime} ${folder}/rates.mjs`
          .env({ ...process.env, CLIENT: CLIENTS[at], NARU_SERVER: brokers })
          .json(),
      )
  for (const name of Object.keys(rates[0][0])) {
    const ratios = rates[1].map((one, round) => one[name] / rates[0][round][name])
    const [least, middle, most] = [Math.min(...ratios), median(ratios), Math.max(...ratios)].map((one) =>
      one.toFixed(2),
    )
    console.log(
      `${runtime}, ${name}: ${Math.round(median(rates[1].map((one) => one[name])))}/s, ratio ${middle} (${least} to ${most})`,
    )
  }
}

await new Admin({ brokers }).createTopic('rooms', { partitions: 4 })
const producer = new Producer({ brokers, batchBytes: 4_096 })
for (let n = 0; n < 300_000; n++) {
  await producer.add('rooms', { key: `room-${n % 50}`, value: crypto.randomUUID() })
  if (n % 500 === 499) await producer.flush()
}
const pageMs: number[][] = Array.from({ length: 100 }, () => [])
for (let round = 0; round < Number(rounds); round++) {
  let before: string | undefined
  for (const times of pageMs) {
    const startedMs = performance.now()
    before = (await history({ brokers, topic: 'rooms', recordKeys: [`room-${round}`], before })).before!
    times.push(performance.now() - startedMs)
  }
}
for (const page of [1, 2, 10, 100]) console.log(`history, page ${page}: ${median(pageMs[page - 1]).toFixed(1)} ms`)
