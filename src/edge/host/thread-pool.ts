// Sizes Bun's thread pool, which runs syncs and cold reads. By default it has one thread per core, but these threads wait
// for the device. Each kind of disk work has a limit in disk.ts, and the pool is large enough for all of them at once.

import { loadLibc } from './libc.ts'

/** Threads are started only when work is waiting. */
const POOL_THREADS_MIN = 32

/** Enlarges the pool, unless `UV_THREADPOOL_SIZE` is set. It has no effect after the first use of the pool. */
export function enlargeThreadPool(): void {
  if (navigator.hardwareConcurrency >= POOL_THREADS_MIN || process.platform === 'win32') return
  // Bun reads the variable from the C environment, which an assignment to `process.env` does not change.
  const libc = loadLibc({ setenv: { args: ['ptr', 'ptr', 'i32'], returns: 'i32' } } as const)
  libc?.setenv(Buffer.from('UV_THREADPOOL_SIZE\0'), Buffer.from(`${POOL_THREADS_MIN}\0`), 0)
}
