// Tracks which job the current code belongs to. `Worker.close()` uses this to avoid waiting for the job that called it.

interface ContextStorage<Value> {
  run(value: Value, callback: () => void): void
  getStore(): Value | undefined
}

interface NodeGlobals {
  process?: { getBuiltinModule?(name: string): { AsyncLocalStorage: new <Value>() => ContextStorage<Value> } }
}

let storage: ContextStorage<object> | null | undefined
let synchronousJob: object | undefined

/** Calls `callback` as part of `job`. */
export function runInJobContext(job: object, callback: () => void): void {
  if (storage === undefined) {
    // An import of `node:async_hooks` would break browser bundles.
    const hooks = (globalThis as NodeGlobals).process?.getBuiltinModule?.('node:async_hooks')
    storage = hooks === undefined ? null : new hooks.AsyncLocalStorage<object>()
  }
  if (storage !== null) return storage.run(job, callback)
  synchronousJob = job
  try {
    callback()
  } finally {
    synchronousJob = undefined
  }
}

/**
 * Returns the job that the calling code belongs to. Browsers and Node.js before 20.16 cannot track a job past the
 * handler's first `await`.
 */
export function currentJobContext(): object | undefined {
  return storage?.getStore() ?? synchronousJob
}
