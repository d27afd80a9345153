// Tests which records get a trace, and that a broken tracer fails nothing. test/client/hosts uses the real SDK.

import { afterEach, describe, expect, test } from 'bun:test'
import { addCurrentTrace, runInConsumerSpan, runUntraced } from '../../src/client/tracing.ts'

const REGISTRY = Symbol.for('opentelemetry.js.api.1')
const SPAN = { traceId: 'a'.repeat(32), spanId: 'b'.repeat(16), traceFlags: 1 }
const traceparent = `00-${SPAN.traceId}-${SPAN.spanId}-01`
const manyHeaders = (length: number) => Object.fromEntries(Array.from({ length }, (_, n) => [`h${n}`, '']))
afterEach(() => Reflect.deleteProperty(globalThis, REGISTRY))

function activate(changes: object = {}) {
  const span = { spanContext: () => ({ ...SPAN, ...changes }) }
  Reflect.set(globalThis, REGISTRY, { context: { active: () => ({ getValue: () => span }) } })
}

test.each([
  ['', undefined],
  ['a=b', 'a=b'],
  ['x'.repeat(513), undefined],
])('adds the trace, and its state if that is short (%#)', (state, tracestate) => {
  activate({ traceState: { serialize: () => state } })
  const { value, headers } = addCurrentTrace({ value: 1, headers: Object.freeze(manyHeaders(60)) }, {})
  expect([value, headers]).toEqual([1, { ...manyHeaders(60), traceparent, tracestate }])
})

test.each([{ a: '', TraceParent: 'own' }, manyHeaders(61), { a: '茶'.repeat(2_100) }, new Map()])(
  'leaves headers that have a trace, are full or are invalid (%#)',
  (headers) => {
    activate()
    expect(addCurrentTrace({ headers: headers as never }, {}).headers).toBe(headers)
  },
)

test('adds nothing if tracing is off, or the span is invalid', () => {
  activate()
  expect(addCurrentTrace({ headers: {} }, { tracing: false }).headers).toEqual({})
  activate({ traceId: '0'.repeat(32) })
  expect(addCurrentTrace({ headers: {} }, {}).headers).toEqual({})
})

test('sends records and runs handlers although the API throws', async () => {
  Reflect.set(globalThis, REGISTRY, { context: {} })
  expect(addCurrentTrace({ headers: {} }, {}).headers).toEqual({})
  expect(runUntraced(() => 1)).toBe(1)
  expect(await runInConsumerSpan({ topic: 't', records: [], isBatch: false, attributes: {} }, () => 2)).toBe(2)
})

describe('within the trace of another request', () => {
  const SPAN_KEY = Symbol.for('OpenTelemetry Context Key SPAN')
  const contextOf = (values: object) => ({
    getValue: (key) => values[key],
    setValue: (key, value) => contextOf({ ...values, [key]: value }),
    deleteValue: (key) => contextOf({ ...values, [key]: undefined }),
  })
  const otherSpan = { spanContext: () => ({ ...SPAN, traceId: 'c'.repeat(32) }) }
  let active: ReturnType<typeof contextOf>

  function register(propagation?: object) {
    active = contextOf({ [SPAN_KEY]: otherSpan })
    const startSpan = (name, options, parent) => {
      const calls: unknown[] = []
      const note = (argument = 'end') => calls.push(argument)
      const methods = { setStatus: note, recordException: note, end: note }
      return { name, ...options, parent: parent.getValue(SPAN_KEY)?.spanContext(), calls, ...methods }
    }
    const enter = (context, work) => {
      active = context
      return work()
    }
    Reflect.set(globalThis, REGISTRY, {
      context: { active: () => active, with: enter },
      trace: { getTracer: () => ({ startSpan }) },
      propagation,
    })
  }

  const handle = (changes: object, handler = () => active.getValue(SPAN_KEY)) =>
    runInConsumerSpan(
      { topic: 't', records: [{ headers: { traceparent } }], isBatch: false, attributes: {}, ...changes },
      handler,
    )

  test('a shared request has no span, and suppresses the instrumentation of HTTP', () => {
    register()
    const keys = [SPAN_KEY, Symbol.for('OpenTelemetry SDK Context Key SUPPRESS_TRACING')]
    expect(runUntraced(() => keys.map(active.getValue))).toEqual([undefined, true])
  })

  test.each([undefined, { extract: (root) => root.setValue(SPAN_KEY, otherSpan) }])(
    'a job is the child of its sender, also without a propagator for the format (%#)',
    async (propagation) => {
      register(propagation)
      const sender = { ...SPAN, isRemote: true }
      expect(await handle({})).toMatchObject({
        name: 'process t',
        parent: sender,
        links: [{ context: sender }],
        calls: ['end'],
      })
    },
  )

  test('a job gets the trace state that the propagator has parsed', async () => {
    const extract = (root, carrier, { get }) =>
      root.setValue(SPAN_KEY, { spanContext: () => ({ ...SPAN, traceState: get(carrier, 'tracestate') }) })
    register({ extract })
    const { parent } = await handle({ records: [{ headers: { traceparent, tracestate: 'a=b' } }] })
    expect(parent.traceState).toBe('a=b')
  })

  test.each([{}, { headers: {} }, { headers: { traceparent: `x${traceparent}` } }])(
    'the untraced job %j joins no trace',
    async (record) => {
      register()
      const { parent, links } = await handle({ records: [record] })
      expect([parent, links]).toEqual([undefined, []])
    },
  )

  test('a batch has no parent, and links to at most 128 senders', async () => {
    register()
    const records = Array.from({ length: 200 }, () => ({ headers: { traceparent } }))
    const { parent, links } = await handle({ isBatch: true, records })
    expect([parent, links.length]).toEqual([undefined, 128])
  })

  const error = new Error('declined')
  test.each([
    [undefined, [{ code: 2 }, error, 'end']],
    [() => false, ['end']],
  ])("a handler's error reaches the worker, and marks the span if it is a failure (%#)", async (isFailure, calls) => {
    register()
    await expect(handle({ isFailure }, () => Promise.reject(error))).rejects.toBe(error)
    expect(active.getValue(SPAN_KEY).calls).toEqual(calls)
  })
})
