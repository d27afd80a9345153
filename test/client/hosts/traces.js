// Sends jobs whose values are their trace ids through every write path, and prints the trace in which each one ran.

import { context, propagation, trace } from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import { W3CTraceContextPropagator } from '@opentelemetry/core'
import { UndiciInstrumentation } from '@opentelemetry/instrumentation-undici'
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace'
import { Admin, Consumer, Producer, send, Worker } from 'naru-client'

const exporter = new InMemorySpanExporter()
context.setGlobalContextManager(new AsyncLocalStorageContextManager())
propagation.setGlobalPropagator(new W3CTraceContextPropagator())
trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] }))
new UndiciInstrumentation().enable()
const currentId = () => trace.getActiveSpan()?.spanContext().traceId
const inNewTrace = (work) => trace.getTracer('test').startActiveSpan('request', { root: true }, () => work(currentId()))

const [brokers, lossyProxy] = process.argv.slice(2)
const producer = new Producer({ brokers })
await new Admin({ brokers }).putQueue('jobs', 'q', { attemptsMax: 1 })
const paths = [
  (value) => producer.send('jobs', { value }),
  (value) => producer.send('jobs', { value, idempotencyKey: crypto.randomUUID() }),
  (value) => producer.add('jobs', { value }),
  (value) => producer.schedule('jobs', { value, delayMs: 1 }),
  (value) => producer.transaction((transaction) => transaction.add('jobs', { value })),
  (value) => send({ brokers }, 'jobs', { value }),
]
for (const path of paths)
  await Promise.all(Array.from({ length: 220 }, (_, n) => (n % 11 === 5 ? path(null) : inNewTrace(path))))
await producer.flush()

const ran = []
const worker = new Worker({ brokers, topic: 'jobs', queue: 'q', concurrency: 200 })
await inNewTrace(() =>
  worker.run(async ({ value }) => {
    await new Promise((resolve) => setTimeout(resolve, 1))
    if (ran.push([value, currentId()]) < 220 * paths.length) return
    void worker.close()
    throw new Error('the last job fails')
  }),
)

const retrying = new Producer({ brokers: lossyProxy })
await inNewTrace(() => retrying.transaction((transaction) => transaction.add('once', { value: 'transaction' })))
for (let repeat = 0; repeat < 2; repeat++)
  await inNewTrace(async () => {
    await retrying.send('once', { value: 'send', idempotencyKey: 'a' })
    await send({ brokers: lossyProxy }, 'once', { value: 'stateless', idempotencyKey: 'b' })
    await send({ brokers: lossyProxy }, 'once', { value: 'delayed', scheduleId: 'c', delayMs: 1 })
  })

await inNewTrace(async () => {
  await producer.send('headers', { value: 1, headers: { traceparent: 'own' } })
  await producer.send('headers', {
    value: 2,
    headers: Object.fromEntries(Array.from({ length: 64 }, (_, n) => [`h${n}`, ''])),
  })
  await new Producer({ brokers, tracing: false }).send('headers', { value: 3, idempotencyKey: 'a' })
  await send({ brokers, tracing: false }, 'headers', { value: 4 })
  await producer.send('headers', { value: new Uint8Array(1024 * 1024).fill(255) })
})
const consumer = new Consumer({ brokers, topics: 'headers', from: '-1' })
await consumer.run(() => void consumer.close())

const spans = (name) => exporter.getFinishedSpans().filter((span) => span.name === name)
const failedCount = spans('process jobs').filter(({ status }) => status.code === 2).length
const [batch] = spans('process headers')
console.log(
  JSON.stringify({ ran, failedCount, batch: { links: batch.links.length, parent: batch.parentSpanContext ?? null } }),
)
