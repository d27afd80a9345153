// What the client needs from its host, and the extras that it uses where they work.

import { NaruError } from './naru-error.ts'

const REQUIRED_GLOBALS = ['fetch', 'Request', 'Response', 'Headers']

interface Process {
  getBuiltinModule(name: string): unknown
  on(event: 'exit', listener: () => void): unknown
  nextTick(callback: () => void): void
}

let hasRequiredGlobals = false

/** Returns an error that names the web standards that the host lacks, or null if it has them all. */
export function checkHost(): NaruError | null {
  if (hasRequiredGlobals) return null
  const missing = REQUIRED_GLOBALS.filter((name) => (globalThis as Record<string, unknown>)[name] === undefined)
  hasRequiredGlobals = missing.length === 0
  return hasRequiredGlobals ? null : missingPolyfillError(missing.join(', '))
}

export function missingPolyfillError(names: string): NaruError {
  const message = `This JavaScript runtime lacks ${names}. Load a polyfill before you use naru-client.`
  return new NaruError('missing-polyfill', message, { outcome: 'none', retryable: false })
}

/**
 * Whether timers and requests end with the incoming request that started them, as in Cloudflare Workers and Vercel's edge
 * functions. A call must then never await a promise that another call has created.
 */
export function isRequestScopedHost(): boolean {
  return 'WebSocketPair' in globalThis || 'EdgeRuntime' in globalThis
}

/** Returns undefined if the call fails, because a sandbox may lack a function or define one that only throws. */
export function tryProcess<Result>(call: (process: Process) => Result): Result | undefined {
  try {
    return call((globalThis as unknown as { process: Process }).process)
  } catch {
    return undefined
  }
}

/** Returns a module of Node.js if the host has it. An import would break browser bundles. */
export function findBuiltinModule<Module>(name: string): Module | undefined {
  return tryProcess((host) => host.getBuiltinModule(name) as Module | undefined)
}
