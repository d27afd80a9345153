// Makes the calls of the TypeScript client that the contract asks for, on any runtime. `actor.py` is its twin.
//
// It overwrites the arguments of each call as soon as the call has returned its promise, and everything that a handler gets.

import * as client from '../../../../src/client/index.ts'

const instances = new Map()
/** The run of each worker. `JobQueue.work` does not return it, so its error would otherwise end this process. */
const runs = new WeakMap()
const run = Reflect.get(client.Worker.prototype, 'run')
client.Worker.prototype.run = function (...args) {
  runs.set(this, run.apply(this, args))
  return runs.get(this)
}

function revive(_, value) {
  if (value?.$bytes !== undefined) return new TextEncoder().encode(value.$bytes)
  if (value?.$function !== undefined) return () => value.$function
  return value?.$asyncFunction === undefined ? value : async () => value.$asyncFunction
}

function scramble(value) {
  if (value instanceof Uint8Array) return value.set(new TextEncoder().encode('CHANGED').subarray(0, value.length))
  if (typeof value !== 'object' || value === null) return
  for (const [name, part] of Object.entries(value)) {
    scramble(part)
    if (typeof part === 'string' || typeof part === 'number') value[name] = 'CHANGED'
  }
  if (Array.isArray(value)) value.length = 0
}

/** Collects the values of `count` records, and then closes the consumer. */
async function consume(consumer, count, loop) {
  const values = []
  await loop((records, received) => {
    values.push(...records.map(({ value }) => value))
    scramble(received)
    if (values.length >= count) void consumer.close()
  })
  return values
}

function addThen(producer, args, ending) {
  return Promise.resolve(producer.add(...args)).then(() => producer[ending]())
}

/** The calls that need more than their arguments. */
const DRIVERS = {
  'Producer.add': (producer, args) => addThen(producer, args, 'flush'),
  'Producer.close': (producer, args) => addThen(producer, args, 'close'),
  'Producer.transaction': (producer, args) => producer.transaction((transaction) => transaction.add(...args)),
  async 'KeyStore.list'(store) {
    const keys = []
    for await (const { key } of store.list()) keys.push(key)
    return keys
  },
  'Consumer.open': (consumer) => consumer.open().finally(() => consumer.shutdown()),
  'Consumer.iterate': (consumer, [count]) =>
    consume(consumer, count, async (take) => {
      for await (const record of consumer) take([record], record)
    }),
  'Consumer.batches': (consumer, [count]) =>
    consume(consumer, count, async (take) => {
      for await (const batch of consumer.batches()) take(batch.records, batch)
    }),
  'Consumer.run': (consumer, [count]) =>
    consume(consumer, count, (take) => consumer.run((batch) => take(batch.records, batch))),
  'Consumer.transact': (consumer, [count, topic, id], { brokers }) =>
    consume(consumer, count, (take) =>
      consumer.transact(new client.Producer({ brokers, onWarning() {} }), (batch, transaction) => {
        if (batch.records.some(({ offset }) => offset === 0)) transaction.add(topic, { value: { id } })
        take(batch.records, batch)
      }),
    ),
  async 'Worker.run'(worker, [count], { failures }) {
    const values = []
    await worker.run((job) => {
      if (values.push(job.value) >= count) void worker.close()
      scramble(job)
    })
    if (failures.length > 0) throw failures[0]
    return values
  },
  async 'JobQueue.work'(queue, [count]) {
    const [values, failures] = [[], []]
    const handle = (job) => {
      if (values.push(job.value) >= count) void queue.close()
      scramble(job)
    }
    await runs.get(await queue.work(handle, { onFailed: (error) => failures.push(error) }))
    await queue.close()
    if (failures.length > 0) throw failures[0]
    return values
  },
}

function describe(error) {
  const { name, code, outcome, retryable, message } = error
  // Everything that a log could show.
  let text = ''
  for (let link = error; link; link = link.cause) text += `${link.stack} ${link.message} ${JSON.stringify({ ...link })}`
  return { name, code, outcome, retryable, message, text }
}

function start({ id, options }, { name, args }) {
  const [owner, method] = name.split('.')
  if (method === undefined) return Reflect.get(client, owner)({ ...options, onWarning() {} }, ...args)
  const failures = []
  const own = owner === 'Worker' ? { onFailed: (error) => failures.push(error) } : {}
  const { name: queueName, ...others } = options
  const given =
    owner === 'JobQueue' ? [queueName, { ...others, onWarning() {} }] : [{ ...options, ...own, onWarning() {} }]
  const instance = instances.get(`${id} ${owner}`) ?? new (Reflect.get(client, owner))(...given)
  instances.set(`${id} ${owner}`, instance)
  return DRIVERS[name]?.(instance, args, { ...options, failures }) ?? instance[method](...args)
}

export async function act(text) {
  const request = JSON.parse(text, revive)
  const results = request.calls.map(async (call) => {
    try {
      const result = start(request, call)
      call.args.forEach(scramble)
      return { value: (await result) ?? null }
    } catch (error) {
      return { error: describe(error) }
    }
  })
  return JSON.stringify(await Promise.all(results))
}
