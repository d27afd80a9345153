// Tracks which job the current code belongs to. A job depends on its own records, and `Worker.close()` does not wait for
// the job that has called it.

import { findBuiltinModule } from './host.ts'

interface ContextStorage<Value> {
  run(value: Value, callback: () => void): void
  getStore(): Value | undefined
}

let storage: ContextStorage<object> | null | undefined
let synchronousJob: object | undefined

/** Calls `callback` as part of `job`. */
export function runInJobContext(job: object, callback: () => void): void {
  if (storage === undefined) {
    const hooks = findBuiltinModule<{ AsyncLocalStorage: new <Value>() => ContextStorage<Value> }>('node:async_hooks')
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

/** Returns the job that the calling code belongs to. Browsers cannot track a job past the handler's first `await`. */
export function currentJobContext(): object | undefined {
  return storage?.getStore() ?? synchronousJob
}
