// Inspects the pipe or socket on standard output: how many bytes are unread, and whether the reader has closed it. A
// successful write shows neither, because the kernel buffers up to 64 KiB that may never be read.
//
// This calls libc and is available only on Linux. On other platforms, callers treat written bytes as read.

import { fstatSync } from 'node:fs'
import { loadLibc } from './libc.ts'

export interface OutputPipeStatus {
  /** Bytes that were written and not read yet. */
  readonly unreadBytes: number
  readonly isReaderGone: boolean
}

const FUNCTIONS = {
  ioctl: { args: ['i32', 'u64', 'ptr'], returns: 'i32' },
  poll: { args: ['ptr', 'u64', 'i32'], returns: 'i32' },
} as const

/** The ioctl that returns the number of unread bytes in a pipe. */
const FIONREAD = 0x541b
/** The ioctl that returns how many bytes were sent on a socket but not yet read by its peer. */
const TIOCOUTQ = 0x5411
const POLLERR = 0x08
const POLLHUP = 0x10

/** Creates an inspector for `fd`. Returns null if it is a file or terminal, or if the platform is unsupported. */
export function inspectOutputPipe(fd: number): OutputPipeStatus | null {
  const kind = fstatSync(fd)
  if (process.platform !== 'linux' || !(kind.isFIFO() || kind.isSocket())) return null
  const libc = loadLibc(FUNCTIONS)
  if (libc === null) return null
  const request = kind.isFIFO() ? FIONREAD : TIOCOUTQ
  const count = new Int32Array(1)
  /** A `struct pollfd`: the file descriptor, then 16 bits each for the requested and the returned events. */
  const polled = new Int32Array([fd, 0])
  if (libc.ioctl(fd, request, count) !== 0) return null
  return {
    get unreadBytes() {
      libc.ioctl(fd, request, count)
      return count[0]
    },
    get isReaderGone() {
      libc.poll(polled, 1, 0)
      return ((polled[1] >> 16) & (POLLERR | POLLHUP)) !== 0
    },
  }
}
