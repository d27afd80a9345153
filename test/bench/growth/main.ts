// Measures routes and background tasks with N and 10 N objects of each kind, and fails if one grows faster than its
// result or holds the event loop for too long. The arguments select the dimensions. It needs Linux.

import { join } from 'node:path'
import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { BrokerProbe } from '../probe.ts'
import { type Call, createFixtures, type Dimension, DIMENSIONS, type Operation, OPERATIONS } from './workloads.ts'

const FACTOR = 10
/** Each figure is the lowest of up to this many runs, which excludes compilation and garbage collection. */
const RUNS_MAX = 5
/** A run that is within the limits is not repeated after this time. */
const REPEAT_MS = 2_000
/** Work that follows a response within this time counts toward its operation. */
const SETTLE_MS = 30
const HOLD_MS_MAX = 50
/** The CPU time may grow this many times faster than the result, and by this constant. */
const TOLERANCE = { factor: 2, ms: 5 }
const FILL_CONCURRENCY = 32

interface Cost {
  cpuMs: number
  holdMs: number
  /** The size of the responses. */
  bytes: number
}

class MeasuredBroker {
  #bytes = 0
  #count = 0

  constructor(
    readonly url: string,
    readonly probe: BrokerProbe,
  ) {}

  readonly call: Call = async (method, path, body) => {
    const init =
      body === undefined ? {} : { body: JSON.stringify(body), headers: { 'content-type': 'application/json' } }
    const response = await fetch(this.url + path, { method, ...init })
    const text = await response.text()
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${text}`)
    this.#bytes += Buffer.byteLength(text)
    return method === 'GET' || text === '' ? null : JSON.parse(text)
  }

  async fill(dimension: Dimension, size: number): Promise<void> {
    const { step = 1 } = dimension
    const addAll = async (): Promise<void> => {
      while (this.#count < size) await dimension.add(this.call, (this.#count += step) - step, this.url)
    }
    await Promise.all(Array.from({ length: FILL_CONCURRENCY }, addAll))
  }

  async measure(operation: Operation): Promise<Cost> {
    const best = { cpuMs: Infinity, holdMs: Infinity, bytes: 0 }
    const endMs = performance.now() + REPEAT_MS
    for (let run = 0; run < RUNS_MAX && (performance.now() < endMs || best.holdMs > HOLD_MS_MAX); run++) {
      await this.#takeCost()
      await operation.run(this.call)
      await Bun.sleep(SETTLE_MS)
      const { cpuMs, holdMs, bytes } = await this.#takeCost()
      Object.assign(best, { cpuMs: Math.min(best.cpuMs, cpuMs), holdMs: Math.min(best.holdMs, holdMs), bytes })
    }
    return best
  }

  async #takeCost(): Promise<Cost> {
    const bytes = this.#bytes
    this.#bytes = 0
    return { ...(await this.probe.takeCost()), bytes }
  }
}

function judge({ isSurvey }: Operation, small: Cost, large: Cost): string {
  if (large.holdMs > HOLD_MS_MAX) return 'LONG HOLD'
  const growth = isSurvey ? FACTOR : Math.max(1, large.bytes / Math.max(1, small.bytes))
  // The kernel may report no CPU time for a shorter operation.
  const smallMs = Math.max(1, small.cpuMs)
  return large.cpuMs > smallMs * growth * TOLERANCE.factor + TOLERANCE.ms ? 'GROWS' : 'ok'
}

async function runDimension(name: string, dimension: Dimension): Promise<void> {
  const { size, operations = OPERATIONS } = dimension
  const scratch = createScratchFolder('growth')
  const probe = new BrokerProbe(scratch.folder)
  const child = await BrokerProcess.start({ data: join(scratch.folder, 'data'), environment: probe.environment })
  try {
    const broker = new MeasuredBroker(child.url, probe)
    await createFixtures(broker.call)
    await broker.fill(dimension, size)
    const before = new Map<Operation, Cost>()
    for (const operation of Object.values(operations)) before.set(operation, await broker.measure(operation))
    await broker.fill(dimension, size * FACTOR)
    const after = new Map<Operation, Cost>()
    for (const operation of Object.values(operations)) after.set(operation, await broker.measure(operation))
    for (const [label, operation] of Object.entries(operations)) {
      const [small, first] = [before.get(operation)!, after.get(operation)!]
      // Background work that follows the fill counts toward the first operations, so growth must show again later.
      const large = judge(operation, small, first) === 'GROWS' ? await broker.measure(operation) : first
      const verdict = judge(operation, small, large)
      if (verdict !== 'ok') process.exitCode = 1
      const pair = (field: keyof Cost): string => `${Math.round(small[field])} → ${Math.round(large[field])}`
      console.log(
        `| ${size} → ${size * FACTOR} ${name} | ${label} | ${pair('cpuMs')} | ${pair('bytes')} | ${pair('holdMs')} | ${verdict} |`,
      )
    }
  } finally {
    await child.kill()
    scratch.remove()
  }
}

const names = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(DIMENSIONS)
if (names.some((name) => !(name in DIMENSIONS)))
  throw new Error(`the dimensions are ${Object.keys(DIMENSIONS).join(', ')}`)
console.log('| Size | Operation | CPU (ms) | Response bytes | Longest hold (ms) | Result |\n|---|---|---|---|---|---|')
for (const name of names) await runDimension(name, DIMENSIONS[name])
