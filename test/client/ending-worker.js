// Runs the built client in a separate process for the shutdown tests. Leaked handles, garbage collection effects and
// runtime warnings cannot be observed from inside the test runner. Prints one line of JSON when it finishes.
//
//   node --expose-gc ending-worker.js MODULE URL CASE TOPIC

const [module, brokers, which, topic] = process.argv.slice(2)
const { Consumer, Producer } = await import(module)
const collect = globalThis.gc ?? (() => globalThis.Bun?.gc(true))
const startedAtMs = Date.now()

async function collectOften() {
  for (let n = 0; n < 5; n++) {
    collect()
    await new Promise((resolve) => setTimeout(resolve, 20))
  }
}

/** Reads one record, forces garbage collection and closes the consumer while its connection is idle. */
async function closeQuiet(options) {
  const consumer = new Consumer({ brokers, topics: topic, ...options })
  let count = 0
  for await (const _ of consumer) {
    count++
    await collectOften()
    setTimeout(() => consumer.close(), 100)
  }
  return count
}

async function produceWide() {
  const warnings = []
  process.on('warning', ({ name }) => warnings.push(name))
  const producer = new Producer({ brokers, lingerMs: 0 })
  const sends = []
  for (let n = 0; n < 480; n++) sends.push(producer.send(topic, { value: n, partition: n % 24 }))
  const kept = (await Promise.all(sends)).length
  await producer.close()
  await new Promise((resolve) => setTimeout(resolve, 10))
  return { kept, warnings }
}

const CASES = {
  websocket: () => closeQuiet({ transports: ['websocket'] }),
  events: () => closeQuiet({ transports: ['events'] }),
  poll: () => closeQuiet({ transports: ['poll'] }),
  'group-websocket': () => closeQuiet({ transports: ['websocket'], group: `${topic}-websocket` }),
  'group-poll': () => closeQuiet({ transports: ['poll'], group: `${topic}-poll` }),
  'produce-wide': produceWide,
}

const result = await CASES[which]()
console.log(JSON.stringify({ result, endedMs: Date.now() - startedAtMs }))
